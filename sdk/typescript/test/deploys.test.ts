// What a page survives or refuses: a gateway that stops, an intermediary's answers, and a change of the login.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type RequestListener, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as browser from "../src/browser.ts";
import { createGateway } from "../src/index.ts";
import { connect, MockNode, reply, type Seen } from "./mock.ts";

const BOUNDED = { timeout: 120_000 };
const ASK = { op: "ask", type: "chat", name: "a", command: "say", key: "k" };
const CHANGED = { name: "BadRequestError", problem: { status: 401 } };
const notFound: RequestListener = (_, response) => response.writeHead(404).end("no backend");

/** Answers a command with 1, and a follower with the next entry. */
function entity(response: ServerResponse, { url }: Seen): void {
  const position = Number(/after=(\d+)/.exec(url)?.[1] ?? 0) + 1;
  if (url.includes("follow")) response.write(`id: ${position}\ndata: {"position":${position}}\n\n`);
  else response.end("1");
}

async function until(condition: () => unknown): Promise<void> {
  while (!condition()) await setTimeout(10, undefined, { ref: false });
}

/** Each listener in `detours` takes one request in place of the gateway. */
async function start(t: TestContext) {
  const node = await MockNode.start(t, entity);
  const login = { user: "ada", org: "acme" };
  const logged: string[] = [];
  const gateway = createGateway<unknown>(
    connect(t, [node], BOUNDED),
    () => ({ user: login.user, types: { chat: { id: (name) => `${login.org}:${name}`, ask: ["say"], log: true } } }),
    { onError: (error) => logged.push(String(error)) },
  );
  const detours: RequestListener[] = [];
  const server = createServer((request, response) => (detours.shift() ?? gateway.listener)(request, response));
  server.keepAliveTimeout = 600_000;
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const post = (body: object, headers = {}) =>
    fetch(url, {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    });
  const ended = new AbortController();
  t.after(() => ended.abort());
  const page = browser.connect(url);
  const chat = page.entity("chat", "a");
  const follow = () => chat.follow({ signal: ended.signal });
  return { node, login, logged, gateway, detours, server, url, post, page, chat, follow };
}

test("a closed gateway finishes its asks, and lets its server stop", BOUNDED, async (t) => {
  const { node, gateway, server, post, chat, follow } = await start(t);
  await follow().next();
  let held: ServerResponse | undefined;
  node.answers((response) => (held = response));
  const asked = chat.ask("say");
  await until(() => held);
  const closed = gateway.close();
  const late = await post(ASK);
  const { failure } = (await late.json()) as { failure: { kind: string; retry: boolean } };
  assert.deepEqual([late.status, failure.kind, failure.retry], [503, "not-done", true]);
  const stopped = once(server.close(), "close");
  assert.equal(await Promise.race([closed, setTimeout(50, "waiting")]), "waiting");
  held?.end("7");
  assert.equal(await asked, 7);
  await Promise.all([closed, stopped, gateway.close()]);
});

test("close ends a stream of fetch, also one that is being opened", BOUNDED, async (t) => {
  const gateway = createGateway<Request>(connect(t, [await MockNode.start(t)]), () => ({ user: "u", types: {} }));
  const body = '{"op":"stream","subscriptions":[]}';
  const init = { method: "POST", headers: { "content-type": "application/json" }, body };
  const open = await gateway.fetch(new Request("http://app.test/", init));
  const opening = gateway.fetch(new Request("http://app.test/", init));
  await Promise.all([gateway.close(), open.text()]);
  assert.equal((await opening).status, 503);
});

test("a URL that has worked is retried, whatever an intermediary answers", BOUNDED, async (t) => {
  const { detours, server, chat, follow } = await start(t);
  detours.push(notFound);
  await assert.rejects(follow().next(), { problem: { status: 404 } });
  detours.push(notFound);
  await assert.rejects(chat.ask("say"), { name: "BadRequestError" });

  const entries = follow();
  await entries.next();
  detours.push(
    notFound,
    (_, response) => response.writeHead(403).end(),
    (_, response) => response.end("<html>"),
  );
  server.closeAllConnections();
  assert.equal((await entries.next()).value?.position, 2);
  detours.push(notFound);
  assert.equal(await chat.ask("say"), 1);
  detours.push((_, response) => response.writeHead(413).end());
  await assert.rejects(chat.ask("say"), { name: "BadRequestError" });
});

test("an intermediary's answer does not prove that an ask was not applied", BOUNDED, async (t) => {
  const { node, gateway, detours, post, chat } = await start(t);
  node.map = reply({ durable: false });
  await chat.ask("say");
  detours.push((request, response) => gateway.listener(request, response)); // issues the ticket
  detours.push(async (request, response) => {
    await post(JSON.parse(await text(request)));
    notFound(request, response);
  });
  await assert.rejects(chat.ask("say"), { name: "UnknownOutcomeError" });
  assert.equal(node.seen.length, 2);
});

test("an attempt has a timeout", { ...BOUNDED, concurrency: true }, async (t) => {
  const hanging = t.test("an ask on a connection that hangs is repeated under its key", async (t) => {
    const { node, detours, post, chat } = await start(t);
    await chat.ask("say");
    detours.push(async (request) => post(JSON.parse(await text(request))));
    assert.equal(await chat.ask("say", {}, { timeout: 60_000 }), 1);
    const keys = node.seen.slice(1).map(({ headers }) => headers["drover-command-id"]);
    assert.deepEqual(keys, [keys[0], keys[0]]);
  });
  const slow = t.test("a slow ask that cannot be repeated runs once, and gets its reply", async (t) => {
    const { node, gateway, detours, chat } = await start(t);
    node.map = reply({ durable: false });
    await chat.ask("say");
    node.answers((held) =>
      detours.push((request, response) => {
        response.once("close", () => setTimeout(100).then(() => held.end("7")));
        gateway.listener(request, response);
      }),
    );
    assert.equal(await chat.ask("say", {}, { timeout: 60_000 }), 7);
    assert.equal(node.seen.length, 1);
  });
  await Promise.all([hanging, slow]);
});

test("a page stays with the login and the entities that it began with", BOUNDED, async (t) => {
  for (const first of ["ask", "follow"]) {
    const { node, login, url, post, page, chat, follow } = await start(t);
    await (first === "ask" ? chat.ask("say") : follow().next());
    login.org = "other";
    await assert.rejects(page.entity("chat", "a").ask("say"), CHANGED);
    login.user = "bo";
    const unused = page.entity("chat", "b");
    await assert.rejects(unused.ask("say"), CHANGED);
    await assert.rejects(unused.readLog(), CHANGED);
    await assert.rejects(unused.follow().next(), CHANGED);
    await assert.rejects(page.findPage("chat", "any"), CHANGED);
    assert.ok(node.seen.every(({ url }) => url.includes("acme")));

    assert.equal(await browser.connect(url).entity("chat", "a").ask("say"), 1);
    assert.equal((await post(ASK)).status, 200, "an older page sends no binding");
    Object.assign(login, { user: "ada", org: "acme" });
    assert.equal(await chat.ask("say"), 1);
  }
});

test("the manual's rules keep a page in its tenant, also for a name that it has not used", BOUNDED, async (t) => {
  const manual = await readFile(new URL("../../../docs/services/browsers.md", import.meta.url), "utf8");
  const rules = /createGateway\(client, (async .*?\n\})\);/s.exec(manual)?.[1];
  const user = { id: "ada", org: "acme" };
  const authorize = new Function("userOf", `return ${rules}`)(() => user);
  const { node, detours, page } = await start(t);
  detours.push(...Array(20).fill(createGateway(connect(t, [node], BOUNDED), authorize).listener));
  await page.entity("chat", "a").ask("say", {});
  user.org = "other";
  await assert.rejects(page.entity("chat", "b").ask("say", {}), CHANGED);
});

test("a page's first ask is not repeated as another user", BOUNDED, async (t) => {
  const { node, login, server, chat } = await start(t);
  node.answers(() => {
    login.user = "bo";
    server.closeAllConnections();
  }, entity);
  await assert.rejects(chat.ask("say"), { name: "UnknownOutcomeError" });
  assert.equal(node.seen.length, 1);
});

test("a page works with a gateway that binds no calls", BOUNDED, async (t) => {
  const { detours, chat } = await start(t);
  const older: RequestListener = async (request, response) => {
    const known = JSON.parse(await text(request)).op === "ask";
    const failure = { status: 400, kind: "rejected", text: "op must be ask, log, find or stream" };
    response.writeHead(known ? 200 : 400, { "Content-Type": "application/json" });
    response.end(JSON.stringify(known ? { value: 7 } : { failure }));
  };
  detours.push(older, older, older);
  assert.deepEqual([await chat.ask("say"), await chat.ask("say")], [7, 7]);
});

test("a server can connect to a relative URL, but not use it", BOUNDED, async () => {
  const chat = browser.connect("/drover").entity("chat", "a");
  const entries = chat.follow();
  await assert.rejects(chat.ask("say"), TypeError);
  await assert.rejects(entries.next(), TypeError);
});

test("the log names an origin that is not listed, without a flood", BOUNDED, async (t) => {
  const { logged, post } = await start(t);
  for (const host of [0, 0, 1]) await post(ASK, { origin: `https://${host}.test` });
  assert.deepEqual(
    logged.map((line) => /"(.*)"/.exec(line)?.[1]),
    ["https://0.test", "https://1.test"],
  );
  for (let host = 2; host < 50; host++) await post(ASK, { origin: `https://${host}.test` });
  assert.ok(logged.length < 50);
});
