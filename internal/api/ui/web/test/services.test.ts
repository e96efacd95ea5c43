// An operator looks after a service with only the dashboard. Each step goes on from the one before.

import assert from "node:assert/strict";
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Visitor } from "./browser";
import { Fleet } from "./fleet";
import { MARKUP, SERIAL, startOrders } from "./orders";
import { step } from "./steps";

const [READ, ADMIN] = ["read-0123456789abcdef", "admin-0123456789abcdef"] as const;
const ID = `a/../${MARKUP}?#%`;
const SERVICE = "Service order";

const orders = await startOrders();
const type = ["entity=http", `url=${orders.url}/1`, "shards=6", "place=eager", "standby=1", "name=order"];
const fleet = new Fleet([
  "type.counter.service.timeout=30s", // this process is the service, and the machine may be busy
  ...type.map((setting) => `type.counter.${setting}`),
  `http.tokens.read=${READ}`,
  `http.tokens.admin=${ADMIN}`,
  "migration.pause_cpu=100",
  "migration.pause_latency=0s",
]);
const [visitor, a] = await Promise.all([Visitor.come(), fleet.start("a")]);
await fleet.start("b", 'roles=["compute"]');
const { page } = visitor;
after(() => Promise.all([fleet.end(), visitor.leave()]).finally(orders.close));

function send(method: string, path: string, json?: object) {
  return fetch(a.url + path, { method, body: JSON.stringify(json), headers: { Authorization: `Bearer ${ADMIN}` } });
}

async function call(method: string, path: string, json?: object) {
  const response = await send(method, path, json);
  assert.ok(response.ok, `${method} ${path}: ${await response.text()}`);
}

const ask = (id: string, message: object) => call("POST", `/entities/order/${encodeURIComponent(id)}`, message);
const many = (times: number, run: (n: number) => Promise<unknown>) =>
  Promise.all(Array.from({ length: times }, (_, n) => run(n)));
const place = (entities: number) => many(entities, (n) => send("POST", `/entities/order/u-${n}`, { place: null }));
const deploy = (release: number, query = "") =>
  call("PUT", `/cluster/services/order${query}`, { url: `${orders.url}/${release}` });

async function signIn(token: string) {
  await page.getByLabel("Token").fill(token);
  await visitor.reloadsBy("Sign in");
}

const looks = (name: string) => visitor.looks(name, true);

step("an entity is found, and its state, alarms and log stay text", async () => {
  await page.goto(`${a.url}/ui#/services`);
  await signIn(ADMIN);
  await visitor.reads(SERVICE, /order runs release 1.1<i>.*up on 2 of 2/);
  await ask(ID, { place: null });
  await ask("declined", { place: "declined" });

  await visitor.opens("Entities");
  await visitor.reads("Entity IDs", "declined");
  await page.getByLabel("ID or prefix").fill("..");
  await visitor.button("Open this ID").click();
  await visitor.isOn("Entity .. of order");
  await page.getByText("A browser cannot request this ID").waitFor();
  await page.goBack();
  await page.getByLabel("ID or prefix").fill("a/");
  await visitor.button("Search").click();
  await visitor.part("Entity IDs").getByText("declined").waitFor({ state: "hidden" });
  await visitor.part("Entity IDs").getByText(ID).click();

  await visitor.reads(
    "State",
    `"note": "${MARKUP}", "serial": ${SERIAL}, "items": [ { "value": "tea" } ], "tags": {}`,
  );
  await visitor.reads("Alarms", /remindwaiting.*due at/);
  await visitor.reads("Log entries", `25{"line":24,"note":"${MARKUP}"}`);
  await visitor.button("Older").click();
  await visitor.reads("Log entries", /^5\{"line":4/);
  assert.ok(await visitor.button("Older").isDisabled());
});

step("a shadow's differences are shown before it is promoted", async () => {
  await deploy(2, "?shadow=1");
  await ask(ID, { total: null });
  await visitor.opens("Services");
  await visitor.reads(SERVICE, /Its shadow is release 1.2<i>.*differed on 1 of \d+ turn/);
  await visitor.reads("Differences of order", `${ID}total nullreply.total5"${MARKUP}"`);
  await looks("service-shadow");
  await visitor.acts("Promote the shadow of the service order", /1.2<i>.* instead of release 1.1<i>.*differed on 1/s);

  // The effect was stuck before, so it says nothing about the new release.
  await visitor.reads(SERVICE, "runs release 1.2<i>");
  await visitor.opens("Overview");
  await visitor.reads("Summary", /^(?!.*began to fail).*Work of order is stuck/);
});

step("the failing release is found and rolled back, and its stuck work is retried", async () => {
  // Most turns succeed, so the cluster does not roll back by itself.
  const succeed = (turns: number) => many(turns, (n) => ask(`u-${n % 6}`, { total: null }));
  await succeed(300);
  await Promise.all([ID, ...Array.from({ length: 10 }, (_, i) => `o-${i}`)].map((id) => ask(id, { schedule: null })));

  const failing = visitor.part("Summary").getByText("Release 1.2<i> of order is failing.");
  for (let i = 0; !(await failing.isVisible()); i++) {
    assert.ok(i < 200, "the summary does not report the failing release");
    await place(6);
    await succeed(30);
    await setTimeout(200);
  }
  await visitor.reads("Summary", /You can roll back to release 1.1<i>.*Work of order is stuck/);
  await visitor.reads("Summary", "Some began to fail soon after order changed to release 1.2<i>");
  await visitor.photographs("overview-failing");
  await visitor.link("Show stuck work").click();
  await page.locator('[aria-label="Stuck work"]:focus').waitFor();
  await visitor.reads("Stuck work", "order has 23 stuck items in 12 entities");
  await visitor.reads("Stuck items", `TypeError in ship: ${MARKUP}`);
  await looks("stuck-work");
  await visitor.button("Next page").click();
  await visitor.reads("Stuck items", "o-9");
  await visitor.button("Previous page").click();

  // Work that fails again stays stuck, so smaller pages show that "Retry all" reaches every page.
  const retried: number[] = [];
  await page.route("**/cluster/stuck/retry*", async (route) => {
    const response = await route.fetch({ url: `${route.request().url()}&limit=5` });
    retried.push((await response.json()).entities);
    await route.fulfill({ response });
  });
  await visitor.acts("Retry all stuck work of order", /23 items of 12 entities/);
  assert.deepEqual(retried, [5, 5, 2]);
  await page.unrouteAll();

  await page.emulateMedia({ colorScheme: "dark" });
  await page.goBack();
  await visitor.link("Show the service order").last().click();
  await visitor.isOn(SERVICE);
  await visitor.reads("Errors and latency of order", /All hosts.*Last minute.*%\).*≤ [\d.]+ [µm]s.*Since startup/);
  await visitor.reads("Hosts of order", /aup.*%\).*bup.*%\)/);
  await visitor.photographs("service-failing");
  await visitor.photographsNarrow("service");
  await visitor.acts("Roll back the service order", /1.1<i>.* instead of release 1.2<i>/);
  await visitor.reads(SERVICE, /runs release 1.1<i>.*up on 2 of 2/);

  await visitor.opens("Entities");
  await visitor.acts("Retry all stuck work of order", /always safe/);
  await visitor.reads("Stuck work", "order has 1 stuck item in 1 entity");
});

step("work that cannot succeed is retried, and then skipped", async () => {
  await visitor.part("Stuck items").getByText("declined").click();
  await visitor.reads("Open work", /effect \d+ charge.*no database <img/);
  await looks("service-entity");
  await page.goBack();
  await page.emulateMedia({ colorScheme: "light" });

  const [, number] = /effect (\d+)/.exec(await visitor.part("Stuck items").innerText()) ?? [];
  await visitor.acts(`Retry effect ${number} of order declined`, /next attempt at charge/);
  await visitor.acts(`Skip effect ${number} of order declined`, /may have succeeded/);
  await visitor.reads("Stuck work", "No work is stuck");
});

step("the skip of a Send without a receiver can be forced", async () => {
  await ask("sender", { notify: null });
  await page.getByLabel("ID or prefix").fill("sender");
  await visitor.button("Open this ID").click();
  const work = visitor.part("Open work");
  await work.getByText("Skip", { exact: true }).click();
  await visitor.button("Skip").click();
  await page.getByText("The skip is recorded, and waits for nowhere/x").waitFor();
  await page.keyboard.press("Escape");
  await work.getByText("Force the skip").click();
  await page.getByLabel("may have applied the Send").check();
  await visitor.button("Force the skip").click();
  await visitor.reads("Pending work", "Open work none");
  await visitor.opens("Overview");
  await visitor.reads("Summary", "The cluster is healthy");
});

step("a change of the state version needs consent, and a stale dialog does nothing", async () => {
  const title = "Promote the shadow of the service order";
  await deploy(2, "?shadow=1");
  await visitor.opens("Services");
  await visitor.button(title).click();
  await deploy(3, "?shadow=1");
  await visitor.button("Promote").click();
  await page.getByText("was changed meanwhile").waitFor();
  await visitor.button("Close").click();

  await visitor.reads(SERVICE, /runs release 1.1<i>.*Its shadow is release 1.3<i>/);
  const write = async () => {
    await visitor.reads("Hosts of order", /1.3<i>.*1.3<i>/);
    await ask("newer", { total: null });
  };
  for (const [action, risk, then] of [
    [title, "rises from 1 to 2", write],
    [
      "Roll back the service order",
      "falls from 2 to 1",
      () => call("DELETE", "/cluster/entities/order/newer?accept_data_loss=1"),
    ],
  ] as const) {
    await visitor.button(action).click();
    const question = page.getByRole("dialog", { name: action });
    assert.ok(await question.locator(".primary").isDisabled());
    await question.getByLabel(risk).check();
    await visitor.photographs("service-consent");
    await question.locator(".primary").click();
    await question.waitFor({ state: "hidden" });
    await then();
  }
  await visitor.opens("Placement");
  await visitor.reads("Timeline", /now runs .*\/1 .*rolled back.*now runs .*\/3 .*promoted/);
});

step("the timeline has standby moves, and an outage that all nodes share", async () => {
  await visitor.reads("Node b", "3 standbys");
  await call("POST", "/cluster/pause"); // a shard that moves to c would replace its standby on b by itself
  await fleet.start("c", 'roles=["compute"]');
  await visitor.reads("Node c", "shard");
  await setTimeout(2000); // until c has settled, a drain would drop b's standbys instead of moving them
  await call("POST", "/cluster/drain?node=b");
  await visitor.reads("Timeline", /Moved \d+ standbys? of order/);
  await call("POST", "/cluster/resume");

  await visitor.opens("Overview");
  orders.down = true;
  await place(12);
  await visitor.reads("Summary", /The service order is down on.*no database <img/);
  await visitor.reads("Timeline", /The service order is down on/);
  await visitor.opens("Services");
  await visitor.reads("Hosts of order", /down .*no database <img/);
  await looks("service-down");
  await visitor.opens("Overview");
  orders.down = false;
  await visitor.reads("Timeline", /The service order is up again on/);
});

step("a shard shows the strategy's latest plan, and a deferred move", async () => {
  await page.goto(`${a.url}/ui#/shards/order/0`);
  await visitor.reads("Why it is there", /latest plan, which may have moved nothing: \w/);

  // A real strategy would have to use up its copy budget first.
  await page.route("**/explain", async (route) => {
    const json = { ...(await (await route.fetch()).json()), lastRebalance: MARKUP, deferred: "its move to c waits" };
    await route.fulfill({ json });
  });
  await visitor.reads("Why it is there", /A move is deferred: its move to c waits.*latest plan.*<img src=x>/);
  await visitor.photographs("deferred");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

step("the read token shows the service and its automatic rollback, but no entity and no button", async () => {
  await ask("declined", { place: "declined" });
  await deploy(2);
  // A turn that is refused, or that a recovering host rejects, does not count towards the rollback.
  const rolledBack = async () => !!(await (await send("GET", "/cluster/services")).json()).services[0].failure;
  for (let i = 0; !(await rolledBack()); i++) {
    assert.ok(i < 100, "the release is not rolled back");
    await place(60);
    await setTimeout(200);
  }
  await visitor.opens("Overview");
  await visitor.reloadsBy("Sign out");
  const refused: string[] = [];
  page.on("response", (response) => response.status() === 403 && refused.push(response.url()));
  await signIn(READ);
  await visitor.reads("Summary", /order was rolled back automatically.*It runs release 1.1<i>/);
  await visitor.reads("Summary", "Work of order is stuck");
  await deploy(2, "?shadow=1");
  await visitor.opens("Services");
  await visitor.reads(SERVICE, /Since startup.*Its shadow is/);
  const buttons = page.getByRole("main").getByRole("button");
  assert.equal(await buttons.count(), 0);
  await visitor.opens("Entities");
  await page.getByText("The admin token shows entities").waitFor();
  await page.goto(`${a.url}/ui#/entities/order/declined`);
  await visitor.reads("Details", /Shard\d/);
  assert.equal(await buttons.count(), 0);
  assert.deepEqual(refused, []);
});

step("a reshard shows its progress", async () => {
  await call("POST", "/cluster/types/order/reshard?shards=24");
  await call("POST", "/cluster/types/order/reshard/pause");
  await visitor.opens("Placement");
  await visitor.reads("Reshard", /paused on its way to 24 shards: \d+ of 18 splits/);
  await looks("reshard");
  await call("POST", "/cluster/types/order/reshard?shards=12");
  await visitor.part("Reshard").waitFor({ state: "hidden" });
});
