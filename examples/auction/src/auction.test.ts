// The rules in the test kit, and the whole example in Chromium over a real node (bin/drover, or $DROVER).

import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Client, serve } from "@droverhq/drover";
import { TestKit } from "@droverhq/drover/testing";
import { chromium, type Locator } from "playwright-core";
import { createApp } from "./app.ts";
import { auction } from "./auction.ts";
import { catalog } from "./catalog.ts";
import { findChromium, startNode, TOKEN } from "./testbed.ts";

test("only a late bid moves the end, and the alarm closes the lot", async () => {
  const kit = new TestKit(auction, { now: 0 });
  const lot = kit.entity(auction, "a");
  await lot.ask("offer", { startingBid: 10, increment: 5, durationMs: 60, extensionMs: 15 });
  for (const [wait, amount, end] of [
    [0, 10, 60],
    [40, 15, 60],
    [19, 20, 74],
  ] as const) {
    await kit.advance(wait);
    await lot.ask("bid", { bidder: "Ada", amount });
    assert.deepEqual(lot.alarms, { close: end });
  }
  await assert.rejects(lot.ask("bid", { bidder: "Bo", amount: 24 }), { code: "too-low" });
  await kit.advance(15);
  assert.equal(lot.state?.sold, true);
  assert.deepEqual(lot.log.at(-1), { position: 3, value: { bidder: "Ada", amount: 20, extended: true } });
  await assert.rejects(lot.ask("bid", { bidder: "Bo", amount: 99 }), { code: "closed" });
});

async function bid(card: Locator, amount?: number) {
  if (amount !== undefined) await card.getByRole("spinbutton").fill(String(amount));
  await card.getByRole("button", { name: "Place bid" }).click();
}

const shows = (card: Locator, text: string) => card.getByText(text, { exact: true }).first().waitFor();

test("two browsers see each other's bids, a refusal, an extension and the sale", async (t) => {
  const service = await serve(auction, { host: "127.0.0.1", port: 0, quiet: true, secrets: [], signals: false });
  t.after(() => service.close(0));
  const starting = startNode(t, service.url);
  starting.catch(() => {}); // awaited below, once the browser is sure to be closed
  const browser = await chromium.launch({ executablePath: findChromium(), args: ["--disable-gpu", "--disable-quic"] });
  t.after(() => browser.close());
  const client = new Client({ addresses: (await starting).http, token: TOKEN });
  t.after(() => client.close());

  // No step races a clock: on the first lot every bid is late, and the second closes right after its first bid.
  const clocks = [{ durationMs: 300_000, extensionMs: 301_000 }, { durationMs: 1 }];
  for (const [i, { id, terms }] of catalog.entries()) {
    await client.entity<typeof auction>("auction", id).ask("offer", { ...terms, ...clocks[i] });
  }
  const app = createApp(client, catalog).listen(0, "127.0.0.1");
  t.after(() => app.close());
  await once(app, "listening");

  const errors: Error[] = [];
  async function visit(name: string) {
    const page = await browser.newPage({ viewport: { width: 1280, height: 860 } });
    page.on("pageerror", (error) => errors.push(error));
    await page.goto(`http://127.0.0.1:${(app.address() as AddressInfo).port}`);
    await page.getByLabel("Bidding as").fill(name);
    const [print, gouache] = [page.getByRole("article").nth(0), page.getByRole("article").nth(1)];
    await Promise.all([shows(print, "€120"), shows(gouache, "€340")]);
    return { page, print, gouache };
  }
  const [ada, bo] = await Promise.all([visit("Ada"), visit("<b>Bo</b>")]);

  await bid(ada.print);
  await shows(bo.print, "Ada is the highest bidder");
  await bid(bo.print, 200);
  await shows(ada.print, "You have been outbid");
  await shows(ada.print, "<b>Bo</b>");
  await shows(ada.print, "time extended");
  await bid(ada.print, 150);
  await shows(ada.print, "<b>Bo</b> has bid €200. Bid at least €210.");
  await bo.page.reload();
  await bo.print.getByRole("listitem").nth(1).waitFor();
  assert.deepEqual(await bo.print.locator("li span").allTextContents(), ["€200", "€120"]);

  // A proxy answers 502 while the web server restarts.
  await bo.page.route("**/drover", (route) => route.fulfill({ status: 502 }), { times: 1 });
  const streamed = bo.page.waitForResponse((response) => response.url().endsWith("/drover") && response.ok());
  await bo.page.reload();
  assert.equal((await streamed).headers()["x-accel-buffering"], "no");

  await bid(ada.gouache);
  await shows(ada.gouache, "You have won this lot");
  await shows(bo.gouache, "Sold to Ada");
  await ada.page.screenshot({ path: "build/auction.png" });
  await bo.gouache.getByRole("button", { name: "Offer it again" }).click();
  await shows(ada.gouache, "The first bid starts the clock");
  assert.equal(await ada.gouache.getByRole("listitem").count(), 0);
  assert.deepEqual(errors, []);
});
