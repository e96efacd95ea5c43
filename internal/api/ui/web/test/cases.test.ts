// Clusters of other sorts: with stored state, with tokens, with very many shards.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, type TestContext, test } from "node:test";
import type { Health, Migration } from "../src/views";
import { Visitor } from "./browser";
import { call, count, Fleet, swap } from "./fleet";

const visitor = await Visitor.come();
const { page } = visitor;
after(() => visitor.leave());

function fleetOf(t: TestContext, ...settings: string[]): Fleet {
  const fleet = new Fleet(settings);
  t.after(async () => {
    await page.goto("about:blank");
    await page.unrouteAll({ behavior: "ignoreErrors" });
    await fleet.end();
  });
  return fleet;
}

/** pretend answers in the node's place, for what passes too quickly to be looked at. */
const pretend = (view: string, json: object) => page.route(`**/cluster/${view}*`, (route) => route.fulfill({ json }));

test("with stored state, seen from a node without the log", async (t) => {
  const fleet = fleetOf(t, "type.counter.standby=0");
  const a = await fleet.start("a");
  const b = await fleet.start("b", 'roles=["compute"]');
  const c = await fleet.start("c", 'roles=["compute"]');
  await page.goto(`${b.url}/ui`);
  await visitor.reads("Summary", "3 of 3");
  await call(a, "POST", "/cluster/pause");
  for (const [shard, node] of ["a", "a", "b", "c"].entries()) {
    await call(a, "POST", `/cluster/shards/counter/${shard}/pin?node=${node}`);
  }
  await visitor.opens("Placement");
  await visitor.reads("Node c", "msg/s");
  await count(a);
  await visitor.opens("Overview");
  await visitor.reads("Summary", "Shards served100");

  await t.test("copies and standbys are drawn", async () => {
    const move: Migration = {
      type: "counter",
      shard: 0,
      from: "a",
      to: "b",
      purpose: "move",
      phase: "copying",
      bytes: 6 << 20,
      total: 10 << 20,
      rate: 1 << 20,
      secondsLeft: 3.5,
      note: "",
    };
    const standby = {
      ...move,
      shard: 1,
      to: "c",
      purpose: "standby",
      phase: "waiting",
      bytes: 0,
      rate: 0,
      secondsLeft: null,
    };
    await pretend("migrations", { migrations: [standby, move] });
    await pretend("shards", {
      shards: [
        { shard: 2, standbys: ["c"] },
        { shard: 3, standbys: ["a"] },
      ],
    });
    await visitor.opens("Placement");
    await visitor.reads("Migrations", /6 MiB of 10 MiB.*4 s left.*standby/);
    await visitor.reads("Node b", "1 incoming");
    await visitor.reads("Node c", "1 standby");
    await visitor.looks("copies");
    await page.unrouteAll();
  });

  await t.test("entities are listed by pages, and one whose ID is not UTF-8 opens", async () => {
    await visitor.opens("Entities");
    await visitor.reads("Entity IDs", "user-");
    const first = await visitor.part("Entity IDs").locator("li").first().innerText();
    await visitor.button("Next entities").click();
    await visitor.reads("Entity IDs", new RegExp(`^(?!.*${first}(?!\\d)).*user-`));

    await call(a, "POST", "/entities/counter/raw%FF", '{"add":7}');
    await page.getByLabel("ID or prefix").fill("raw");
    await visitor.button("Search").click();
    await visitor.part("Entity IDs").getByRole("link", { name: "raw%FF", exact: true }).click();
    await visitor.reads("State", "7");
    await page.reload();
    await visitor.reads("History", /keeps no history.*history = "24h"/);
    await visitor.button("Edit").click();
    await visitor
      .part("State as JSON")
      .fill((await visitor.part("State as JSON").inputValue()).replace("7", "9007199254740993"));
    await visitor.button("Save").click();
    await page.locator("dialog .primary").click();
    await visitor.reads("Present state", "9007199254740993");
    await page.goBack();
    assert.equal(await page.getByLabel("ID or prefix").inputValue(), "raw");
  });

  await t.test("a hot node and its hottest shard are found", async () => {
    await visitor.opens("Placement");
    await visitor.button("Bytes").click();
    await visitor.reads("Colour scale", /under 1 KiB.*or more/);

    // Real traffic would depend on the speed of the machine.
    const nodes = Object.entries({ a: 240, b: 40, c: 20 }).map(([node, rate]) => ({
      node,
      rate,
      bytes: null,
      rateShare: { fair: 100, percent: rate, hot: node === "a" },
    }));
    await pretend("load", {
      nodes,
      busiest: [{ type: "counter", shard: 0, node: "a", rate: 200, meanRate: 200 }],
      largest: [],
      levels: { type: "counter", by: "rate", bounds: [1, 16, 32, 64, 128], shards: "5".padEnd(100, "01") },
    });
    await pretend("load/entities", {
      entities: [{ type: "counter", id: "<b>cart-7", escapedId: "%3Cb%3Ecart-7", shard: 0, node: "a", rate: 150.5 }],
    });
    await visitor.button("Traffic").click();
    await visitor.reads("Node a", /hot.*240 msg\/s240% of fair share/);
    await visitor.reads("Busiest shards", /counter 0a 200 msg\/s/);
    await visitor.reads("Busiest entities", /<b>cart-7counter 0a 150.5 msg\/s/);
    await visitor.reads("Colour scale", /1 to 15 msg\/s.*128 msg\/s or more/);
    const text = await visitor.part("Shards of node a").getAttribute("aria-valuetext");
    assert.match(text ?? "", /^Shard 0 .*, 200 msg\/s$/);
    await visitor.looks("load");
    await visitor.opens("Overview");
    await visitor.reads("Summary", "Hot nodea Traffic 240%");
    await page.unrouteAll();
  });

  await t.test("shards wait for a node that is lost", async () => {
    await c.kill();
    await page.reload();
    await visitor.reads("Summary", /Node c was lost.*waiting for node c.*on its disk.*Restart node c/);
    await visitor.link("Show the shards of counter").click();
    await visitor.reads("Node c", "all waiting");
    await visitor.looks("waiting");
  });
});

test("with standbys, as in `make cluster`, the leader is killed", async (t) => {
  const fleet = fleetOf(
    t,
    "type.counter.standby=2",
    "type.counter.min_replicas=2",
    "migration.pause_cpu=100",
    "migration.pause_latency=0s",
  );
  const a = await fleet.start("a");
  const b = await fleet.start("b");
  await fleet.start("c");
  await visitor.ignoresDeadLetters();
  await page.goto(`${b.url}/ui#/operations`);
  await visitor.reads("Health and load", /yes.*yes.*yes/);
  await visitor.opens("Placement");
  await count(a);
  await visitor.reads("Node a", /3[34] shards(?!,)/);
  const covered = (standbys: number) => {
    const counts = document.querySelector(".field")?.textContent?.match(/\d+(?= standbys)/g) ?? [];
    return [...counts].reduce((all, n) => all + Number(n), 0) === standbys;
  };
  await page.waitForFunction(covered, 200, { polling: 200 });
  await visitor.opens("Operations");
  await visitor.reads("Replication", /counter\s*2\s*2\s*0\s*0\s*0/);
  await visitor.opens("Overview");
  await visitor.reads("Summary", "The cluster is healthy.");

  await page.route("**/cluster/replication", (route) => {
    const nodes = [{ node: "c", corrupt: 1, fault: "" }];
    return route.fulfill({ json: { types: [], nodes, warnings: ["node c has 1 corrupt replica"] } });
  });
  await visitor.reads("Summary", /^(?!.*healthy).*1 replica is corrupt.*Node c has 1 corrupt replica/);
  await page.unrouteAll();

  await a.kill();
  await visitor.reads("Summary", /Node a was lost.*shards moved to.*where in-sync standbys took over/);
  await visitor.reads("Summary", "100 under-replicated shards");
  await visitor.photographs("failover");
  await visitor.opens("Placement");
  await visitor.reads("Node a", /(?<!standbys?)$/);
  await page.waitForFunction(covered, 100, { polling: 200 });
  await visitor.looks("standbys");
});

test("the summary is not calm while something cannot be served", async (t) => {
  const fleet = fleetOf(t, "type.counter.role=worker");
  const a = await fleet.start("a");
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", /^(?!.*(healthy|is ready)).*No node hosts counter/);

  const service = createServer((request) => request.socket.destroy()).listen(0, "127.0.0.1");
  t.after(() => service.close());
  await once(service, "listening");
  const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}/`;
  const b = await fleet.start("b", 'roles=["worker"]', "type.counter.entity=http", `type.counter.url=${url}`);
  await call(a, "POST", "/entities/counter/x?timeout=3s", '{"add":1}').catch(() => {});
  await visitor.reads(
    "Summary",
    /^(?!.*(healthy|is ready|No node hosts|has warnings)).*service counter is down on node b/,
  );
  await visitor.link("Show the service counter").click();
  await visitor.reads("Errors and latency of counter", "All hosts"); // although node a is not one
  await visitor.opens("Overview");

  await pretend("services", { services: [] });
  await visitor.reads("Summary", /^(?!.*(healthy|is ready|No node hosts)).*1 node has warnings.*On node b: .*counter/);

  const well: Health = { types: [{ type: "counter", hosts: 1, waiting: 0 }], nodes: [], silent: [], restoring: false };
  const cases: [Partial<Health>, RegExp][] = [
    [{}, /The cluster is (healthy|ready)/],
    [{ restoring: true }, /A backup is being restored/],
    [{ silent: ["b"] }, /state is unknown.*No reply from node b/],
    [{ types: [{ type: "cart", hosts: 1, waiting: 2 }] }, /2 shards of cart are waiting/],
    [
      { nodes: [{ node: "b", waitsFor: ["its disk hangs"], warnings: [] }] },
      /1 node is not ready.*On node b: Its disk/,
    ],
  ];
  for (const [change, text] of cases) {
    await pretend("health", { ...well, ...change });
    await page.reload();
    await visitor.reads("Summary", text);
  }
  await pretend("health", well);
  await page.route(/cluster\/(backups|rules|load\/types|dead-letters\/all)$/, (route) =>
    route.fulfill({ status: 503, json: { detail: "too busy" } }),
  );
  await page.reload();
  await visitor.reads(
    "Summary",
    /^(?!.*healthy).*Cannot check backlogs, dead letters, placement rules and backups. Too busy/,
  );
  await page.unrouteAll({ behavior: "ignoreErrors" });

  await b.kill();
  await page.goto(`${a.url}/ui#/services`);
  await page.reload();
  await visitor.reads("Service counter", /No host (replies|is up)/);
  await visitor.photographs("service-without-host");
});

test("schedules of single types and shards below atleast are shown", async (t) => {
  const a = await fleetOf(t).start("a");
  const lastSuccess = { path: "/eu/first.backup", began: new Date() };
  const typeSchedules = [{ types: ["cart", "counter"], to: "/eu", every: "10m0s", lastSuccess }];
  await pretend("backups", { to: "", failing: false, warnings: [], typeSchedules });
  const rules = { type: "counter", require: "atleast 2 (!spot)", prefer: [], hosts: ["a"], unpreferred: 0 };
  await pretend("rules", { types: [{ ...rules, violations: [], belowCount: 7 }] });
  await page.goto(`${a.url}/ui`);
  await page.getByText("but has 7 shards with too few").waitFor();
  await visitor.opens("Placement");
  await visitor.reads("Placement rules", /7 shards below atleast$/);
  await visitor.opens("Operations");
  await visitor.reads("Backups", /^(?!.*No backups).*Every 10m to \/eu for cart, counter.*first.backup/);
  await visitor.looks("type-schedules", true);
});

test("replicas that a rule prevents are not blamed on nodes that are down", async (t) => {
  const a = await fleetOf(t).start("a");
  const types = [{ type: "counter", standby: 1, minReplicas: 1, underReplicated: 7, belowMinReplicas: 0, blocked: 0 }];
  await pretend("replication", { types, nodes: [], warnings: ["counter has 7 under-replicated shards"] });
  await page.goto(`${a.url}/ui`);
  await page.getByText("If this lasts, add a node").waitFor();
  await call(a, "POST", "/entities/counter/x?timeout=30s", '{"add":1}'); // waits until the type is registered
  await call(a, "POST", "/cluster/types/counter/rules/require?value=zone=nowhere&force=1");
  await page.getByText("Too few nodes match the placement rule of counter").waitFor();
  assert.equal(await page.getByText("Bring back").count(), 0);
});

test("an unhealthy node is marked with its cause, which stays text", async (t) => {
  const markup = "<img src=x><i>&amp;";
  const service = createServer((request, response) => {
    if (request.url === "/b") response.end(JSON.stringify({ [markup]: 1 }));
    else response.end(JSON.stringify({ v: 1, name: "counter", version: 1 }));
  }).listen(0, "127.0.0.1");
  await once(service, "listening");
  const fleet = fleetOf(t, "type.counter.entity=http", "type.counter.place=eager");
  t.after(() => service.close());
  const url = `type.counter.url=http://127.0.0.1:${(service.address() as AddressInfo).port}`;
  const a = await fleet.start("a", `${url}/a`);
  const b = await fleet.start("b", `${url}/b`);
  await page.goto(`${a.url}/ui`);

  await visitor.reads("Summary", "Node b is unhealthy");
  await visitor.reads("Nodes", "unhealthy");
  await visitor.reads("Summary", markup);
  await visitor.part("Summary").getByText("has warnings").waitFor({ state: "hidden" });
  await visitor.link("Show node b").first().click();
  for (const part of ["Health", "Timeline"]) await visitor.reads(part, markup);
  await visitor.looks("unhealthy", true);
  await visitor.opens("Placement");
  await visitor.reads("Node b", markup);
  const { ready, warnings } = await (await fetch(`${b.url}/readyz`)).json();
  assert.equal(ready, false, "its service has never answered");
  assert.match(warnings.join("\n"), /^this node is unhealthy: .*$/);
});

test("tokens decide who looks and who acts", async (t) => {
  const [read, admin] = ["read-0123456789abcdef", "admin-0123456789abcdef"] as const;
  const client = "client-0123456789abcdef";
  const tokens = Object.entries({ read, admin, client }).map(([role, token]) => `http.tokens.${role}=${token}`);
  const a = await fleetOf(t, ...tokens).start("a");
  const signIn = async (token: string) => {
    await page.getByLabel("Token").fill(token);
    await visitor.reloadsBy("Sign in");
  };
  await page.goto(`${a.url}/ui#/placement`);
  await signIn("wrong");
  await page.getByText("rejected this token").waitFor();
  await visitor.looks("token");

  await signIn(client);
  await page.getByText("This token does not allow the dashboard.").waitFor();
  await signIn(read);
  await visitor.reads("Timeline", "Node a has joined");
  assert.equal(await page.getByRole("button", { name: /Pause|Drain/ }).count(), 0);
  await visitor.reloadsBy("Sign out");
  await signIn(admin);
  await visitor.acts("Pause rebalancing", /No strategy/);
  await visitor.opens("Overview");
  await visitor.reads("Summary", "Rebalancing is paused");
});

test("with many shards", async (t) => {
  const settings = ["shards=10000", "place=eager", "persistence=memory", "config.max_moves=5000"];
  const fleet = fleetOf(t, ...settings.map((setting) => `type.counter.${setting}`));
  const a = await fleet.start("a");
  await fleet.start("b", 'roles=["compute"]');
  await page.goto(`${a.url}/ui#/placement`);

  await t.test("10 000 are drawn, and one is found", async () => {
    await visitor.reads("Node b", /\d\s\d{3} shards/);
    await call(a, "POST", "/cluster/pause");
    await visitor.looks("10000-shards");
    await visitor.part("Find shard").fill("9999");
    await page.keyboard.press("Enter");
    await visitor.isOn("Shard 9999 of counter");
    await visitor.reads("Details", /Owner[ab]/);
    await page.goBack();
  });

  await t.test("100 000 fit on a screen", async () => {
    const homes = Array.from({ length: 100_000 }, (_, shard) => Math.min(shard % 3, 1));
    await pretend("map", { type: "counter", nodes: ["a", "b"], homes, moving: [], waiting: [] });
    await visitor.reads("Node b", /66\s666 shards/);
    await visitor.looks("100000-shards");
    const painted = await visitor.part("Shards of node b").evaluate((canvas: HTMLCanvasElement) => {
      const pixels = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, 300).data;
      return pixels?.filter((alpha, i) => i % 4 === 3 && alpha > 0).length ?? 0;
    });
    assert.ok(painted > 50_000, `${painted} pixels are painted`);
  });

  await t.test("users' text stays text", async () => {
    const markup = "<img src=x><i>&amp;";
    await swap(a, "e2e/testdata/three-nodes-loop.wasm", `shadow=1&source=${encodeURIComponent(markup)}`);
    const letter = {
      time: new Date(),
      type: markup,
      entity: "x".repeat(1024),
      path: "",
      node: "a",
      from: markup,
      reason: markup,
    };
    await pretend("dead-letters/all", { total: 1, recent: 1, letters: [letter], silent: [] });
    await visitor.reads("Strategies", markup);
    assert.equal(await page.locator("img, i").count(), 0);
    await visitor.opens("Operations");
    for (const panel of ["Timeline", "Dead letters"]) await visitor.reads(panel, markup);
    await visitor.looks("markup", true);
  });
});
