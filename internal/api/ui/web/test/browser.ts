// Chromium, and what every picture of the page has to pass.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import axe from "axe-core";
import { chromium, type Page } from "playwright-core";

function findChromium(): string {
  const names = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
  const dirs = process.env.PATH?.split(delimiter) ?? [];
  const found = process.env.CHROMIUM ?? names.flatMap((name) => dirs.map((dir) => join(dir, name))).find(existsSync);
  return found ?? assert.fail("these tests need Chromium: install it, or name it in CHROMIUM");
}

export const DESK = { width: 1360, height: 860 };

export class Visitor {
  private readonly faults: string[] = [];

  private constructor(readonly page: Page) {
    page.setDefaultTimeout(45_000);
    page.on("pageerror", (error) => this.faults.push(String(error.stack)));
    page.on("console", (message) => {
      if (/Content.Security.Policy|Trusted/.test(message.text())) this.faults.push(message.text());
    });
  }

  static async come(): Promise<Visitor> {
    const browser = await chromium.launch({
      executablePath: findChromium(),
      args: ["--disable-gpu", "--disable-quic"],
    });
    return new Visitor(await browser.newPage({ viewport: DESK }));
  }

  async leave() {
    await this.page.context().browser()?.close();
    assert.deepEqual(this.faults, []);
  }

  part(label: string) {
    return this.page.locator(`[aria-label="${label}"]`);
  }

  button(name: string) {
    return this.page.getByRole("button", { name, exact: true });
  }

  link(name: string) {
    return this.page.getByRole("link", { name, exact: true });
  }

  /** reloadsBy presses a button that reloads the page. Until then, the old page may already show the next form. */
  async reloadsBy(name: string) {
    await Promise.all([this.page.waitForEvent("load"), this.button(name).click()]);
  }

  /** A busy machine may lose a tell, and then the overview rightly stops calling the cluster healthy. */
  async ignoresDeadLetters() {
    const json = { total: 0, recent: 0, letters: [], silent: [] };
    await this.page.route("**/dead-letters/all", (route) => route.fulfill({ json }));
  }

  /** amends changes the node's replies for one view. */
  amends<T>(view: string, change: (json: T) => unknown) {
    return this.page.route(`**/${view}`, async (route) => {
      const json = await (await route.fetch()).json();
      change(json);
      await route.fulfill({ json });
    });
  }

  /** breaks makes the requests for one view fail. */
  breaks(view: string) {
    return this.page.route(`**/${view}`, (route) => route.fulfill({ status: 503, json: { detail: "it is broken" } }));
  }

  /** opens goes to a page of the navigation bar. */
  async opens(title: string) {
    await this.part("Pages").getByText(title).click();
    await this.isOn(title);
  }

  async isOn(title: string) {
    await this.page.getByRole("heading", { level: 1, name: title, exact: true }).waitFor();
    assert.ok((await this.page.title()).startsWith(`${title} · `));
  }

  /** photographsNarrow shows that the page fits on a phone. */
  async photographsNarrow(name: string) {
    await this.page.setViewportSize({ ...DESK, width: 360 });
    await this.photographs(`${name}-phone`, true);
    await this.fits();
    await this.page.setViewportSize(DESK);
  }

  private async fits() {
    assert.ok(
      await this.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
      "the page is too wide",
    );
  }

  /** seesNoBidi checks that no text, attribute, field or title has a character that reorders text. */
  async seesNoBidi() {
    const found = await this.page.evaluate(() => {
      const isShown = ({ nodeName }: Node) => !/^(data-|value$)/.test(nodeName);
      const texts = [...document.querySelectorAll("*")].flatMap((e) => [
        ...[...e.attributes, ...e.childNodes].filter(isShown).map((node) => node.nodeValue),
        e.matches("textarea, input:not([type=hidden])") && "value" in e && e.value,
      ]);
      return texts.filter((text) => /\p{Bidi_Control}/u.test(String(text)));
    });
    assert.deepEqual(found, []);
  }

  /** reads waits until a part of the page says something. */
  async reads(label: string, text: string | RegExp) {
    try {
      await this.part(label).filter({ hasText: text }).first().waitFor();
    } catch {
      assert.fail(`${label} does not say ${text}:\n${await this.page.innerText("body")}\n${this.faults}`);
    }
  }

  /** acts presses a button, reads what that will do, and agrees. */
  async acts(title: string, effect: RegExp) {
    await this.button(title).click();
    const question = this.page.getByRole("dialog", { name: title });
    assert.match(await question.innerText(), effect);
    await question.locator(".primary").click();
    await question.waitFor({ state: "hidden" });
  }

  async photographs(name: string, fullPage = false) {
    await this.page.screenshot({ path: `.built/pictures/${name}.png`, fullPage });
  }

  /** looks takes a picture once all shards have landed, and checks that everybody can use what it shows. */
  async looks(name: string, fullPage = false) {
    const { page } = this;
    await page.locator(".sky").waitFor({ state: "hidden" });
    await page.evaluate(() => scrollTo(0, 0));
    await this.photographs(name, fullPage);

    if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
    const found = await page.evaluate<axe.Result[]>(
      "axe.run({ preload: false, resultTypes: ['violations'] }).then((all) => all.violations)",
    );
    assert.deepEqual(
      found.flatMap((v) => v.nodes.map((node) => `${v.id}: ${node.html} ${node.failureSummary}`)),
      [],
    );
    await this.fits();
    await this.seesNoBidi();
    assert.equal(await page.locator("img, i").count(), 0, "a text has become markup");
    assert.deepEqual(this.faults, []);
  }
}
