// Entities and their work, when the operator, a proxy or the service does something unexpected.

import assert from "node:assert/strict";
import { resolve } from "node:path";
import { after, afterEach, beforeEach, test } from "node:test";
import type { Members, Outliers, Replication, Service, ServiceHistory, Strategy } from "../src/views";
import { Visitor } from "./browser";
import { call, Fleet } from "./fleet";
import { MARKUP, SERIAL, startOrders } from "./orders";
import { startProxy } from "./proxy";

const orders = await startOrders();
const type = ["entity=http", `url=${orders.url}/1`, "shards=2", "place=eager", "history=1h", "name=order"];
const fleet = new Fleet([
  ...type.map((setting) => `type.counter.${setting}`),
  `backup.to=${resolve("package.json/backups")}`, // below a file, so every backup fails
]);
const [visitor, a] = await Promise.all([Visitor.come(), fleet.start("a")]);
const { page } = visitor;
const question = page.locator("dialog:modal");
const proxy = await startProxy(a);
after(() => Promise.all([fleet.end(), visitor.leave()]).finally(orders.close).finally(proxy.close));

await page.goto(`${proxy.url}/ui/#/services`);
await visitor.reads("Service order", "up on 1 of 1");
beforeEach(() => page.goto(`${proxy.url}/ui#/entities`));
afterEach(() => page.unrouteAll({ behavior: "ignoreErrors" }));

const amend = visitor.amends.bind(visitor);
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

// This test comes first: a node reports only ten entities, and on a busy machine any turn may be slow.
test("the overview links to a slow entity for as long as the nodes report its turn", async () => {
  let expired = false;
  await amend<Outliers>("cluster/load/outliers", (json) => {
    if (expired) for (const row of json.slowest) row.turnSeconds = 0.099;
  });
  await ask("audited", { audit: null });
  await visitor.opens("Overview");
  await visitor.reads("Slow entities", /auditedorder \da(\d{3,} ms|[\d.]+ s)/);
  await visitor.link("audited").click();
  await visitor.isOn("Entity audited of order");
  await page.goBack();
  await visitor.reads("Slow entities", "audited");
  await visitor.looks("slow-entity", true);
  expired = true;
  await visitor.part("Slowest entities in the last minute").waitFor({ state: "detached" });
});

test("an alarm in another year shows the year", async () => {
  await ask("yearly", { renew: Date.UTC(2200, 5, 15) });
  await open("yearly");
  await visitor.reads("Alarms", /due at 1\d Jun 2200 /);
});

test("a collection is shown in pages, as text", async () => {
  await ask("stocked", { stock: null });
  await open("stocked");
  await page.getByText("items: 25 entries").click();
  await visitor.reads("Entries of items", `${MARKUP}29`);
  await visitor.reads("Entries of items", SERIAL);
  await visitor.button("Later keys").click();
  await visitor.reads("Entries of items", `${MARKUP}34`);
});

test("an index finds entities, and shows their fields as text", async () => {
  await ask("indexed", { stock: null });
  const definition = encodeURIComponent('{ by = ["note", "serial"], show = ["note", "serial"] }');
  await call(a, "POST", `/cluster/settings/type.order.indexes.notes?value=${definition}`);
  await page.reload();
  await page.getByLabel("note", { exact: true }).fill(MARKUP);
  await page.getByLabel("serial from").fill(SERIAL);
  await visitor.button("Find").click();
  await visitor.reads("Matches", "indexed");
  await visitor.reads("Matches", SERIAL);
  await page.getByLabel("serial before").fill(SERIAL);
  await visitor.button("Find").click();
  await page.getByText("Nothing matches.").waitFor();
  await call(a, "POST", "/cluster/settings/type.order.indexes.notes?value={}");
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
  await visitor.reads("Pending work", "Alarms none");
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
  const text = await visitor.part("Present state").textContent();
  assert.ok(text === `[\n${"  0,\n".repeat(450_000)}  "end"\n]`, "the state is incomplete");
});

test("an ID stays the same through a link, a reload and the proxy", async () => {
  const id = `../${MARKUP}?x#é +%2F%`;
  await ask(encodeURIComponent(id), { place: null });
  await visitor.button("Search").click();
  await visitor.link(id).click();
  await page.reload();
  await visitor.isOn(`Entity ${id} of order`);
  await visitor.reads("Present state", SERIAL);

  await page.goto(`${proxy.url}/ui#/entities/order/../é +`); // as somebody would type it
  await visitor.reads("Details", "..%2F%C3%A9%20%2B");
});

test("an unknown URL says so", async () => {
  for (const [path, text] of [
    ["shards/order/x", "no page at this URL"],
    ["nodes/%FF", "no node"],
    ["entities/<i>/x", "no type “<i>”"],
  ]) {
    await page.goto(`${proxy.url}/ui#/${path}`);
    await page.getByRole("main").filter({ hasText: text }).waitFor();
    await visitor.isOn("Page not found");
  }
});

test("a page polls only what it shows", async () => {
  await visitor.opens("Services");
  await page.reload({ waitUntil: "commit" });
  const paths = new Set<string>();
  page.on(
    "request",
    (request) => request.resourceType() === "fetch" && paths.add(request.url().slice(proxy.url.length)),
  );
  await visitor.reads("Service order", "Since startup");
  assert.ok(paths.has("/cluster/services"));
  assert.deepEqual(
    [...paths].filter((path) => !/^\/cluster(\/members|\/services(\/order\/(commands|history))?)?$/.test(path)),
    [],
  );
});

test("a state is edited without loss, despite another writer, and reverted", async () => {
  const id = `edit/${MARKUP}`;
  const path = `/cluster/entities/order/${encodeURIComponent(id)}`;
  const stored = async () => /"state": ?(.*?), ?"stateBytes"/s.exec(await (await fetch(a.url + path)).text())?.[1];
  const editor = visitor.part("State as JSON");
  await ask(encodeURIComponent(id), { place: null });
  const first = await stored();
  await open(id);
  await visitor.button("Edit").click();
  const typed = (await editor.inputValue()).replace('"tea"', "[9007199254740993, 1.10, 1e400]");

  await editor.fill('1, "ifMatch": ""');
  await visitor.button("Save").click();
  await visitor.reads("State", "not valid JSON");

  await editor.fill(typed);
  await visitor.button("Save").click();
  await call(a, "PUT", path, '{"state":"theirs"}');
  await question.locator(".primary").click();
  await question.getByText("nothing was saved").waitFor();
  assert.ok(await question.locator(".primary").isDisabled());
  await visitor.photographs("entity-conflict-dialog");
  await visitor.button("Close").click();
  await visitor.reads("Present state", "theirs");
  assert.equal(await editor.inputValue(), typed);
  await page.reload();
  assert.equal(await editor.inputValue(), typed);
  await visitor.reads("Saved states", "State 1");
  await visitor.looks("entity-conflict");
  await visitor.photographsNarrow("entity");

  await visitor.button("Overwrite").click();
  await question.getByLabel("discards the changes").check();
  await question.locator(".primary").click();
  await visitor.reads("Present state", /9007199254740993,\s*1\.10,\s*1e400/);
  assert.equal(await stored(), first?.replace('"tea"', "[9007199254740993,1.10,1e400]"));
  await page.locator("button:focus", { hasText: "Edit" }).waitFor();

  await visitor.reads("Saved states", "State 2");
  await page.getByText("Show state 1").click();
  await visitor.reads("State 1", `"note": "${MARKUP}", "serial": ${SERIAL}`);
  await visitor.photographs("entity");
  await visitor.acts(`Revert order ${id} to state 1`, new RegExp(`later changes.*${SERIAL}`, "s"));
  assert.equal(await stored(), first);

  await visitor.reads("Present state", "tea");
  await visitor.button(`Revert order ${id} to state 2`).click();
  await call(a, "PUT", path, '{"state":"again"}');
  await question.locator(".primary").click();
  assert.doesNotMatch(await question.getByRole("alert").innerText(), /etag|drover/);
  assert.ok(await question.locator(".primary").isDisabled());
  assert.equal(await stored(), '"again"');
});

test("a deleted entity is restored, but never over one that was created again", async () => {
  const path = "/cluster/entities/order/reborn%20%FF";
  const put = (state: string) => call(a, "PUT", path, `{"state":${state}}`);
  const confirms = async (button: string, meanwhile?: () => Promise<unknown>) => {
    await page.locator(`${button}:enabled`).click();
    await meanwhile?.();
    for (const risk of await question.getByRole("checkbox").all()) await risk.check();
    await question.locator(".primary").click();
    await question.getByText("Request sent").waitFor({ state: "hidden" });
    return call(a, "GET", path);
  };
  const deleted = async (text: string) => {
    await call(a, "DELETE", `${path}?accept_data_loss=1`);
    await page.reload();
    await visitor.reads("State", text);
  };
  const { etag } = await put('{"__proto__":"\\u003c\\r\\n"}');
  await page.goto(`${proxy.url}/ui#/entities/order/reborn%20%FF`);
  await deleted("no stored state");
  const revert = '[aria-label$="to state 1"]';
  assert.equal((await confirms(revert, () => put('"theirs"'))).state, "theirs");
  await deleted("no stored state");
  assert.equal((await confirms(revert)).etag, etag);

  await visitor.button("Edit").click();
  await visitor.part("State as JSON").fill("\nnull\n");
  await deleted("has been deleted");
  assert.equal((await confirms(".panel .primary", () => put('"theirs"'))).state, "theirs");
  await deleted("has been deleted");
  const { exists, state } = await confirms(".panel .primary");
  assert.deepEqual([exists, state], [true, null]);
});

test("characters that reverse text are shown as escapes, and saved as they were stored", async () => {
  const path = "/cluster/entities/order/reversed";
  const { etag } = await call(a, "PUT", path, '{"state":["a\u202eb","\\u2067","\\\\u202e"]}');
  await open("reversed");
  assert.doesNotMatch(await visitor.part("Present state").innerText(), /\p{Bidi_Control}/u);
  await visitor.button("Edit").click();
  assert.doesNotMatch(await visitor.part("State as JSON").inputValue(), /\p{Bidi_Control}/u);
  await visitor.button("Save").click();
  await question.locator(".primary").click();
  await question.waitFor({ state: "hidden" });
  assert.equal((await call(a, "GET", path)).etag, etag);
});

test("characters that reverse text are escaped in errors too", async () => {
  await page.route(/\/history$/, (route) =>
    route.fulfill({ json: { retentionSeconds: 1, states: [{ number: 1, exists: true, omitted: "a\u202eb" }] } }),
  );
  await call(a, "PUT", "/cluster/entities/order/unreadable", '{"state":1}');
  await open("unreadable");
  await visitor.reads("Saved states", /a\\u202eb/);
});

test("characters that reverse text are escaped in fields, which still send them", async () => {
  const id = encodeURIComponent("a\\\u202eb");
  await ask(id, { total: null });
  await page.goto(`${proxy.url}/ui#/entities/order?prefix=${id.slice(0, -1)}`);
  await visitor.reads("Entity IDs", new RegExp(`^${id}$`));
  await visitor.seesNoBidi();
  await open(`${await page.getByLabel("ID or prefix").inputValue()}b`);
  await visitor.isOn(`Entity ${id} of order`);
  await visitor.button("Edit").click();
  await visitor.part("State as JSON").fill('"\u2067"');
  await visitor.seesNoBidi();
  await visitor.button("Discard my edit").click();

  await page.goto(`${proxy.url}/ui#/plan?lose=${id}`);
  await page.getByLabel("Drain nodes").fill("c\u2067");
  await visitor.seesNoBidi();
  const [request] = await Promise.all([
    page.waitForRequest((r) => r.method() === "POST"),
    page.keyboard.press("Enter"),
  ]);
  const { lose, drain } = request.postDataJSON();
  assert.deepEqual([lose, drain], [["a\\\u202eb"], ["c\u2067"]]);
});

test("characters that reverse text are escaped in the attributes and the title of every page", async (t) => {
  t.after(() => page.reload());
  await ask("marked", { place: null });
  await page.route(/\/cluster(\/(?!events)|$)/, async (route) => {
    const response = await route.fetch();
    const body = (await response.text()).replace(/"(cluster|zone|release|command)": ?"|"remind|"a(?=")/g, "$&\u202e");
    await route.fulfill({ response, body });
  });
  await page.reload();
  for (const [path, label] of Object.entries({
    "": "Nodes",
    "placement/order": "Shards of order",
    "services/order": "Commands of order",
    "entities/order/marked": "Alarms",
    operations: "Nodes",
    "shards/order/0": "Details",
    "nodes/a%E2%80%AE": "Details",
  })) {
    await page.goto(`${proxy.url}/ui#/${path}`);
    await visitor.reads(label, /\\u202e/);
    await visitor.seesNoBidi();
  }
});

test("a service shows the rate, the errors and the latency of each command", async () => {
  for (const command of ["crash", "refuse"]) await assert.rejects(ask("measured", { [command]: null }));
  for (const command of ["audit", MARKUP]) await ask("measured", { [command]: null });
  await visitor.opens("Services");
  const row = async (command: string): Promise<string> => {
    const text = await visitor.part("Commands of order").locator("tbody tr", { hasText: command }).innerText();
    return text.replaceAll("\t", "|");
  };
  await visitor.reads("Commands of order", MARKUP);
  assert.match(await row("crash"), /^crash\|(< )?[\d.]+\|1\|1 \(100%\)\|0\|0\|0\|≤/);
  assert.match(await row("refuse"), /\|1\|0\|1\|0\|0\|≤/);
  assert.match(await row("audit"), /\|0\|0\|0\|0\|≤ \d\s\d00 ms\|≤ \d\s\d00 ms$/);
  await visitor.looks("commands", true);
  await visitor.photographsNarrow("commands");
});

test("an entity shows its size against the limit, and the changes between its states", async () => {
  const put = (state: unknown) => call(a, "PUT", "/cluster/entities/order/compared", JSON.stringify({ state }));
  for (const item of ["tea", "milk", "rice"]) await put({ owner: "Ann", item });
  await open("compared");
  await visitor.reads("Details", /29 B of 1 MiB/);
  await visitor.part("Compare state 1").selectOption("2");
  await visitor.reads("Changes from state 1", '"Ann", - "item": "tea" + "item": "milk"');
  await visitor.part("Compare state 1").selectOption("0");
  await visitor.reads("Changes from state 1", '- "item": "tea" + "item": "rice"');
  await visitor.photographs("difference");
  await put({ owner: "Ann", item: "tea" });
  await visitor.reads("Saved states", "The states are equal");
  await put(Array.from({ length: 1001 }, (_, i) => ({ i })));
  await visitor.reads("Saved states", "lines differ");
});

test("a long unchanged line does not hide the changes between states", async () => {
  for (const item of ["tea", "milk"]) {
    const state = { notes: "x".repeat(30_000), item };
    await call(a, "PUT", "/cluster/entities/order/annotated", JSON.stringify({ state }));
  }
  await open("annotated");
  await visitor.part("Compare state 1").selectOption("0");
  await visitor.reads("Changes from state 1", 'x… - "item": "tea" + "item": "milk"');
});

test("services in trouble come first among a hundred", async () => {
  const [order] = (await call(a, "GET", "/cluster/services")).services;
  const services = Array.from({ length: 100 }, (_, i) => ({
    ...order,
    type: `type${i}`,
    recent: { ...order.recent, turns: 9, failed: i === 70 ? 9 : 0 },
    nodes: i === 90 ? [] : [{ node: "a", error: i === 80 ? "connection refused" : undefined }],
  }));
  await page.route("**/cluster/services", (route) => route.fulfill({ json: { services } }));
  await visitor.opens("Services");
  await visitor.reads("Last minute", /type70failing.*type80down.*type90no host.*type0up/);
});

test("ten services fit a screen, and the overview ranks the slowest", async () => {
  const [order] = (await call(a, "GET", "/cluster/services")).services;
  const services = [0.001, 0.001, 0.001, 0.001, 0.001, 0.001, 0.01, 1, null, 0.1].map((p99Seconds, i) => ({
    ...order,
    type: i === 7 ? "order" : `type${i}`,
    recent: { ...order.recent, turns: 9, failed: 0, calls: 9, p50Seconds: 0.001, p99Seconds },
  }));
  await page.route("**/cluster/services", (route) => route.fulfill({ json: { services } }));
  await visitor.opens("Overview");
  await visitor.reads("Slowest services in the last minute", /type8.*> 5 s.*order.*type9.*type6.*type0(?!.*type)/);
  await visitor.opens("Services");
  await visitor.reads("Last minute", /type0.*type9/);
  assert.ok(
    await visitor.part("Last minute").evaluate((panel) => panel.getBoundingClientRect().bottom <= innerHeight),
  );
  await visitor.photographs("ten-services");
  await page.getByRole("link", { name: "order" }).click();
  await visitor.reads("Service order", "Since startup");
});

test("a service's charts show what happened before the page was opened", async () => {
  await assert.rejects(ask("charted", { crash: null }));
  await visitor.opens("Services");
  await visitor.reads("Trends of order", /Turns per minute peak.*Failed or unavailable peak.*Call p99 peak/);

  const { minutes }: ServiceHistory = await call(a, "GET", "/cluster/services/order/history");
  const quiet = { turns: 9, failed: 0, unavailable: 0, calls: 9, p99Seconds: 0.01 };
  const history = { minutes: minutes.map((minute) => ({ ...minute, ...quiet })), unmeasured: ["old"] };
  await page.route("**/order/history", (route) => route.fulfill({ json: history }));
  await visitor.reads("Trends of order", /Turns per minute peak 9 at.*Failed or unavailable none.*Not included.*old/);
  Object.assign(history.minutes[20] ?? {}, { turns: 4, failed: 1, unavailable: 2, p99Seconds: null });
  await visitor.reads("Trends of order", /peak 9 at.*peak 3 at.*peak 5 s or more at/);
  await visitor.looks("trends");
});

test("the strategies of ten types fit a screen", async () => {
  await amend<{ strategies: Strategy[] }>("cluster/strategies", ({ strategies }) =>
    strategies.push(...strategies.flatMap((s) => Array.from({ length: 9 }, (_, i) => ({ ...s, type: `type${i}` })))),
  );
  await visitor.opens("Placement");
  await visitor.reads("Strategies", /places order.*type0builtin:leastshard.*type8/);
  assert.ok(await visitor.part("Strategies").evaluate((panel) => panel.clientHeight <= innerHeight));
  assert.equal(await visitor.link("type8").getAttribute("href"), "#/placement/type8");
  await visitor.photographs("ten-strategies", true);
});

test("an edit that does not fit into the tab's storage outlasts a link", async (t) => {
  t.after(() => page.evaluate(() => sessionStorage.clear()));
  await ask("crowded", { place: null });
  await open("crowded");
  await visitor.button("Edit").click();
  await page.evaluate(() => sessionStorage.setItem("filler", "x".repeat(5 * 2 ** 20 - 1000)));
  const typed = JSON.stringify("y".repeat(2000));
  await visitor.part("State as JSON").fill(typed);
  await visitor.opens("Entities");
  await page.goBack();
  await visitor.reads("Details", "Etag");
  assert.equal(await visitor.part("State as JSON").count(), 1);
  assert.equal(await visitor.part("State as JSON").inputValue(), typed);
  await visitor.button("Discard my edit").click();
});

test("a browser whose clock is ahead still shows a recent rollback", async (t) => {
  t.after(() => page.reload());
  await page.evaluate(() => {
    const { now } = Date;
    Date.now = () => now() + 3_600_000;
  });
  await page.route("**/cluster/services", async (route) => {
    const response = await route.fetch();
    const json = await response.json();
    Object.assign(json.services[0], { failure: "it failed", changed: new Date().toISOString() });
    await route.fulfill({ response, json });
  });
  await visitor.opens("Overview");
  await visitor.reads("Summary", "rolled back automatically");
});

test("a rollback that the node would refuse is not offered", async () => {
  await amend<{ services: Service[] }>("cluster/services", ({ services }) => {
    for (const s of services) Object.assign(s, { previous: s.active, previousError: "node a: its URL is gone" });
  });
  await visitor.opens("Services");
  await visitor.reads("Service order", "A rollback is not possible now. Node a: its URL is gone.");
  assert.ok(await visitor.button("Roll back the service order").isDisabled());
});

test("dialogs say that a running effect may still complete, and what checks a state", async () => {
  await ask("running", { place: null });
  await amend<{ work: object[] }>("cluster/entities/order/running", (entity) => {
    entity.work = [{ number: 7, kind: "effect", name: "charge", status: "running", tries: 0 }];
  });
  await open("running");
  await visitor.button("Skip effect 7 of order running").click();
  assert.match(await question.innerText(), /is running now.*may still complete/);
  await visitor.button("Cancel").click();
  await visitor.button("Edit").click();
  await visitor.button("Save").click();
  assert.match(await question.innerText(), /code reads the state first/);
  await visitor.button("Cancel").click();
  await visitor.button("Discard my edit").click();
});

test("replication says which nodes its figures lack", async () => {
  await amend<Replication>("cluster/replication", (json) => {
    json.silent = ["b"];
    json.types = [{ type: "order", standby: 1, minReplicas: 1, underReplicated: 0, belowMinReplicas: 0, blocked: 0 }];
  });
  await visitor.opens("Operations");
  await visitor.reads("Replication", /did not reply: b.*order11(at least 0){3}/);
});

test("a panel whose request fails says so", async () => {
  const panels = [
    ["Operations", "cluster/replication", "Replication"],
    ["Operations", "cluster/migrations", "Migrations"],
    ["Placement", "cluster/rules", "Placement rules"],
    ["Placement", "cluster/load", "Hottest shards"],
    ["Placement", "cluster/map?*", "Shards of order"],
    ["Overview", "cluster/load/outliers", "Slowest entities in the last minute"],
    ["Entities", "cluster/types/order/indexes", "Find by an index"],
    ["Overview", "cluster/members", "Connection"],
  ] as const;
  for (const [title, view, panel] of panels) {
    await visitor.breaks(view);
    await visitor.opens(title);
    await visitor.reads(panel, "It is broken.");
  }
});

test("without a leader, every page says that requests fail and that it shows the last known state", async () => {
  await page.route("**/cluster/services", () => {});
  await amend<Members>("cluster/members", ({ members }) => Object.assign(members[0] ?? {}, { leader: false }));
  await page.reload();
  for (const title of ["Overview", "Services", "Placement"]) {
    await visitor.opens(title);
    const text = await page.innerText("body");
    assert.match(text, /cannot find a leader.*requests fail.*last known state/s);
    assert.doesNotMatch(text, /\blive\b|Shards served\s*\d/);
  }
  await visitor.photographs("no-leader");
});

test("problems of one kind are grouped, the largest first, and names keep their case", async (t) => {
  t.after(() => page.reload());
  const names = Array.from({ length: 8 }, (_, n) => `t${n}`);
  const long = "c-prod-eu-central-1-support-tickets-pool-7f9c8d6b5-x2x9z.internal.example.org";
  await amend<Members>("cluster/members", ({ members }) =>
    members.push(...members.map((m) => ({ ...m, name: long, leader: false, state: "failed" as const }))),
  );
  await amend<{ services: Service[] }>("cluster/services", (json) => {
    json.services = json.services.flatMap((service) => {
      const nodes = service.nodes.map((host) => ({ ...host, error: "connection refused" }));
      const recent = service.recent && { ...service.recent, turns: 9, failed: 9 };
      return names.map((type) => ({ ...service, type, nodes, recent }));
    });
  });
  await amend<Replication>("cluster/replication", (json) => {
    const row = { standby: 2, minReplicas: 2, belowMinReplicas: 0, blocked: 0 };
    json.types = names.map((type, n) => ({ ...row, type, underReplicated: n + 2 }));
    json.warnings = json.types.map((it) => `${it.type} has ${it.underReplicated} under-replicated shards`);
    json.warnings.push("order has another problem");
    json.silent = ["a"];
  });
  const time = new Date().toISOString();
  const moves = Object.entries({ small: 3, order: 3000 }).map(([type, count]) => {
    const flows = [{ from: long, to: "a", count }];
    return {
      id: type,
      time,
      kind: "shards_homed",
      type,
      text: "Moved.",
      count,
      flows,
      decision: { cause: "standby" },
    };
  });
  const events = [{ id: "lost", time, kind: "node_lost", node: long, text: "Lost.", why: "It crashed." }, ...moves];
  const body = events.map((e) => `data: ${JSON.stringify(e)}\n\n`).join("");
  await page.route("**/cluster/events", (route) =>
    route.fulfill({ body: route.request().headers()["last-event-id"] ? "" : body }),
  );
  await page.reload();
  await visitor.opens("Overview");
  await visitor.reads("Summary", /shards moved.*refused.*Replication is not/);
  await visitor.photographs("overview-grouped");
  const text = await visitor.part("Summary").innerText();
  assert.match(text, /t7 \(9\), t6 \(8\).* and 3 more.*^order has another problem/ms);
  assert.equal(text.match(/connection refused/gi)?.length, 1);
  assert.equal(text.match(/recent turns/g)?.length, 1);
  assert.doesNotMatch(text, /release|upgrade/);
  assert.match((await visitor.link("Show the decision").getAttribute("href")) ?? "", /placement\/order/);

  await visitor.opens("Operations");
  await visitor.photographs("operations-long-name");
  assert.ok(await visitor.part("Health and load").evaluate((table) => table.scrollWidth <= table.clientWidth));
});

test("the overview says what needs attention, and leads to the details", async () => {
  const follows = async (notice: string, link: string, panel: string, detail: string | RegExp) => {
    await page.locator(".notice", { hasText: notice }).getByRole("link", { name: link }).click();
    await page.locator(`[aria-label="${panel}"]:focus`).waitFor();
    await visitor.reads(panel, detail);
  };
  await ask("forwarder", { forward: MARKUP });
  await call(a, "POST", "/cluster/types/order/rules/require?value=zone=nowhere&force=1");
  const flood = setInterval(() => ask("sluggish?timeout=200ms", { total: null }).catch(() => {}), 100);
  try {
    await visitor.opens("Overview");
    await visitor.reads(
      "Summary",
      /No node matches.*order is stuck.*order is overloaded.*Sends were refused.*rule of order.*backups are failing/,
    );
    await visitor.looks("overview-attention");
    await follows("is overloaded", "Show backlogs", "Backlogs", /ordera\d/);
    await visitor.reads("Backups", /failing.*Last failure/);
    await visitor.reads("Dead letters", `order ${MARKUP}aarefused`);
    await visitor.photographs("operations-troubled", true);
  } finally {
    clearInterval(flood);
  }
  await page.goBack();
  await follows("is broken", "Show placement rules", "Placement rules", /zone=nowhere.*a: 2 owned/);
});
