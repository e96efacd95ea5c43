import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { type TestContext, test } from "node:test";
import { setImmediate as nextPass } from "node:timers/promises";
import { Transport } from "../src/client/transport.ts";
import { shardOf, xxh64 } from "../src/client/xxh64.ts";
import { Client } from "../src/index.ts";
import { connect, hangUp, MockNode, problem, reply, type Seen } from "./mock.ts";

const keys = (node: MockNode) =>
  node.seen.map(({ headers }) => headers["idempotency-key"] ?? headers["drover-command-id"]);
const routes = (node: MockNode) => node.seen.map((request) => request.headers["drover-route"] ?? "forward");

test("IDs hash to the shards of the test vectors", () => {
  for (const { id, hash, shards, shard } of JSON.parse(readFileSync("../conformance/shards.json", "utf8"))) {
    assert.equal(xxh64(Buffer.from(id)), BigInt(`0x${hash}`), id);
    assert.equal(shardOf(id, shards), shard, id);
  }
});

test("IDs, tokens and large integers arrive unchanged", async (t) => {
  const node = await MockNode.start(t, (response, { body }) => response.end(body));
  const client = connect(t, [node], { token: "secret" });
  for (const id of ["..", ".", "a/b", "%2F", "größe ?#"]) {
    assert.deepEqual(await client.entity("t", id).ask("add", 2n ** 63n), { add: 2n ** 63n });
  }
  assert.deepEqual(
    node.seen.map(({ url }) => url.replace(/^\/entities\/t\/(.*)\?timeout=\d+ms$/, "$1")),
    ["%2E%2E", "%2E", "a%2Fb", "%252F", "gr%C3%B6%C3%9Fe%20%3F%23"],
  );
  assert.equal(node.seen[0]?.headers.authorization, "Bearer secret");
  assert.equal(new Set(keys(node)).size, 5);
});

test("invalid arguments are refused without a request", async (t) => {
  for (const addresses of [[], "ftp://a", "http://a/path", "http://user:pw@a", ["http://a", "https://b"]]) {
    assert.throws(() => new Client({ addresses }), TypeError);
  }
  const node = await MockNode.start(t, reply(1));
  const client = connect(t, [node]);
  for (const id of ["", "\ud800", "é".repeat(513)]) assert.throws(() => client.entity("t", id), /entity ID/);
  const entity = client.entity("t", "a");
  await assert.rejects(entity.ask("add", Number.NaN), /message is NaN/);
  await assert.rejects(entity.ask("add", 1, { key: "a\nb" }), /printable ASCII/);
  await assert.rejects(entity.ask("add", 1, { timeout: 0 }), /timeout must be/);
  await assert.rejects(entity.ask("add", 1, { signal: AbortSignal.abort() }), { name: "NotDoneError" });
  assert.equal(node.seen.length, 0);
});

test("final responses have their own error types, and are not retried", async (t) => {
  const node = await MockNode.start(t);
  const entity = connect(t, [node]).entity("t", "a");
  for (const [responder, error] of [
    [
      problem(422, "entity-error", { type: "urn:drover:problem:entity-error", code: "low", detail: "no" }),
      { name: "RefusedError", code: "low", message: "no" },
    ],
    [problem(422, "entity-error", { detail: "boom" }), { name: "FailedError", message: "boom" }],
    [problem(401, "unauthorized", { detail: "no token", hint: "send one" }), { message: "no token (send one)" }],
    [problem(400, "bad-message"), { name: "BadRequestError" }],
  ] as const) {
    node.answers(responder);
    await assert.rejects(entity.ask("add", 1), error);
    assert.equal(node.seen.length, 1);
  }
});

test("an unknown outcome is retried under the same key, and never without one", async (t) => {
  const node = await MockNode.start(t, hangUp, problem(504, "unknown-outcome"), problem(503, "busy"), reply(7));
  const entity = connect(t, [node]).entity("t", "a");
  assert.equal(await entity.ask("add", 1), 7);
  assert.deepEqual(keys(node), Array(4).fill(keys(node)[0] ?? "a key"));

  const proxy = (response: ServerResponse) => response.writeHead(503).end("upstream reset");
  for (const responder of [hangUp, problem(504, "unknown-outcome"), proxy]) {
    node.answers(problem(503, "unavailable"), responder, reply(7));
    await assert.rejects(entity.ask("add", 1, { key: null }), { name: "UnknownOutcomeError", key: undefined });
    assert.deepEqual(keys(node), [undefined, undefined]);
  }
  node.answers(hangUp, reply(7));
  await assert.rejects(entity.tell("add", 1), { name: "UnknownOutcomeError" });
  assert.equal(node.seen[0]?.url, "/entities/t/a?mode=tell");
});

test("an outcome stays unknown whatever fails later", async (t) => {
  const later = (response: ServerResponse) => problem(503, "busy")(response.setHeader("Retry-After", "60"));
  const node = await MockNode.start(t, later);
  const entity = connect(t, [node]).entity("t", "a");
  await assert.rejects(entity.ask("add", 1), { name: "NotDoneError" });
  for (const responder of [later, problem(401, "unauthorized")]) {
    node.answers(hangUp, responder);
    await assert.rejects(entity.ask("add", 1, { key: "k" }), { name: "UnknownOutcomeError", key: "k" });
  }
});

test("a deadline, a signal and close end a call that gets no response", async (t) => {
  const node = await MockNode.start(t, reply(1), () => {});
  const client = connect(t, [node]);
  const entity = client.entity("t", "a");
  await entity.ask("connect");
  await assert.rejects(entity.ask("add", 1, { timeout: 30 }), /has not answered in time|deadline has passed/);
  const controller = new AbortController();
  node.answers(() => controller.abort());
  await assert.rejects(entity.ask("add", 1, { signal: controller.signal }), { name: "UnknownOutcomeError" });
  node.answers(() => client.close());
  await assert.rejects(entity.ask("add", 1), /may have been applied: the client is closed/);
  await assert.rejects(entity.ask("add", 1), { name: "NotDoneError" });
});

test("a refused connection is not done, so another address is tried even without a key", async (t) => {
  const [down, up] = [await MockNode.start(t), await MockNode.start(t, reply(1))];
  down.stop();
  const entity = connect(t, [up, down]).entity("t", "a"); // the first address gets the request for the map
  assert.equal(await entity.ask("add", 1, { key: null }), 1);
});

/** Returns an entity whose client has learnt from `seed` that `owner` has the only shard, at epoch 5. */
async function routed(t: TestContext, durable = true) {
  const [seed, owner] = [await MockNode.start(t, reply("seed")), await MockNode.start(t, reply("owner"))];
  seed.map = reply({ shards: 1, nodes: [{ name: "b", http: owner.address }], owners: [0], epochs: [5], durable });
  const entity = connect(t, [seed], { direct: true }).entity("t", "a");
  while ((await entity.ask("get")) !== "owner");
  seed.map = problem(503, "unavailable");
  seed.answers(reply("seed"));
  return { seed, owner, entity };
}

const redirect = (type: string, to: MockNode, epoch: number) =>
  problem(421, type, { shard: 0, http: to.address, epoch });

test("MOVED changes the map, unlike ASK and an older epoch", async (t) => {
  const { owner, entity } = await routed(t);
  const next = await MockNode.start(t, reply("next"));
  for (const [type, epoch, then] of [
    ["ask", 6, "owner"],
    ["moved", 4, "owner"],
    ["moved", 6, "next"],
  ] as const) {
    owner.answers(redirect(type, next, epoch), reply("owner"));
    assert.deepEqual([await entity.ask("get"), await entity.ask("get")], ["next", then]);
  }
  assert.deepEqual(new Set(routes(next)), new Set(["direct"]));
});

test("the epochs of a rebuilt cluster are accepted in the end", async (t) => {
  const { seed, entity } = await routed(t);
  const next = await MockNode.start(t, reply("next"));
  seed.map = reply({ shards: 1, nodes: [{ http: next.address }], owners: [0], epochs: [1], durable: true });
  const later = performance.now() + 601_000;
  t.mock.method(performance, "now", () => later);
  let answer: unknown;
  for (let i = 0; i < 200 && answer !== "next"; i++) answer = await entity.ask("get");
  assert.equal(answer, "next");
});

test("a command is forwarded after a loop, five redirects, a fenced shard or a dead owner", async (t) => {
  const { seed, owner, entity } = await routed(t);
  const chain = await Promise.all(Array.from({ length: 6 }, () => MockNode.start(t)));
  for (const [i, node] of [owner, ...chain].entries()) node.answers(redirect("ask", chain[i] ?? owner, 6));
  assert.equal(await entity.ask("get"), "seed");
  assert.deepEqual(
    chain.map((node) => node.seen.length),
    [1, 1, 1, 1, 1, 0],
  );

  chain[0]?.answers(redirect("ask", owner, 6));
  assert.equal(await entity.ask("get"), "seed");
  assert.equal(owner.seen.length, 2);
  owner.answers(problem(503, "unavailable"));
  assert.equal(await entity.ask("get"), "seed");
  owner.answers(hangUp);
  assert.deepEqual([await entity.ask("get"), await entity.ask("get")], ["seed", "seed"]);
  assert.equal(owner.seen.length, 1);
  assert.deepEqual(routes(seed), Array(5).fill("forward"));
});

test("an unknown outcome is not retried if the entity may have forgotten the key", async (t) => {
  const { seed, owner, entity } = await routed(t, false);
  owner.answers(hangUp);
  await assert.rejects(entity.ask("add", 1), { name: "UnknownOutcomeError", key: undefined });
  assert.equal(seed.seen.length, 0);
});

test("an unknown outcome is retried only once a map says that the type is durable", async (t) => {
  for (const durable of ["no map", undefined, false, true]) {
    const map = durable === "no map" ? problem(503, "unavailable") : reply({ durable });
    // The map arrives after the command's connection has broken.
    const node = await MockNode.start(t);
    const lost = new Promise((resolve) => node.answers((response) => resolve(hangUp(response)), reply(7)));
    node.map = async (response) => {
      await lost;
      for (let i = 0; i < 20; i++) await nextPass();
      map(response);
    };
    const entity = connect(t, [node]).entity("t", "a");
    const result = await entity.ask("add", 1).catch((error) => error.name);
    assert.deepEqual([result, node.seen.length], durable === true ? [7, 2] : ["UnknownOutcomeError", 1]);
  }
});

test("the map is requested from the next address if one is down", async (t) => {
  const [down, up] = [await MockNode.start(t), await MockNode.start(t, hangUp, reply(7))];
  down.stop();
  assert.equal(await connect(t, [down, up]).entity("t", "a").ask("add", 1), 7);
});

test("a call that waits for the map ends with its signal", async (t) => {
  const controller = new AbortController();
  const node = await MockNode.start(t, (response) => {
    hangUp(response);
    setTimeout(() => controller.abort(new Error("enough")), 5);
  });
  node.map = () => {};
  const asked = connect(t, [node]).entity("t", "a").ask("add", 1, { signal: controller.signal });
  await assert.rejects(asked, /may have been applied: enough/);
});

const isBatch = ({ url }: Seen) => url.startsWith("/entities/t?");
const linesOf = ({ body }: Seen) =>
  body
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
const numbers = Array.from({ length: 40 }, (_, n) => n);

/** Replies with the message of each command. A batch is answered backwards. */
function echo(response: ServerResponse, request: Seen, skip = -1) {
  if (!isBatch(request)) return reply(JSON.parse(request.body).add)(response);
  const results = linesOf(request).map(({ message }, index) => ({ index, status: 200, reply: message.add }));
  const lines = results.filter((result) => result.reply !== skip).map((result) => `${JSON.stringify(result)}\n`);
  return response.end(lines.reverse().join(""));
}

test("concurrent commands share a request, and one without a result is resent under its key", async (t) => {
  const node = await MockNode.start(t, (response, request) => echo(response, request, 20));
  const client = connect(t, [node]);
  assert.deepEqual(await Promise.all(numbers.map((n) => client.entity("t", `e${n}`).ask("add", n))), numbers);
  const [batch] = node.seen.filter(isBatch).map(linesOf);
  assert.equal(batch?.length, 32);
  const resent = node.seen.find(({ url }) => url.startsWith("/entities/t/e20?"));
  assert.equal(resent?.headers["drover-command-id"], batch?.find(({ id }) => id === "e20").commandId ?? "a key");
});

test("a line of a batch can be redirected or refused", async (t) => {
  const { owner, entity } = await routed(t);
  const next = await MockNode.start(t, reply("next"));
  const moved = { type: "urn:drover:problem:moved", shard: 0, http: next.address, epoch: 6 };
  const lines = [
    { index: 0, status: 421, problem: moved },
    { index: 1, status: 422, problem: { type: "urn:drover:problem:entity-error", code: "low" } },
  ];
  owner.answers((response, request) =>
    response.end(isBatch(request) ? lines.map((line) => `${JSON.stringify(line)}\n`).join("") : "0"),
  );
  const results = await Promise.all(numbers.slice(0, 10).map(() => entity.ask("get").catch((error) => error.code)));
  assert.deepEqual(results.slice(7), [0, "next", "low"]);
});

test("a batch that is too large is split, and a node without the route gets single commands", async (t) => {
  for (const status of [413, 404]) {
    const node = await MockNode.start(t, (response, request) =>
      isBatch(request) && request.body.length > 300 ? problem(status, "any")(response) : echo(response, request),
    );
    const entity = connect(t, [node]).entity("t", "a");
    assert.deepEqual(await Promise.all(numbers.map((n) => entity.ask("add", n, { key: null }))), numbers);
    assert.equal(node.seen.filter(isBatch).length > 1, status === 413);
  }
});

test("a watch reconnects to another address, reports refusals, and ends with a 4xx", async (t) => {
  const a = await MockNode.start(t, (response) =>
    response.end(': hi\n\ndata: "é"\n\nevent: refused\ndata: {"code":"shut","text":"no"}\n\ndata: "cut off'),
  );
  const b = await MockNode.start(t, (response) => {
    const forbidden = '{"type":"urn:drover:problem:forbidden","status":403,"detail":"forbidden"}';
    a.answers((again) => again.end(`event: problem\ndata: ${forbidden}\n\n`));
    response.end('data: 9007199254740993\n\nevent: problem\ndata: {"status":503,"detail":"leaving"}\n\n');
  });
  const log: unknown[] = [];
  const answers = connect(t, [a, b])
    .entity("t", "..")
    .watch("view", "a&b", {
      onRefused: (error) => log.push(error.code),
      onDisconnect: (reason) => log.push(reason),
    });
  await assert.rejects(
    async () => {
      for await (const answer of answers) log.push(answer);
    },
    { name: "BadRequestError", message: "forbidden" },
  );
  assert.deepEqual(log, ["é", "shut", "the node has ended the stream", 9007199254740993n, "leaving"]);
  assert.equal(b.seen[0]?.url, "/entities/t/%2E%2E/watch?command=%7B%22view%22%3A%22a%26b%22%7D");
});

test("a watch closes its connection when the loop ends or the signal aborts", async (t) => {
  const closed: Promise<unknown>[] = [];
  const node = await MockNode.start(t, (response) => {
    closed.push(new Promise((resolve) => response.on("close", resolve)));
    response.write("data: 1\n\n");
  });
  const entity = connect(t, [node]).entity("t", "a");
  for await (const _ of entity.watch("view")) break;
  const controller = new AbortController();
  for await (const _ of entity.watch("view", {}, { signal: controller.signal }))
    setImmediate(() => controller.abort());
  assert.equal((await Promise.all(closed)).length, 2);
  node.stop();
  await assert.rejects(connect(t, [node], { timeout: 20 }).entity("t", "a").watch("view").next(), /cannot watch/);
});

test("a watch skips to the latest answers", async (t) => {
  const node = await MockNode.start(t, (response) => response.write(`${"data: 1\n\n".repeat(100)}data: 2\n\n`));
  const seen: unknown[] = [];
  for await (const answer of connect(t, [node]).entity("t", "a").watch("view")) {
    seen.push(answer);
    if (answer === 2) break;
  }
  assert.deepEqual(seen, [1, 1, 2]);
});

test("list follows pages and retries", async (t) => {
  const node = await MockNode.start(
    t,
    reply({ ids: ["a"], next: "x&y", skipped: [3] }),
    hangUp,
    reply({ ids: ["b"] }),
  );
  const log: unknown[] = [];
  for await (const id of connect(t, [node]).list("t", { prefix: "p/", onSkipped: (shards) => log.push(shards) })) {
    log.push(id);
  }
  assert.deepEqual(log, [[3], "a", "b"]);
  assert.equal(node.seen[2]?.url, "/entities/t?prefix=p%2F&after=x%26y&partial=1");
});

test("closing right after a batch's last result does not end the process", async (t) => {
  const node = await MockNode.start(t, (response, { url, body }) => {
    if (!url.startsWith("/entities/t?")) return void response.end("1");
    const lines = body.trim().split("\n");
    response.end(lines.map((_, index) => `{"index":${index},"status":200,"reply":1}\n`).join(""));
  });
  for (let round = 0; round < 10; round++) {
    const client = connect(t, [node]);
    await Promise.all(Array.from({ length: 30 }, (_, i) => client.entity("t", String(i)).ask("get")));
    client.close();
    await nextPass();
  }
});

test("an advertised loopback address is used only by a client on the same machine", () => {
  for (const address of ["127.0.0.2:1", "LOCALHOST:1", "[::1]:1", "0.0.0.0:1", "[::]:1", "[::ffff:127.0.0.1]:1"]) {
    assert.equal(new Transport({ addresses: ["far:1", "localhost:2"] }).peer(address), undefined, address);
    assert.ok(new Transport({ addresses: "localhost:2" }).peer(address), address);
  }
});

test("a command is forwarded if the advertised address leads to another cluster or program", async (t) => {
  const foreign = (response: ServerResponse) => response.writeHead(422).end('{"code":"other"}');
  for (const answer of [problem(404, "not-found"), problem(401, "unauthorized"), foreign]) {
    const other = await MockNode.start(t, answer);
    const seed = await MockNode.start(t, reply(1));
    seed.map = reply({ cluster: "one", nodes: [{ http: other.address }], owners: [0], epochs: [1], durable: true });
    const entity = connect(t, [seed], { direct: true }).entity("t", "a");
    while (other.seen.length === 0) assert.equal(await entity.ask("add", 1), 1);
    await entity.ask("add", 1);
    assert.deepEqual(
      other.seen.map(({ headers }) => headers["drover-cluster"]),
      ["one"],
    );
    assert.ok(seed.seen.every(({ headers }) => !headers["drover-cluster"]));
  }
});

test("a failure does not settle an unknown outcome, and the error's key names the same request", async (t) => {
  const node = await MockNode.start(t, hangUp, problem(422, "entity-error"), reply(1));
  const entity = connect(t, [node]).entity("t", "a");
  const error = (await entity.ask("add", 1).catch((caught) => caught)) as { name: string; key: string };
  assert.equal(error.name, "UnknownOutcomeError");
  assert.ok(error.key.endsWith(`-${0xffffn << 48n}`));
  await entity.ask("add", 1, { key: error.key });
  await entity.ask("add", 1, { key: "mine" });
  assert.deepEqual(
    node.seen.map(({ headers }) => headers["drover-command-id"]),
    [error.key, error.key, error.key, undefined],
  );
});

test("an automatic key is not offered for a resend if an older node may have ignored it", async (t) => {
  const node = await MockNode.start(t, hangUp);
  node.map = problem(404, "not-found");
  const asked = connect(t, [node]).entity("t", "a").ask("add", 1);
  await assert.rejects(asked, { name: "UnknownOutcomeError", key: undefined });
  assert.equal(node.seen.length, 1);
});

test("list does not drop IDs that are not UTF-8", async (t) => {
  const client = connect(t, [await MockNode.start(t, reply({ ids: ["a"], escapedIds: ["%FF"] }))]);
  const log: unknown[] = [];
  for await (const id of client.list("t", { onEscaped: (ids) => log.push(ids) })) log.push(id);
  await assert.rejects(async () => {
    for await (const id of client.list("t")) log.push(id);
  }, /onEscaped/);
  assert.deepEqual(log, ["a", ["%FF"], "a"]);
});
