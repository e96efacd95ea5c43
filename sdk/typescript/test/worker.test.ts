// Workers with real clocks and sockets, and the client's `owner`.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  BadRequestError,
  defineService,
  NotDoneError,
  NotHeldError,
  type Shard,
  serve,
  Worker,
} from "../src/index.ts";
import { connect, MockNode, problem, reply, type Seen } from "./mock.ts";

/** Grants shard 0, and takes it back from a worker that leaves. */
const leader = (leaseMs: number) => (response: ServerResponse, request: Seen) => {
  if (!request.body) return response.writeHead(204).end();
  const { state, running, busy } = JSON.parse(request.body);
  const lists = state ? { stop: [...running, ...busy] } : { run: [[0, 7]] };
  return reply({ state: "up", revision: 1, shards: 1, lease_ms: leaseMs, ...lists })(response);
};

test("SIGTERM hands off the shards", async (t) => {
  const node = await MockNode.start(t, leader(60_000));
  const identity = { name: "w1", zone: "z", tags: { a: "b" }, capacity: 5, address: "h:1" };
  const listeners = process.listeners("SIGTERM");
  const saved: unknown[] = [];
  await new Worker({
    ...{ addresses: node.address, type: "poller", ...identity },
    async handle(shard) {
      for (const listener of process.listeners("SIGTERM")) if (!listeners.includes(listener)) listener("SIGTERM");
      assert.ok(process.listenerCount("SIGTERM") > listeners.length, "npm repeats the signal at once");
      while (await shard.wait(60_000));
      saved.push([shard.id, shard.epoch, shard.held]);
    },
  }).run();
  const last = JSON.parse(node.seen.filter(({ body }) => body).at(-1)?.body ?? "");
  assert.deepEqual([saved, last], [[[0, 7, true]], { ...last, ...identity, state: "gone" }]);
  assert.deepEqual(process.listeners("SIGTERM"), listeners);
});

async function until(condition: () => unknown): Promise<void> {
  for (const deadline = Date.now() + 20_000; !condition(); await sleep(10)) assert.ok(Date.now() < deadline);
}

test("the manual's server behind the router", async (t) => {
  const name = "a+b /é%41";
  const lists = { named: true, run: [[0, 7]], names: [[0, 7, name, null]] };
  const node = await MockNode.start(t, reply({ state: "up", shards: 100_000, lease_ms: 60_000, ...lists }));
  const w = new Worker({ addresses: node.address, type: "cache", name: "w1", signals: false, leaveTimeout: 0 });
  const running = w.run();
  const [, code] = /```ts\n(const server.*?)```/s.exec(readFileSync("../../docs/workers/libraries.md", "utf8")) ?? [];
  const given = { w, createServer, NotHeldError, lookUp: (shard: Shard, key: string) => `${shard.epoch} ${key}` };
  const server: Server = new Function(...Object.keys(given), `${code}; return server`)(...Object.values(given));
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  await until(() => w.shardOf(name) === 0);
  const get = (key: string) =>
    fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/k`, { headers: { "Drover-Key": key } });
  try {
    assert.equal(await (await get("a+b%20%2F%C3%A9%2541")).text(), `7 ${name}`);
    assert.equal((await get("other")).status, 421);
  } finally {
    w.leave();
    await running;
  }
});

test("a server in the same process does not cut a handoff short", async (t) => {
  const node = await MockNode.start(t, leader(60_000));
  const exit = t.mock.method(process, "exit", () => {});
  const listeners = process.listeners("SIGTERM");
  const added = () => process.listeners("SIGTERM").filter((listener) => !listeners.includes(listener));
  await serve(defineService({ name: "t", state: () => ({}), commands: {} }), { port: 0, quiet: true });
  await new Worker({
    ...{ addresses: node.address, type: "poller", name: "w1" },
    async handle() {
      const [ofServer, ofWorker] = added();
      ofWorker?.("SIGTERM");
      await until(() => added().length === 1); // as if the server took this long to close
      await ofServer?.("SIGTERM");
    },
  }).run();
  assert.equal(exit.mock.callCount(), 0);
});

/** Runs a worker whose node's name leads to the address that `lookup` returns. */
function startByName(t: TestContext, node: MockNode, lookup: () => Promise<string>): void {
  t.mock.method(dns, "lookup", (_: string, __: unknown, done: (error: unknown, all?: unknown) => void) => {
    lookup().then((address) => done(null, [{ address, family: 4 }]), done);
  });
  const addresses = node.address.replace("127.0.0.1", "localhost");
  const worker = new Worker({ addresses, type: "poller", name: "w1", leaveTimeout: 0, log() {} });
  const running = worker.run();
  t.after(() => {
    worker.leave();
    return running;
  });
}

test("a lookup outlives its attempt", async (t) => {
  const node = await MockNode.start(t, leader(60_000));
  startByName(t, node, () => sleep(2100, "127.0.0.1"));
  await until(() => node.seen.length > 0);
});

test("the last addresses stand in while lookups fail or hang", async (t) => {
  const node = await MockNode.start(t, (response, request) =>
    leader(60_000)(response.setHeader("Connection", "close"), request),
  );
  let lookup = async () => "127.0.0.1";
  startByName(t, node, () => lookup());
  for (lookup of [lookup, () => Promise.reject(new Error("no name service")), () => new Promise<string>(() => {})]) {
    const before = node.seen.length;
    await until(() => node.seen.length > before + 3);
  }
});

test("a worker follows its node's name away from the wrong server", async (t) => {
  const node = await MockNode.start(t, problem(404, "not-found"));
  const lookup = t.mock.fn(async () => "127.0.0.1");
  startByName(t, node, lookup);
  await until(() => lookup.mock.callCount() > 2);
});

test("a handler that blocks the event loop loses its shard", async (t) => {
  const node = await MockNode.start(t, leader(1000));
  const lines: string[] = [];
  const checks: boolean[] = [];
  const worker = new Worker({
    ...{ addresses: node.address, type: "poller", name: "w1", log: (line) => lines.push(line) },
    handle(shard) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
      checks.push(shard.held);
      worker.leave();
    },
  });
  await worker.run();
  assert.deepEqual(checks, [false]);
  assert.match(lines.join(), /the event loop was blocked/);
});

test("a worker reports bad options and a rejection", async (t) => {
  const node = await MockNode.start(t, problem(403, "forbidden", { detail: "no work" }));
  const options = { addresses: node.address, type: "poller", name: "w1" };
  for (const bad of [{ handle() {}, onChange() {} }, { linger: -1 }, { type: "" }, { addresses: [] }]) {
    assert.throws(() => new Worker({ ...options, ...bad }), TypeError);
  }
  const left = new Worker(options);
  left.leave();
  await left.run();
  assert.equal(node.seen.length, 0);
  await assert.rejects(left.run(), /only once/);
  await assert.rejects(new Worker(options).run(), { name: "BadRequestError", message: /answered 403: no work/ });
});

function ownedBy(name: string, revision: number) {
  const nodes = name ? [{ name, http: "", address: `${name}:9` }] : [];
  return reply({ shards: 1, revision, nodes, owners: [nodes.length - 1], epochs: [revision] });
}

test("an owner is cached until refreshed, and never goes back", async (t) => {
  const node = await MockNode.start(t);
  const maps = [ownedBy("", 4), ownedBy("w1", 5), ownedBy("w2", 6), ownedBy("w1", 5)];
  node.map = (response) => maps.shift()?.(response);
  const client = connect(t, [node]);
  const first = { name: "w1", address: "w1:9", shard: 0, epoch: 5 };
  assert.deepEqual(await Promise.all([client.owner("t", "a"), client.owner("t", "b")]), [first, first]);
  assert.deepEqual([await client.owner("t", "c"), maps.length], [first, 2]);
  while (maps.length > 0) assert.equal((await client.owner("t", "a", { refresh: true })).name, "w2");
  client.close();
  await assert.rejects(client.owner("t", "a"), /closed/);
});

test("the key of a named type is the name", async (t) => {
  const node = await MockNode.start(t);
  const client = connect(t, [node]);
  const view = { shards: 1, revision: 1, nodes: [{ name: "w1", address: "w1:9" }], owners: [-1], epochs: [0] };
  node.map = reply({ ...view, names: [] });
  await assert.rejects(client.owner("t", "new"), BadRequestError);
  const names = [
    { name: "new", shard: 7, owner: 0, epoch: 3 },
    { name: "starting", shard: 1, owner: -1, epoch: 1 },
    { name: "paused", shard: 2, owner: -1, epoch: 1, paused: true },
  ];
  node.map = reply({ ...view, names });
  assert.deepEqual(await client.owner("t", "new"), { name: "w1", address: "w1:9", shard: 7, epoch: 3 });
  await assert.rejects(client.owner("t", "paused"), BadRequestError);
  await assert.rejects(client.owner("t", "starting", { timeout: 500 }), { name: "NotDoneError" });
});

test("owner fails without an owner, a map or the type", async (t) => {
  const node = await MockNode.start(t);
  const client = connect(t, [node]);
  for (node.map of [ownedBy("", 4), reply({ shards: 0 })]) {
    await assert.rejects(client.owner("t", "a", { timeout: 100 }), NotDoneError);
  }
  await assert.rejects(client.owner("t", "a", { signal: AbortSignal.timeout(1) }), NotDoneError);
  node.map = problem(404, "not-found");
  await assert.rejects(client.owner("unknown", "a"), BadRequestError);
});
