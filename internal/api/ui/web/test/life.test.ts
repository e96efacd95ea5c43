// The life of a cluster with state in memory, as the page tells it. Each step goes on from the one before.

import assert from "node:assert/strict";
import { after } from "node:test";
import { DESK, Visitor } from "./browser";
import { call, count, Fleet, swap } from "./fleet";
import { step } from "./steps";

const fleet = new Fleet(["type.counter.persistence=memory", "type.counter.config.max_moves=20"]);
const [visitor, a] = await Promise.all([Visitor.come(), fleet.start("a")]);
const { page } = visitor;
after(() => Promise.all([fleet.end(), visitor.leave()]));

async function even() {
  for (const name of ["a", "b", "c"]) await visitor.reads(`Node ${name}`, /3[34] shards(?!,)/);
}

step("an empty cluster says how to begin", async () => {
  await visitor.ignoresDeadLetters();
  await page.goto(`${a.url}/ui/`);
  await visitor.reads("Summary", `curl -s -XPOST '${a.url}/entities/counter/`);
  await visitor.opens("Placement");
  await visitor.reads("Shards of counter", "100 unused shards");
  await visitor.looks("empty");
});

step("one node gets all shards", async () => {
  await count(a);
  await visitor.opens("Overview");
  await visitor.reads("Summary", "1 node serves 100 shards");
  await visitor.reads("Timeline", /Allocated \d+ shards of counter/);
});

step("shards fly to nodes that join", async () => {
  await visitor.opens("Placement");
  const flight = page.locator(".sky").waitFor();
  await fleet.start("b", "tags.rack=<i>");
  await fleet.start("c");
  await flight;
  await visitor.photographs("join");
  await even();
  await visitor.reads("Timeline", /(counter moved|Moved \d+ shards).*Node c has joined/);
  await visitor.opens("Operations");
  await visitor.reads("Health and load", /yes.*yes.*yes/);
  await visitor.looks("operations");
});

step("a plan predicts a loss", async () => {
  const singlePoints = [{ type: "", nodes: ["a"], zones: ["<i>"] }];
  const json = { ...(await call(a, "GET", "/cluster/members")), singlePoints };
  await page.route("**/cluster/members", (route) => route.fulfill({ json }));
  await visitor.opens("Overview");
  await visitor.reads("Single points of failure", "stop the cluster: zone <i> and node a");
  await visitor.link("Plan for a loss").click();
  await page.unroute("**/cluster/members");
  const lose = page.getByLabel("Lose nodes");
  assert.equal(await lose.inputValue(), "a");
  await lose.fill("<i>");
  await lose.press("Enter");
  await visitor.reads("Changes", 'No running node matches "<i>"');
  await lose.fill("zone!=z2");
  await lose.press("Enter");
  await visitor.reads("Verdict", /unsafe.*no majority/);
  await visitor.reads("Affected shards", "down");
  await visitor.looks("plan", true);
});

step("the keyboard leads to a shard and its node, and the browser leads back", async () => {
  await visitor.opens("Placement");
  const pen = visitor.part("Shards of node b");
  await pen.press("ArrowRight");
  const { shards } = await call(a, "GET", "/cluster/shards");
  const second = shards.filter((row: { node: string }) => row.node === "b")[1].shard;
  assert.equal(await pen.getAttribute("aria-valuetext"), `Shard ${second} is on b`);
  await pen.press("Enter");
  await visitor.isOn(`Shard ${second} of counter`);
  await visitor.reads("Details", /Ownerb.*msg\/s/);
  await visitor.reads("Events", "It moved to node b");
  await visitor.reads("Why it is there", /The strategy moved it.*builtin:leastshard.*--record sha256:/);
  await visitor.looks("shard");

  await visitor.part("Details").getByRole("link", { name: "b" }).press("Enter");
  await visitor.isOn("Node b");
  assert.equal(await page.locator("h1:focus").count(), 1);
  await visitor.reads("Health", "It is ready");
  await visitor.reads("Details", /Zonez2Tagsrack=<i>/);
  await visitor.link(`Shard ${second}`).waitFor();
  await visitor.looks("node");
  await visitor.photographsNarrow("node");

  await page.goBack();
  await page.reload();
  await visitor.isOn(`Shard ${second} of counter`);
  await page.goForward();
  await visitor.isOn("Node b");
  await visitor.opens("Overview");
  await visitor.reads("Summary", "The cluster is healthy");
  await visitor.photographs("overview");
});

step("an operator reads what will happen, and acts", async () => {
  await visitor.opens("Operations");
  await visitor.button("Drain node a").click();
  await visitor.looks("question");
  await visitor.button("Cancel").click();
  await visitor.opens("Placement");
  await visitor.acts("Pause rebalancing", /No strategy moves/);

  const pen = visitor.part("Shards of node a");
  const shard = `shard ${(await pen.getAttribute("aria-valuetext"))?.split(" ")[1]} of counter`;
  await pen.click({ position: { x: 8, y: 8 } });
  await page.getByLabel("To node").selectOption("b");
  await visitor.acts(`Move ${shard} to b`, /lose their state/);
  await visitor.reads("Details", "Ownerb");
  await visitor.reads("Why it is there", "An operator placed it");
  await visitor.acts(`Pin ${shard} to b`, /until you unpin/);
  await visitor.acts(`Unpin ${shard}`, /stays where it is/);

  await visitor.opens("Operations");
  await visitor.acts("Drain node c", /its 3\d shards. Remaining nodes: a and b/);
  await visitor.opens("Overview");
  await visitor.reads("Summary", "It has 0 shards left");
  await visitor.part("Summary").getByRole("link", { name: "Node c" }).click();
  await visitor.acts("Stop draining node c", /shards again/);
  await visitor.opens("Placement");
  await visitor.acts("Resume rebalancing", /may move/);
  await visitor.reads("Timeline", /Rebalancing has resumed.*was unpinned/);
  await visitor.reads("Timeline", /requested cluster\.resume: ok/);
  assert.doesNotMatch(await visitor.part("Timeline").innerText(), /Node a is draining/);
});

step("a strategy that fails is taken off", async () => {
  await swap(a, "e2e/testdata/three-nodes-loop.wasm", "source=loops.wasm&force=1");
  await visitor.opens("Overview");
  await visitor.reads("Summary", /loops.wasm failed repeatedly.*Last failure: .*units are used/);
  await visitor.link("Show strategies").click();
  await visitor.reads("Strategies", /Last failure \(loops.wasm\).*fuel/);
  await visitor.looks("failing-strategy", true);
});

step("a shadow differs, is promoted and rolled back", async () => {
  await swap(a, "strategies/rendezvous/rendezvous.wasm", "shadow=1&source=builtin:rendezvous");
  await visitor.reads("Strategies", /The shadow disagreed on [1-9].*The shadow proposed [1-9]/);
  await visitor.looks("shadow", true);
  await visitor.part("Strategies").screenshot({ path: ".built/pictures/strategies.png" });
  await visitor.acts("Promote the shadow of counter", /builtin:rendezvous replaces builtin:leastshard/);
  await visitor.reads("Strategies", "builtin:rendezvous places counter");
  await visitor.acts("Roll back the strategy of counter", /builtin:leastshard becomes active again/);
  await visitor.reads("Strategies", "builtin:leastshard places counter");
  await even();
});

step("the leader is killed under its own page, and the next page tells the story", async () => {
  const { name } = await call(a, "GET", "/cluster/leader");
  await page.goto(`${fleet.node(name).url}/ui`);
  await visitor.reads("Summary", "3 of 3");
  await fleet.node(name).kill();
  await visitor.reads("Connection", `Node ${name}, which serves this page, is not responding`);
  await visitor.looks("no-answer");

  await page.getByRole("link", { name: "Switch to node" }).first().click();
  await visitor.reads("Summary", new RegExp(`Node ${name} was lost.*lease.*It was the leader, and node . took over`));
  await visitor.reads(
    "Summary",
    /\d+ shards moved to node . \(\d+\) and node . \(\d+\), chosen by builtin:leastshard/,
  );
  await visitor.reads("Summary", "Shards served100");
  await count(fleet.node(name === "a" ? "b" : "a"));
  await visitor.reads("Summary", /Entities in memory1\s000/);
  await visitor.looks("node-lost");
  await visitor.photographsNarrow("node-lost");
});

step("the decision can be read in the dark, and on a phone", async () => {
  await page.emulateMedia({ colorScheme: "dark" });
  await visitor.link("Show the decision").click();
  await visitor.reads("Details", /The previous owner is no longer available.*Shards before/);
  await visitor.looks("dark");
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ ...DESK, width: 360 });
  await visitor.photographs("phone-decision");
  await page.keyboard.press("Escape");
  await visitor.part("Details").waitFor({ state: "hidden" });
  await visitor.looks("phone", true);
});

step("a node that ends in good order says where its shards are", async () => {
  await visitor.opens("Placement");
  const d = await fleet.start("d", 'roles=["compute"]');
  await visitor.reads("Node d", /33 shards(?!,)/);
  await d.kill("SIGTERM");
  await visitor.opens("Overview");
  await visitor.reads("Summary", /Node d left at.*33 shards moved to/);
});
