// Measures how smooth the map is: frames at rest, and while every shard changes its home with each answer.

import { Visitor } from "./browser";
import { Fleet } from "./fleet";

const SECONDS = 6;

async function frameTimes(seconds: number): Promise<number[]> {
  const times: number[] = [];
  let last = await new Promise(requestAnimationFrame);
  for (const end = last + seconds * 1000; last < end; ) {
    const now = await new Promise(requestAnimationFrame);
    times.push(now - last);
    last = now;
  }
  return times.sort((a, b) => a - b);
}

const fleet = new Fleet(["type.counter.persistence=memory"]);
const [visitor, a] = await Promise.all([Visitor.come(), fleet.start("a")]);
const { page } = visitor;
const devtools = await page.context().newCDPSession(page);
await devtools.send("Performance.enable", { timeDomain: "threadTicks" });

async function threadTime(): Promise<number> {
  const { metrics } = await devtools.send("Performance.getMetrics");
  return metrics.find(({ name }) => name === "ThreadTime")?.value ?? Number.NaN;
}

for (const [shards, pace] of [
  [10_000, 0],
  [10_000, 1],
  [100_000, 1],
] as const) {
  let turn = 0;
  await page.route("**/cluster/map*", (route) => {
    turn += pace;
    const homes = Array.from({ length: shards }, (_, shard) => (shard + turn) % 3);
    return route.fulfill({ json: { type: "counter", nodes: ["a", "b", "c"], homes, moving: [], waiting: [] } });
  });
  await page.goto(`${a.url}/ui#/placement`);
  await visitor.reads("Strategies", "active");
  const before = await threadTime();
  const times = await page.evaluate(frameTimes, SECONDS);
  const work = (1000 * ((await threadTime()) - before)) / times.length;
  const [rate, p99] = [times.length / SECONDS, times[Math.floor(times.length * 0.99)]];
  console.log(`${shards} shards ${pace ? "move" : "rest"}: ${rate.toFixed(1)} frames/s, p99 ${p99?.toFixed(0)} ms`);
  console.log(`  the page's thread works ${work.toFixed(1)} ms a frame, of the 16.7 ms that it has`);
  await visitor.photographs(`frames-${shards}`);
}
await Promise.all([visitor.leave(), fleet.end()]);
