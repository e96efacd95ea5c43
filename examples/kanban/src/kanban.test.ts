// A query in the test kit, and the whole example over a real node (bin/drover, or $DROVER) and a temporary PostgreSQL.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, type FindPage, serve, stringifyJSON } from "@droverhq/drover";
import { connect } from "@droverhq/drover/browser";
import { TestKit } from "@droverhq/drover/testing";
import { board } from "./board.ts";
import { queriesOf } from "./queries.ts";
import { createTables, db } from "./sql.ts";
import { createApp } from "./web.ts";

const DROVER = process.env.DROVER ?? "../../bin/drover";
const DAY = 24 * 3_600_000;

test("a finished card is no longer open", async () => {
  const kit = new TestKit(board);
  const open = () => kit.find(board, { on: "cards", by: ["assignee", "done"] }, { equal: ["ada", false] });
  await kit.entity(board, "acme:web").ask("add", { id: "c1", title: "Login", assignee: "ada" });
  assert.deepEqual(open(), [{ id: "acme:web", key: "c1", fields: {} }]);
  await kit.entity(board, "acme:web").ask("finish", "c1");
  assert.deepEqual(open(), []);
});

test("the manual's SQL accepts U+0000 and half an emoji", async () => {
  const page = await readFile("../../docs/services/feeds.md", "utf8");
  const untyped = /```ts\n(.*?)```/s.exec(page)?.[1]?.replace(/\((\w+): [\w[\]]+\)/g, "($1)");
  const toSql = new Function("db", "stringifyJSON", `${untyped}; return toSql`)(db, stringifyJSON);
  await db.query("CREATE TABLE orders (id text PRIMARY KEY, stamp text, state jsonb)");
  await toSql([
    { id: "\0", stamp: "1", state: "\0 \ud83d \\u0000 😀" },
    { id: "%00", stamp: "2", state: "other" },
  ]);
  const { rows } = await db.query("SELECT id, state FROM orders ORDER BY stamp");
  assert.deepEqual(rows, [
    { id: "%00", state: "\ufffd \ufffd \\u0000 😀" },
    { id: "%2500", state: "other" },
  ]);
});

/** Starts the service and a node, and returns the node's address. */
async function start(t: TestContext): Promise<string> {
  const service = await serve(board, { host: "127.0.0.1", port: 0, quiet: true, secrets: [], signals: false });
  const data = await mkdtemp(`${tmpdir()}/kanban-`);
  const listeners = ["gossip.bind", "transport.bind", "http.address"].map((key) => `${key}=127.0.0.1:0`);
  const settings = [...listeners, `data_dir=${data}`, `type.board.url=${service.url}`, "log.format=json"];
  const node = spawn(DROVER, ["run", ...settings.map((setting) => `--set=${setting}`)]);
  t.after(async () => {
    if (node.kill("SIGKILL")) await once(node, "exit");
    await Promise.all([service.close(), db.end(), rm(data, { recursive: true })]);
  });
  let last = "";
  for await (last of createInterface(node.stderr)) if (last.includes('"node started"')) return JSON.parse(last).http;
  assert.fail(`the node has ended: ${last}`);
}

/** Waits until PostgreSQL has exactly these open cards. */
async function tableHas(want: string): Promise<void> {
  const sql = "SELECT string_agg(id, ' ' ORDER BY id) AS ids FROM cards WHERE card->'done' = 'false'";
  const ids = async () => (await db.query(sql)).rows[0].ids;
  for (let i = 0; i < 600 && (await ids()) !== want; i++) await setTimeout(50);
  assert.equal(await ids(), want);
}

const keys = async (page: Promise<FindPage>) => (await page).results.map(({ key }) => key).join(" ");

test("the queries and the table follow commands, a revert and a purge", async (t) => {
  await createTables();
  const address = await start(t);
  const drover = async (line: string) =>
    (await promisify(execFile)(DROVER, [...line.split(" "), "--address", address])).stdout;
  const client = new Client({ addresses: address });
  t.after(() => client.close());
  const at = (id: string) => client.entity<typeof board>("board", id);
  const app = createApp(client).listen(0, "127.0.0.1");
  t.after(() => app.close());
  await once(app, "listening");
  const login = { user: "ada", headers: () => ({ "X-Forwarded-Email": "ada@acme" }) };
  const page = connect(`http://127.0.0.1:${(app.address() as AddressInfo).port}`, login);
  const [acme, now, odd] = [queriesOf(page), Date.now(), "'); DROP TABLE cards; --"];
  await at("acme:web").ask("add", { id: "c1", title: "Login", assignee: "ada", due: now + 3 * DAY, labels: ["bug"] });
  await at("acme:app").ask("add", { id: "c2", title: odd, assignee: "ada", due: now + DAY, labels: ["bug", odd] });
  await at("acme:app").ask("add", { id: "c3", title: "Later", assignee: "bob", due: now + 9 * DAY });
  await at("other:web").ask("add", { id: "c4", title: "Theirs", assignee: "ada", labels: ["bug"] });
  assert.equal(await keys(acme.openCardsOf("ada")), "c2 c1");
  assert.equal(await keys(acme.dueThisWeek()), "c2 c1");
  assert.equal(await keys(acme.withLabel(odd)), "c2");
  assert.equal(await drover("entity find board assignee acme bob false"), 'acme:app\tc3\t{"title":"Later"}\n');
  await tableHas("c1 c2 c3 c4");

  await page.entity<typeof board>("board", "web").ask("finish", "c1");
  const good = new Date().toISOString();
  await drover("entity delete board acme:app --accept-data-loss");
  assert.equal(await keys(acme.openCardsOf("ada")), "");
  await tableHas("c4");

  await drover(`entity revert board acme:app --to ${good}`);
  await drover("entity delete board other:web --purge --accept-data-loss");
  assert.equal(await keys(acme.withLabel("bug")), "c2 c1");
  assert.match(await drover("index status board"), /assignee +\d+\/16/);
  await tableHas("c2 c3");

  await db.query("TRUNCATE card_changes");
  await drover("feed resync board sql");
  await tableHas("c2 c3");

  // PostgreSQL stores neither U+0000 nor half an emoji.
  await at("odd:\0").ask("add", { id: "c5", title: "\0 \ud83d \\u0000 \\\0 😀" });
  await at("odd:%00").ask("add", { id: "c5", title: "Another board" });
  await tableHas("c2 c3 c5 c5");
  const { rows } = await db.query("SELECT card->>'title' AS title FROM cards WHERE board = 'odd:%00'");
  assert.deepEqual(rows, [{ title: "\ufffd \ufffd \\u0000 \\\ufffd 😀" }]);
  await drover("entity delete board --prefix odd: --purge --accept-data-loss");
  await tableHas("c2 c3");
});
