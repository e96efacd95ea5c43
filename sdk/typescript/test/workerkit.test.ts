// Runs sdk/conformance/workers/kit.json.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { NotHeldError, type Shard } from "../src/index.ts";
import { type HandlerResult, type HandlerRun, WorkerKit } from "../src/testing.ts";

interface Step {
  do: string;
  shard?: number | string;
  data?: unknown;
  name_bytes?: number;
  data_bytes?: number;
  metric: string;
  value: number;
  ms: number;
  want?: unknown;
  reason?: string;
  failure?: string;
  error?: string;
  times_out?: boolean;
}

interface Case {
  name: string;
  options?: { named?: boolean; prepare?: boolean; keep?: boolean; linger_ms?: number };
  handler: string[];
  steps: Step[];
}

async function play({ options = {}, handler, steps }: Case): Promise<void> {
  const log: string[] = [];
  const runs: HandlerRun[] = [];
  let open = () => {};
  const gate = new Promise<void>((resolve) => {
    open = resolve;
  });

  async function handle(shard: Shard): Promise<void> {
    for (const action of handler) {
      if (action === "describe") log.push(`${shard.name} ${JSON.stringify(shard.data)}`);
      else if (action === "load") shard.setLoad("cost", 7);
      else if (action === "ready") shard.ready();
      else if (action === "serve") await shard.wait();
      else if (action === "count") while (await shard.wait(60_000)) log.push("round");
      else if (action === "save") log.push(shard.held ? "saves while held" : "saves while not held");
      else if (action === "gate") await gate;
      else if (action === "cancel") shard.signal.throwIfAborted();
      else if (action === "fail") throw new Error("no disk");
      else if (action === "panic") throw "no disk";
      else if (action !== "take") assert.fail(`unknown action ${action}`);
      else if (!(await shard.take())) return;
    }
  }
  const shards = options.named ? undefined : 12;
  const kit = new WorkerKit({ ...options, handle, shards, linger: options.linger_ms, log: () => {} });

  async function canAcquire(shard: Shard): Promise<boolean> {
    let key = shard.name;
    while (!shard.contains(key)) key += "k";
    return kit.worker.acquire(key, () => true).catch((error) => !(error instanceof NotHeldError) && error);
  }

  async function perform(step: Step): Promise<unknown> {
    if (step.do === "grant" || step.do === "prepare") {
      const shard = step.name_bytes ? "n".repeat(step.name_bytes) : (step.shard ?? 0);
      runs.push(await kit[step.do](shard, step.data_bytes ? "d".repeat(step.data_bytes - 2) : step.data));
      return undefined;
    }
    const run = runs.filter(({ shard }) => step.shard === undefined || shard.name === String(step.shard)).at(-1);
    assert.ok(run);
    const operations: Record<string, () => unknown> = {
      promote: () => run.grant(),
      wait_prepared: () => run.waitPrepared(),
      wait_ready: () => run.waitReady(),
      wait_load: () => run.waitLoad(step.metric, step.value),
      advance: () => run.advance(step.ms),
      hand_off: () => run.handOff(),
      abort: () => run.abort(),
      wait: () => run.wait(),
      expire: () => kit.expire(),
      close: () => kit.close(),
      open,
      held: () => run.shard.held,
      acquire: () => canAcquire(run.shard),
      epochs: () => runs.filter(({ shard }, k) => shard.epoch > (runs[k - 1]?.shard.epoch ?? 0)).length,
      log: () => log,
    };
    return (operations[step.do] ?? assert.fail(`unknown step ${step.do}`))();
  }

  for (const step of steps) {
    kit.timeout = step.times_out ? 20 : 60_000;
    const { error, reason, failure } = step;
    if (error) {
      await assert.rejects(perform(step), (thrown: Error) => thrown.message.includes(error));
    } else if (reason) {
      const result = (await perform(step)) as HandlerResult;
      assert.deepEqual([result.reason, "error" in result], [reason, failure !== undefined]);
      assert.ok(String(result.error).includes(failure ?? ""), String(result.error));
    } else {
      assert.deepEqual(await perform(step), step.want, JSON.stringify(step));
    }
  }
  open();
  kit.timeout = 60_000;
  await kit.close();
}

for (const each of JSON.parse(readFileSync("../conformance/workers/kit.json", "utf8")) as Case[]) {
  test(each.name, () => play(each));
}

test("misuse of the kit is an error", async () => {
  const handle = (shard: Shard) => shard.wait();
  for (const options of [{}, { shards: 0 }, { shards: 100_001 }, { shards: 1, named: true }]) {
    assert.throws(() => new WorkerKit({ handle, ...options }), /shards/);
  }
  await assert.rejects(new WorkerKit({ handle, named: true }).grant("a", handle), /data/);
});

test("advance needs a handler that waits", async () => {
  const kit = new WorkerKit({ handle: () => new Promise(() => {}), shards: 1 });
  const run = await kit.grant(0);
  kit.timeout = 20;
  await assert.rejects(run.advance(1), /has not waited/);
});

test("the kit works with mocked timers", async (t) => {
  t.mock.timers.enable();
  const kit = new WorkerKit({ handle: (shard) => shard.wait(1000), shards: 1 });
  const run = await kit.grant(0);
  assert.deepEqual(await run.handOff(), { reason: "handoff" });
});
