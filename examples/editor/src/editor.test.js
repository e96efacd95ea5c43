// The whole example in Chromium, over three real nodes and a temporary PostgreSQL.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import WebSocket from "ws";
import { drover, freePort, startCluster, startServer, stopAll, until } from "./cluster.js";
import { claim, createTable, pool, save } from "./store.js";

function findChromium() {
  const names = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
  const dirs = process.env.PATH.split(delimiter);
  const found = process.env.CHROMIUM ?? names.flatMap((name) => dirs.map((dir) => join(dir, name))).find(existsSync);
  return found ?? assert.fail("this test needs Chromium: install it, or name it in CHROMIUM");
}

test("an earlier epoch can neither save nor load", async () => {
  await createTable();
  await claim("fenced", 1);
  assert.ok(await save("fenced", 1, Buffer.from("first")));
  await claim("fenced", 2);
  assert.equal(await save("fenced", 1, Buffer.from("late")), false);
  await assert.rejects(claim("fenced", 1));
  assert.equal(String(await claim("fenced", 2)), "first");
});

test("the server forgets a document that still has a connection", async (t) => {
  t.after(stopAll);
  await createTable();
  const machine = { name: "a", port: await freePort() };
  await startServer(machine);
  const [address, headers] = [`127.0.0.1:${machine.port}`, { "Drover-Key": "open" }];
  const socket = new WebSocket(`ws://${address}/`, { headers });
  t.after(() => socket.terminate());
  await once(socket, "open");
  socket.send(Buffer.from([4, ...Buffer.from("open"), 2, 0, 0])); // Hocuspocus's authentication
  await until("the load", async () => (await pool.query("SELECT FROM documents WHERE name = 'open'")).rowCount > 0);
  const signal = AbortSignal.timeout(20_000);
  assert.equal((await fetch(`http://${address}/forget`, { method: "POST", headers, signal })).status, 204);
});

test("two pages keep editing through a drain and a swap of the strategy", async (t) => {
  t.after(stopAll);
  const [a, b, c] = await startCluster();
  const browser = await chromium.launch({ executablePath: findChromium(), args: ["--disable-gpu", "--disable-quic"] });
  t.after(() => browser.close());
  const serverOf = async (page) => (await page.getByText("is on server").textContent()).at(-1);
  const textOf = (page) => page.getByRole("textbox").inputValue();
  const open = async (machine) => {
    const page = await browser.newPage();
    await page.goto(`http://127.0.0.1:${machine.proxy}/`);
    await page.getByRole("textbox").focus();
    await serverOf(page);
    return page;
  };
  const pages = [await open(a), await open(b)];

  let typed = 0;
  async function type() {
    for (const [i, page] of pages.entries()) await page.keyboard.type("xy"[i]);
    typed += pages.length;
  }
  async function typeDuring(command) {
    await type();
    const done = drover(a, command).then(() => true);
    while (!(await Promise.race([done, sleep(100)]))) await type();
    await type();
    await until(`all edits on both pages after ${command}`, async () => {
      const [one, other] = await Promise.all(pages.map(textOf));
      return one === other && one.length === typed;
    });
  }

  const first = await serverOf(pages[0]);
  await typeDuring(`cluster drain ${first} --wait 1m`);
  for (const page of pages) assert.notEqual(await serverOf(page), first);
  await typeDuring("strategy swap doc builtin:hash --wait 1m");

  // Without a page that could send its edits again, the third server must find them in the database.
  const [text, second] = [await textOf(pages[0]), await serverOf(pages[0])];
  for (const page of pages) await page.close();
  await drover(a, `cluster drain ${second} --wait 1m`);
  const late = await open(c);
  await until("the saved document", async () => (await textOf(late)) === text);
});
