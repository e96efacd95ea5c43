// Entities and their work, when the operator, a proxy or the service does something unexpected.

import assert from "node:assert/strict";
import { after, afterEach, beforeEach, test } from "node:test";
import { Visitor } from "./browser";
import { call, Fleet } from "./fleet";
import { startOrders } from "./orders";

const orders = await startOrders();
const type = ["entity=http", `url=${orders.url}/1`, "shards=2", "place=eager", "name=order"];
const fleet = new Fleet(type.map((setting) => `type.counter.${setting}`));
const [visitor, a] = await Promise.all([Visitor.come(), fleet.start("a")]);
const { page } = visitor;
const question = page.locator("dialog:modal");
after(() => Promise.all([fleet.end(), visitor.leave()]).finally(orders.close));

beforeEach(async () => {
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Service order", "up on 1 of 1");
});
afterEach(() => page.unrouteAll({ behavior: "ignoreErrors" }));

const ask = (id: string, message: object) => call(a, "POST", `/entities/order/${id}`, JSON.stringify(message));

async function workOf(id: string): Promise<{ number: number; kind: string }[]> {
  return (await call(a, "GET", `/cluster/entities/order/${id}`)).work;
}

async function skipAll(id: string) {
  for (const { number } of await workOf(id))
    await call(a, "POST", `/cluster/entities/order/${id}/skip?work=${number}`);
}

async function open(id: string) {
  await page.getByLabel("ID or prefix").fill(id);
  await visitor.button("Open this ID").click();
}

test("an alarm in another year shows the year", async () => {
  await ask("yearly", { renew: Date.UTC(2200, 5, 15) });
  await open("yearly");
  await visitor.reads("Alarms", /due at 1\d Jun 2200 /);
});

test("the second half of a double click does not confirm the dialog that the first has opened", async () => {
  await ask("twice", { place: null });
  await open("twice");
  await visitor.part("Alarms").getByText("Skip").click();
  await question.locator(".primary").hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  assert.ok(await visitor.button("Cancel").isVisible(), "the skip was sent");

  let skips = 0;
  await page.route("**/skip?*", (route) => {
    skips++;
    return route.continue();
  });
  await question.locator(".primary").dblclick();
  await visitor.reads("Details", "Alarms none");
  assert.equal(skips, 1);
});

test("a proxy's error leaves the outcome of an action open", async () => {
  await ask("slow", { place: null });
  await open("slow");
  await page.route("**/skip?*", async (route) => {
    await route.fetch();
    await route.fulfill({ status: 504, contentType: "text/html", body: "<h1>Gateway Time-out</h1>" });
  });
  await visitor.part("Alarms").getByText("Skip").click();
  await question.locator(".primary").click();
  assert.match(await question.getByRole("alert").innerText(), /status 504. The action may have taken effect/);
});

test("the skip of an effect that has succeeded meanwhile does not discard its answer", async (t) => {
  t.after(() => {
    orders.charges = false;
    return skipAll("paid");
  });
  await ask("paid", { pay: null });
  await open("paid");
  await visitor.reads("Open work", /effect \d+ charge/);
  await visitor.part("Open work").getByText("Skip").click();
  orders.charges = true;
  await visitor.reads("Open work", /answer \d+ charged/);

  await question.locator(".primary").click();
  await question.getByText("Request sent").waitFor({ state: "hidden" });
  assert.equal((await workOf("paid"))[0]?.kind, "answer");
  assert.match(await question.getByRole("alert").innerText(), /has been answered meanwhile/);
});

test("a page of stuck work that has become empty gives way to the previous one", async () => {
  const ids = Array.from({ length: 11 }, (_, n) => `d-${n + 10}`);
  await Promise.all(ids.map((id) => ask(id, { place: "declined" })));
  await visitor.reads("Stuck work", "11 stuck items");
  await visitor.button("Next page").click();
  await visitor.reads("Stuck items", "d-20");
  await skipAll("d-20");
  await visitor.reads("Stuck items", "d-10");

  await ask("d-21", { place: "declined" });
  await visitor.button("Next page").click();
  await visitor.reads("Stuck items", "d-21");
});

test("the page still responds after it has shown all of a large state", async () => {
  await ask("large", { fill: 450_000 });
  await open("large");
  await visitor.part("State").getByText("Show all").click();
  const text = await visitor.part("State").textContent();
  assert.ok(text === `[\n${"  0,\n".repeat(450_000)}  "end"\n]`, "the state is incomplete");
  await visitor.button("Close").click();
});
