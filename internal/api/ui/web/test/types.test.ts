// Types without entities: those of workers, and proxies.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import type { Worker } from "../src/views";
import { Visitor } from "./browser";
import { CHECKOUT, call, Fleet } from "./fleet";
import { MARKUP } from "./orders";

const visitor = await Visitor.come();
const { page } = visitor;
after(() => visitor.leave());

const fleetOf = (...keys: string[]): Fleet =>
  new Fleet([...keys, "persistence=memory", "standby=0"].map((key) => `type.counter.${key}`));

test("workers", async (t) => {
  const fleet = fleetOf("entity=worker", "shards=12", "worker.expect=3", 'load.metrics=["cost"]');
  t.after(() => page.goto("about:blank").then(() => fleet.end()));
  const a = await fleet.start("a");
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", "Type counter has no worker.");

  const start = (name: string, ...flags: string[]) => {
    const load = 'while read -r shard _; do echo "$shard cost $((100 * shard))"; done';
    const args = ["worker", "run", "counter", "--address", a.url, "--name", name, "--load", load, ...flags];
    const child = spawn(join(CHECKOUT, "bin/drover"), [...args, "--", "sleep", "600"], { stdio: "ignore" });
    t.after(() => child.kill("SIGKILL"));
  };
  for (const name of ["w1", "w2", "w3"]) start(name, "--zone", "east", "--tag", "disk=ssd");

  await t.test("they are listed with their shards, health and metrics", async () => {
    await visitor.reads("Summary", "Type counter has 12 shards on 3 workers.");
    start("sick", "--health", `echo '${MARKUP.replaceAll("'", "")}'; exit 1`);
    await visitor.reads("Summary", /Type counter has unhealthy workers.*Worker sick: The health command has failed/);
    await visitor.looks("workers-overview");
    await visitor.link("Show workers").click();
    await visitor.reads("Health and load of workers", /cost\s*sick.*unhealthy.*w\d east\s*up/);
    await visitor.reads("Worker w1", /4 shards\s*cost [\d\s]+% of the mean/);
    await visitor.looks("workers-placement", true);
    await visitor.photographsNarrow("workers-placement");
  });

  await t.test("one is drained from its page", async () => {
    await visitor.part("Workers").getByRole("link", { name: "w1" }).click();
    await visitor.isOn("Worker w1");
    await visitor.reads("Worker of counter", /Load cost.*disk=ssd/);
    await visitor.looks("worker");
    await visitor.acts("Drain worker w1", /hands off its 4 shards/);
    await visitor.reads("Worker of counter", /draining.*Shards\s*0/);
  });

  await t.test("the most of them stay usable", async () => {
    const [real] = (await call(a, "GET", "/cluster/workers")).types;
    const nodes = Array.from({ length: 4096 }, (_, i) => `poller-${i}`);
    const workers = nodes.map(
      (name, i): Worker => ({ ...real.workers.at(-1), name, shards: 24, overdue: i === 3000, metrics: { cost: i } }),
    );
    const homes = Array.from({ length: 100_000 }, (_, shard) => shard % nodes.length);
    const views = {
      workers: { types: [{ ...real, shards: homes.length, count: nodes.length, overdue: 1, workers }] },
      map: { type: "counter", nodes, homes, moving: [], waiting: [] },
    };
    for (const [view, json] of Object.entries(views)) {
      await page.route(`**/cluster/${view}?type=*`, (route) => route.fulfill({ json }));
    }
    t.after(() => page.unrouteAll({ behavior: "ignoreErrors" }));
    await visitor.opens("Placement");
    await visitor.reads("Health and load of workers", /cost\s*poller-3000.*overdue.*poller-4095/);
    await visitor.reads("Worker poller-3000", "overdue");
    assert.ok((await page.locator("*").count()) < 3000, "the page has elements for only a few workers");
    await visitor.looks("workers-4096");
    await visitor.part("Name, zone or tag").fill("poller-2077");
    await visitor.reads("Health and load of workers", /cost\s*poller-2077/);
  });
});

test("a proxy type", async (t) => {
  const listening = async () => {
    const server = createServer((request, response) => {
      response.end(request.url === "/load" ? '{"keys":{"a":{"tick_us":900}}}' : "");
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const close = () => server.close().closeAllConnections();
    t.after(close);
    return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, close };
  };
  const [live, dead, free] = await Promise.all([listening(), listening(), listening()]);
  dead.close();
  free.close();
  const proxy = ["entity=proxy", "proxy.key=path:/{key}", "proxy.server_forgets=true"];
  const fleet = fleetOf(...proxy, 'load.metrics=["tick_us"]');
  t.after(() => page.goto("about:blank").then(() => fleet.end()));
  const keys = (server: string, listen: string) =>
    [`url=http://${server}`, `load.url=http://${server}/load`, `proxy.listen=${listen}`].map(
      (key) => `type.counter.${key}`,
    );
  const a = await fleet.start("a", ...keys(live.address, free.address));
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", /first request for one of its keys.*Connections\s*0\s*Failed requests, 1 min\s*0/);

  assert.ok((await fetch(`http://${free.address}/a`)).ok);
  await visitor.opens("Placement");
  await visitor.reads("Node a", /tick_us [\d\s]+% of the mean/);
  await visitor.reads("Shards of counter", /99 unused shards\s*Each gets an owner with its first request/);
  await visitor.looks("proxy-placement");

  await fleet.start("b", 'roles=["compute"]', ...keys(dead.address, "127.0.0.1:0"));
  await visitor.opens("Overview");
  await visitor.reads("Summary", "The server of type counter fails on this node");
  assert.equal((await visitor.part("Summary").innerText()).match(/(server|service) of type/g)?.length, 1);
  await visitor.looks("proxy-overview");

  live.close();
  assert.equal((await fetch(`http://${free.address}/a`)).ok, false);
  await visitor.reads("Summary", /Failed requests, 1 min\s*1/);
});
