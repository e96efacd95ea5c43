// A worker process as worker_process_test.go describes it, with the TypeScript library.

import assert from "node:assert/strict";
import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, ReplacedError, Worker } from "../../../sdk/typescript/dist/index.js";

const order = JSON.parse(process.env.DROVER_E2E_WORKER);
const records = openSync(order.Records, "r+");
const holds = [];

function write(word, ...values) {
  writeSync(records, BigInt64Array.from(values, BigInt), 0, 8 * values.length, 8 * word);
}

function confirm() {
  const before = process.hrtime.bigint();
  for (const [index, shard] of holds.entries()) if (shard.held) write(2 + 5 * index + 4, before);
}

const access = { addresses: order.Addresses, token: order.Token, caFile: order.CAFile };
const worker = new Worker({
  ...access,
  type: "poller",
  name: order.Names[0],
  async handle(shard) {
    const before = process.hrtime.bigint();
    if (!shard.held) return;
    write(2 + 5 * holds.length, shard.id, shard.epoch, 0, process.hrtime.bigint(), before);
    write(1, holds.push(shard));
    await shard.wait();
    await sleep((shard.id % 4) * 30); // a successor that does not wait for this is seen
    confirm();
  },
});
setInterval(() => {
  confirm();
  write(0, worker.shardOf("") !== undefined);
}, 20).unref();

try {
  await worker.run();
} catch (error) {
  if (error instanceof ReplacedError) process.exit(3);
  throw error;
}
// After a graceful stop, clients find the successor.
const client = new Client(access);
let owner;
do owner = await client.owner("poller", "key", { refresh: true });
while (owner.name === order.Names[0]);
assert.equal(owner.shard, worker.shardOf("key"));
