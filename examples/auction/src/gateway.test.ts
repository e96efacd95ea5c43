// The library's gateway and browser entry in Chromium, over three real nodes. No step races a clock.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Client, createGateway, defineService, serve } from "@droverhq/drover";
import type { Connection } from "@droverhq/drover/browser";
import { buildSync } from "esbuild";
import { chromium, type Page } from "playwright-core";
import { findChromium, startNode, TOKEN } from "./testbed.ts";

// The globals of the page.
declare const drover: Connection;
declare const seen: { entries: string[]; count: number; ended: number[] };

const PAGE = `
  import { connect } from "@droverhq/drover/browser";
  window.drover = connect("/drover");
  window.seen = { entries: [], count: -1, ended: [] };
  const notes = drover.entity("auction", "notes");
  const run = (loop) => location.search || loop().catch((error) => seen.ended.push(error.problem.status));
  run(async () => { for await (const { value } of notes.follow()) seen.entries.push(value); });
  run(async () => { for await (const count of notes.watch("count")) seen.count = count; });`;
const PATIENT = { timeout: 120_000, polling: 100 };

test("two users in ten tabs miss no entry and double no ask, and see only their own", {
  timeout: 300_000,
}, async (t) => {
  let onTurn: (() => void) | undefined;
  const notes = defineService({
    name: "auction",
    state: () => ({ count: 0 }),
    commands: {
      say(turn, { text, caller }: { text: string; caller: string }) {
        onTurn?.();
        onTurn = undefined;
        turn.state.count = turn.append(`${caller} ${text}`);
        return caller;
      },
    },
    reads: { count: ({ state }) => state.count },
  });
  const service = await serve(notes, { host: "127.0.0.1", port: 0, quiet: true, secrets: [], signals: false });
  t.after(() => service.close(0));
  const settings = [
    "raft.bootstrap_expect=3",
    ...["shards=1", "standby=2", "min_replicas=2"].map((key) => `type.auction.${key}`),
  ];
  const nodes = [await startNode(t, service.url, "name=a", ...settings)];
  for (const name of ["b", "c"])
    nodes.push(await startNode(t, service.url, `name=${name}`, `gossip.join=["${nodes[0]?.gossip}"]`, ...settings));

  const script = buildSync({ stdin: { contents: PAGE, resolveDir: "." }, bundle: true, write: false }).outputFiles[0]
    ?.text;
  const sessions = new Set(["ada", "bo"]);
  function startGateway(port: number): Server {
    const client = new Client({ addresses: nodes.map(({ http }) => http), token: TOKEN, timeout: PATIENT.timeout });
    const gateway = createGateway(client, ({ headers }) => {
      const user = headers.cookie?.slice("user=".length) ?? "";
      const auction = {
        id: (name: string) => `${user}:${name}`,
        ask: ["say"],
        watch: ["count"],
        log: true,
        caller: user,
      };
      return sessions.has(user) && { user, types: { auction } };
    });
    return createServer((request, response) => {
      if (request.url === "/drover") gateway.listener(request, response);
      else response.setHeader("Content-Type", "text/html").end(`<script>${script}</script>`);
    })
      .on("close", () => setTimeout(() => client.close(), 100))
      .listen(port, "127.0.0.1");
  }
  let server = startGateway(0);
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;

  const browser = await chromium.launch({ executablePath: findChromium(), args: ["--disable-gpu", "--disable-quic"] });
  t.after(() => browser.close());
  const tabs: { user: string; page: Page }[] = [];
  // Ada has more tabs than her browser has connections.
  for (const [user, count] of Object.entries({ ada: 8, bo: 2 })) {
    const context = await browser.newContext();
    await context.addCookies([{ name: "user", value: user, url }]);
    for (let i = 0; i < count; i++) {
      const page = await context.newPage();
      await page.goto(url, PATIENT);
      tabs.push({ user, page });
    }
  }

  const said: string[] = [];
  /** Each tab asks three times. Then each must have seen exactly the entries of its user. */
  async function round(name: string): Promise<void> {
    const asking = tabs.map(async ({ user, page }, tab) => {
      for (const text of [0, 1, 2].map((i) => `${name} ${tab} ${i}`)) {
        said.push(`${user} ${text}`);
        const say = (text: string) =>
          drover.entity<typeof notes>("auction", "notes").ask("say", { text }, { timeout: 120_000 });
        assert.equal(await page.evaluate(say, text), user);
      }
    });
    await Promise.all(asking);
    for (const { user, page } of tabs) {
      const want = said.filter((entry) => entry.startsWith(user));
      await page.waitForFunction(
        (n) => seen.ended.length > 0 || (seen.entries.length >= n && seen.count >= n),
        want.length,
        PATIENT,
      );
      const [got, log] = await page.evaluate(
        async () => [seen, await drover.entity("auction", "notes").readLog({ limit: 1000 })] as const,
      );
      assert.deepEqual(got, { entries: log.entries.map(({ value }) => value), count: want.length, ended: [] }, name);
      assert.deepEqual(got.entries.sort(), want.sort(), name);
    }
  }
  await round("start");

  // Both faults strike during a turn, so that its reply is lost.
  onTurn = () =>
    server
      .close(() => {
        server = startGateway(port);
      })
      .closeAllConnections();
  await round("restart");

  const headers = { Authorization: `Bearer ${TOKEN}` };
  const map = await fetch(`http://${nodes[0]?.http}/cluster/map/auction`, { headers });
  const [owner] = (await map.json()).nodes;
  onTurn = nodes["abc".indexOf(owner.name)]?.kill ?? assert.fail("the shard has no owner");
  await round("failover");

  await tabs.shift()?.page.close(); // it has run Ada's stream
  await round("election");

  // The next tab runs it now. While it hangs, another takes over, and afterwards it catches up.
  const hung = tabs.shift() ?? assert.fail();
  const devtools = await hung.page.context().newCDPSession(hung.page);
  await devtools.send("Debugger.enable");
  await devtools.send("Debugger.pause");
  await round("takeover");
  await devtools.detach();
  tabs.unshift(hung);

  for (const { user, page } of tabs) {
    const peek = (name: string) =>
      drover
        .entity("auction", name)
        .readLog()
        .catch((error) => error.name);
    assert.equal(await page.evaluate(peek, `../${user === "bo" ? "ada" : "bo"}:notes`), "BadRequestError");
  }

  // Another tab logs in as Bo. Neither a tab that watches nor one that has made no call may then ask as Bo.
  const shared = await browser.newContext();
  await shared.addCookies([{ name: "user", value: "ada", url }]);
  const [watching, idle] = [await shared.newPage(), await shared.newPage()];
  await watching.goto(url, PATIENT);
  await watching.waitForFunction(() => seen.count > 0, null, PATIENT);
  await Promise.all([
    idle.waitForEvent("requestfinished", {
      predicate: (request) => request.method() === "POST",
      timeout: PATIENT.timeout,
    }),
    idle.goto(`${url}/?idle`, PATIENT),
  ]);
  await shared.addCookies([{ name: "user", value: "bo", url }]);
  for (const page of [watching, idle]) {
    const say = () =>
      drover
        .entity("auction", "notes")
        .ask("say", { text: "stale" })
        .catch((error) => error.problem.status);
    assert.equal(await page.evaluate(say), 401);
  }
  await shared.close();

  sessions.delete("bo");
  for (const { page } of tabs.splice(-2))
    await page.waitForFunction(() => seen.ended.join() === "401,401", null, PATIENT);
  await round("logout");
});
