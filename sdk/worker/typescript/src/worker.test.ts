import assert from "node:assert/strict";
import { test } from "node:test";
import { WorkerKit } from "@droverhq/drover/testing";
import { handle } from "./worker.ts";

test("reports its load and hands off", async (t) => {
  const kit = new WorkerKit({ handle, shards: 12 });
  t.after(() => kit.close());
  const run = await kit.grant(1);
  await run.waitLoad("cost", 100);
  assert.deepEqual(await run.handOff(), { reason: "handoff" });
});

test("stops when the lease expires", async (t) => {
  const kit = new WorkerKit({ handle, shards: 12 });
  t.after(() => kit.close());
  const run = await kit.grant(1);
  await kit.expire();
  assert.deepEqual(await run.wait(), { reason: "expired" });
});
