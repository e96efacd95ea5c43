import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import { type AddressInfo, createConnection } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { call } from "../src/browser/request.ts";
import { type Post, Session } from "../src/browser/session.ts";
import * as browser from "../src/browser.ts";
import { MIN_REMEMBERED, RecentCalls } from "../src/gateway/resends.ts";
import type { Failure } from "../src/gateway/wire.ts";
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
const identified = (post: Post) => Object.assign(new Session(post), { identified: true });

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
  const open = () => browser.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const page = open();
  return { node, login, post, server, open, page, chat: page.entity("chat", "a") };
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
  const { node, login, open, page } = await start(t);
  for (login.user of ["ada", "ada", "bo"])
    await open()
      .entity("chat", "a")
      .ask("say", { n: 2n ** 60n }, { key: "k" });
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

test("a page repeats no ask whose key may have expired", async (t) => {
  let now = Date.now();
  t.mock.method(Date, "now", () => now);
  const post = t.mock.fn(async () => {
    now += 3_600_000; // the computer sleeps, and so do its timers
    throw new Error("lost");
  });
  await assert.rejects(call(identified(post), ASK, { timeout: 1000 }, "k"), { name: "UnknownOutcomeError" });
  assert.equal(post.mock.callCount(), 1);
  for (const timeout of [0, Infinity, 300_001])
    await assert.rejects(call(identified(post), ASK, { timeout }, "k"), TypeError);
});

test("a failed retry does not settle a lost ask", async (t) => {
  const { node, server, chat } = await start(t);
  node.map = reply({ durable: true });
  node.answers(() => server.closeAllConnections(), problem(422, "entity-error"));
  await assert.rejects(chat.ask("say"), { name: "UnknownOutcomeError" });
});

test("the text of a trap goes to onError, and not to the page", async (t) => {
  const onError = t.mock.fn();
  const { node, post, chat } = await start(t, { onError });
  const text = "the turn has failed: trap: private";
  node.answers(problem(422, "entity-error", { detail: text }), (response) =>
    response.write(`event: refused\ndata: ${JSON.stringify({ code: "", text })}\n\n`),
  );
  assert.doesNotMatch(await (await post(ASK)).text(), /private/);
  await assert.rejects(chat.watch("title").next(), { message: /see the gateway's log/ });
  assert.equal(onError.mock.calls.filter((call) => /private/.test(String(call.arguments[0]))).length, 2);
});

test("an error of the login is not taken for the entity's answer", async (t) => {
  const onError = t.mock.fn();
  const authorize = () => Promise.reject(new browser.RefusedError("locked", "private"));
  const gateway = createGateway<Request>(connect(t, [await MockNode.start(t, reply(1))]), authorize, { onError });
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(ASK) };
  const response = await gateway.fetch(new Request("http://app.test/", init));
  assert.deepEqual([response.status, onError.mock.callCount()], [503, 1]);
  assert.doesNotMatch(await response.text(), /private/);
});

test("an oversized watch ends no other subscription", async (t) => {
  const { node, chat } = await start(t, { limits: { bytes: 1000 } });
  node.answers((response) => response.write(entry(1)));
  const large = assert.rejects(chat.watch("title", { text: "x".repeat(1000) }).next(), { problem: { status: 413 } });
  const entries = chat.follow();
  const [first] = await Promise.all([entries.next(), large]);
  await entries.return();
  assert.equal(first.value?.position, 1);
});

test("a pipelined request stops counting when its connection is lost", async (t) => {
  const { node, server, post } = await start(t, { limits: { requests: 2 } });
  const stream = { op: "stream", subscriptions: [] };
  const socket = createConnection((server.address() as AddressInfo).port, "127.0.0.1");
  const head = "POST / HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length:";
  for (const body of [JSON.stringify(stream), JSON.stringify(ASK)])
    socket.write(`${head} ${body.length}\r\n\r\n${body}`);
  while (node.seen.length === 0) await setTimeout(10);
  socket.destroy();
  let admitted = false;
  for (let attempt = 0; attempt < 50 && !admitted; attempt++) {
    await setTimeout(50);
    const both = [await post(stream), await post(stream)];
    admitted = both.every(({ ok }) => ok);
    for (const { body } of both) await body?.cancel();
  }
  assert.ok(admitted);
});

test("an ask that the browser itself resends counts as repeated", async (t) => {
  for (const [durable, second, outcome] of [
    [false, reply(2), "UnknownOutcomeError"],
    [true, reply(1), 1],
    [true, problem(422, "entity-error"), "UnknownOutcomeError"],
    [true, problem(422, "entity-error", { code: "full" }), "RefusedError"],
  ] as const) {
    const { node, post } = await start(t);
    node.map = reply({ durable });
    node.answers(reply(1), second, reply(3));
    let id = 0;
    const sendAgain = (body: string) => post(JSON.parse(body), { "drover-request": `${id}` });
    const send = (body: string) => {
      id++;
      return sendAgain(body);
    };
    const sendTwice = (body: string) => send(body).then((first) => (first.status === 428 ? first : sendAgain(body)));
    assert.equal(await call(identified(sendTwice), ASK, {}, "k").catch((error) => error.name), outcome);
    assert.equal(node.seen.length, durable ? 2 : 1);
    assert.equal(await call(identified(send), ASK, {}, "k"), durable ? 3 : 2, "the application may reuse its key");
  }
});

test("an ask to a type that is not durable runs once, whichever gateways get its copies", async (t) => {
  for (const [route, outcome] of [
    [["a", "b", "b", "a"], 1],
    [["ab", "ab"], 1],
    [["a", "ab", "a"], "UnknownOutcomeError"],
    [["a", "ab"], "UnknownOutcomeError"], // a has stopped
  ] as const) {
    const gateways = { a: await start(t), b: await start(t) };
    for (const { node } of Object.values(gateways)) {
      node.map = reply({ durable: false });
      node.answers(reply(1));
    }
    let posts = 0;
    const send = async (body: string) => {
      const copies = [...(route[posts++] ?? "b")] as ("a" | "b")[];
      let response = new Response();
      for (const to of copies) response = await gateways[to].post(JSON.parse(body), { "drover-request": `${posts}` });
      return response;
    };
    const got = await call(identified(send), ASK, {}, "k").catch((error) => error.name);
    assert.deepEqual([gateways.a.node.seen.length + gateways.b.node.seen.length, got], [1, outcome], `${route}`);
  }
});

test("an ask with a ticket counts once towards the rate", async (t) => {
  const { node, post } = await start(t, { limits: { rate: 2 } });
  node.map = reply({ durable: false });
  node.answers(reply(1));
  const ask = async (ticket: string) =>
    (await (await post({ ...ASK, ticket })).json()) as { value?: number; failure?: Failure };
  for (let i = 0; i < 3; i++) assert.equal((await ask((await ask("")).failure?.ticket ?? "")).value, 1);
});

test("a resent ask has an unknown outcome if the login has ended since its first copy", async (t) => {
  const { node, login, chat } = await start(t);
  node.answers(reply(1));
  const send = fetch;
  t.mock.method(globalThis, "fetch", async (url: string, init: RequestInit) => {
    if (!String(init.body).includes('"op":"ask"')) return send(url, init);
    await (await send(url, init)).text();
    login.user = "";
    return send(url, init);
  });
  await assert.rejects(chat.ask("say"), { name: "UnknownOutcomeError" });
  assert.equal(node.seen.length, 1);
});

test("a gateway remembers a bounded number of calls", () => {
  const calls = new RecentCalls();
  for (let id = 0; id <= 2 * MIN_REMEMBERED; id++) calls.record(String(id));
  assert.deepEqual([calls.record(String(MIN_REMEMBERED)), calls.record("0")], [true, false]);
});

test("an answer larger than the backlog does not reopen the stream", async (t) => {
  const { node, chat } = await start(t);
  node.answers((response) => response.write(`data: "${"x".repeat(4 << 20)}"\n\n`));
  const end = new AbortController();
  const answers = chat.watch("title", {}, { signal: end.signal });
  assert.equal(String((await answers.next()).value).length, 4 << 20);
  await Promise.all([answers.next(), setTimeout(500).then(() => end.abort())]);
  assert.equal(node.seen.length, 1);
});

test("a reopened stream does not report the same refusal again", async (t) => {
  const { node, chat } = await start(t);
  const refusal = (code: string) => `event: refused\ndata: {"code":"${code}","text":""}\n\n`;
  const streams = [refusal("a"), `${refusal("a")}${refusal("b")}data: 1\n\n`];
  node.answers((response) => response.write(streams.shift() ?? ":\n\n"));
  const codes: string[] = [];
  const answers = chat.watch("title", {}, { onRefused: ({ code }) => codes.push(code) });
  const first = answers.next();
  while (codes.length === 0) await setTimeout(10);
  await assert.rejects(chat.watch("say").next()); // any new subscription reopens the stream
  await first;
  await answers.return();
  assert.deepEqual(codes, ["a", "b"]);
});
