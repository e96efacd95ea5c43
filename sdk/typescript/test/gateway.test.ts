import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as browser from "../src/browser.ts";
import { type Access, createGateway, type GatewayOptions } from "../src/index.ts";
import { connect, MockNode, problem, reply } from "./mock.ts";

const rules = (user: string): Access => ({
  user,
  types: {
    chat: {
      id: (name) => `acme:${name}`,
      ask: ["say"],
      watch: ["title"],
      log: true,
      caller: user,
      find: { mine: { prefix: "acme:", equal: [user] } },
    },
    closed: { id: () => "x" },
  },
});
const ASK = { op: "ask", type: "chat", name: "a", command: "say", key: "k" };
const FOLLOW = { id: "1", op: "follow", type: "chat", name: "a" };
const entry = (position: number, value = "") => `id: ${position}\ndata: ${JSON.stringify({ position, value })}\n\n`;

/** Serves the rules both ways: `post` calls fetch, and `page` the listener. */
async function start(t: TestContext, options: GatewayOptions = {}) {
  const node = await MockNode.start(t, reply(1));
  const login = { user: "ada" };
  const gateway = createGateway<unknown>(
    connect(t, [node], { timeout: 5000 }),
    () => login.user !== "" && rules(login.user),
    { onError() {}, ...options },
  );
  const post = (body: object, headers = {}) =>
    gateway.fetch(
      new Request("http://app.test/", {
        method: "POST",
        headers: { "content-type": "application/json", ...headers },
        body: JSON.stringify(body),
      }),
    );
  const server = createServer(gateway.listener).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const page = browser.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  return { node, login, post, server, page, chat: page.entity("chat", "a") };
}

test("nothing reaches a node without a rule", async (t) => {
  const { node, login, post, chat } = await start(t, { origins: ["https://friend.test"] });
  for (const [status, change, headers] of [
    [403, { type: "constructor" }],
    [403, { type: ["chat"] }],
    [403, { type: "closed" }],
    [403, { type: "closed", op: "log" }],
    [403, { command: "title" }],
    [403, { op: "find", index: "__proto__" }],
    [400, { op: "watch" }],
    [400, { name: "b:a" }],
    [400, { name: "../a" }],
    [400, { name: "\ud800" }],
    [400, { name: "a".repeat(129) }],
    [400, { key: null }],
    [400, { message: { CALLER: "bo" } }],
    [400, { message: '{},"stop":{}' }],
    [400, { op: "log", after: "1&key=k" }],
    [415, {}, { "content-type": "text/plain" }],
    [403, {}, { origin: "http://other.test" }],
    [403, {}, { "sec-fetch-site": "same-site" }],
  ] as [number, object, object?][]) {
    assert.equal((await post({ ...ASK, ...change }, headers)).status, status, JSON.stringify([change, headers]));
  }
  await assert.rejects(chat.ask("say", { text: "x".repeat(256 << 10) }), { problem: { status: 413 } });
  await assert.rejects(chat.watch("say").next(), { problem: { status: 403 } });
  login.user = "";
  const denied = await post(ASK, { origin: "https://friend.test" });
  assert.deepEqual([denied.status, denied.headers.get("access-control-allow-origin")], [401, "https://friend.test"]);
  assert.deepEqual(node.seen, []);
});

test("the gateway sets the caller, the key and the range", async (t) => {
  const { node, login, page, chat } = await start(t);
  for (login.user of ["ada", "ada", "bo"]) await chat.ask("say", { n: 2n ** 60n }, { key: "k" });
  const keys = node.seen.map(({ headers }) => headers["drover-command-id"]);
  assert.deepEqual([keys[0] === keys[1], keys[0] === keys[2]], [true, false]);
  assert.equal(node.seen[2]?.body, '{"say":{"n":1152921504606846976,"caller":"bo"}}');

  node.answers(reply({ results: [{ id: "acme:a" }, { id: "acme:b:c" }] }));
  assert.deepEqual((await page.findPage("chat", "mine", { equal: [1] })).results, [
    { id: "acme:a", name: "a" },
    { id: "acme:b:c" },
  ]);
  assert.match(decodeURIComponent(node.seen[0]?.url ?? ""), /\?equal=\["bo",1\]&prefix=acme:&/);
});

test("errors name no node", async (t) => {
  const { node, post } = await start(t);
  for (const status of [401, 404, 422]) {
    node.answers(problem(status, "any", { detail: "node n7" }));
    assert.doesNotMatch(await (await post(ASK)).text(), /n7|127\.|value/);
  }
});

test("a lost ask is repeated only if its type keeps keys", async (t) => {
  for (const durable of [true, false]) {
    const { node, server, chat } = await start(t);
    node.map = reply({ durable });
    node.answers((response) => {
      server.closeAllConnections();
      response.end("1");
    }, reply(1));
    assert.equal(await chat.ask("say").catch((error) => error.name), durable ? 1 : "UnknownOutcomeError");
    assert.equal(node.seen.length, durable ? 2 : 1);
  }
});

test("limits are per user", async (t) => {
  for (const limits of [{ rate: 0.01 }, { requests: 1 }]) {
    const { login, post } = await start(t, { limits });
    const stream = await post({ op: "stream", subscriptions: [] });
    assert.equal((await post(ASK)).status, 429);
    login.user = "bo";
    for (const status of [200, limits.rate ? 429 : 200]) assert.equal((await post(ASK)).status, status);
    await stream.body?.cancel();
  }
});

test("a subscription beyond the limit fails, and none resumes for another user", async (t) => {
  const { node, login, chat } = await start(t, { limits: { subscriptions: 1 } });
  node.answers(
    (response) => response.write(entry(1)),
    (response) => response.write(":\n\n"),
  );
  const entries = chat.follow();
  assert.equal((await entries.next()).value?.cursor, "1");
  await assert.rejects(chat.follow().next(), { name: "OverloadedError" });
  login.user = "bo";
  await assert.rejects(entries.next(), { problem: { status: 401 } });
});

test("a slow page leaves the entries with the node, and misses none", async (t) => {
  const { node, post, chat } = await start(t);
  let sent = 0;
  let upstream: ServerResponse | undefined;
  node.answers(async (response, { url }) => {
    upstream = response;
    for (let at = Number(/after=(\d+)/.exec(url)?.[1] ?? 0) + 1; at <= 1000; at++) {
      sent = at;
      response.write(entry(at, "x".repeat(100_000)));
      await once(response, "drain");
    }
  });
  const reader = (await post({ op: "stream", subscriptions: [FOLLOW] })).body?.getReader();
  while (!upstream) await reader?.read();
  await setTimeout(1000);
  assert.ok(sent < 500, `${sent} entries were sent`);
  await Promise.all([once(upstream, "close"), reader?.cancel()]);

  let last = 0;
  for await (const { position } of chat.follow()) {
    assert.equal(position, ++last);
    if (last === 1) await once(upstream, "close"); // the page's backlog is full
    if (last === 100) break;
  }
});
