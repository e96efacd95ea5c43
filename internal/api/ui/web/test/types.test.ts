// Types without entities: those of workers, and proxies.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import type { ClusterLoad, ShardMap, Worker, Workers } from "../src/views";
import { DESK, Visitor } from "./browser";
import { CHECKOUT, call, Fleet } from "./fleet";
import { MARKUP } from "./orders";

const visitor = await Visitor.come();
const { page } = visitor;
after(() => visitor.leave());

const fleetOf = (...keys: string[]): Fleet =>
  new Fleet([...keys, "persistence=memory", "standby=0"].map((key) => `type.counter.${key}`));

test("workers", async (t) => {
  const fleet = fleetOf("entity=worker", "shards=12", "worker.expect=3", 'load.metrics=["cost","rows"]');
  t.after(() => page.goto("about:blank").then(() => fleet.end()));
  const a = await fleet.start("a");
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", "Type counter has no worker.");

  const start = (name: string, ...flags: string[]) => {
    const load = 'while read -r shard _; do echo "$shard cost $((1000 * shard))"; echo "$shard rows 5"; done';
    const args = ["worker", "run", "counter", "--address", a.url, "--name", name, "--load", load, ...flags];
    const child = spawn(join(CHECKOUT, "bin/drover"), [...args, "--", "sleep", "600"], { stdio: "ignore" });
    t.after(() => child.kill("SIGKILL"));
    return child;
  };
  const [, , w3] = ["w1", "w2", "w3"].map((name) => start(name, "--zone", "east", "--tag", "disk=ssd"));

  await t.test("they are listed with their shards, health and metrics", async () => {
    await visitor.reads("Summary", "Type counter has 12 shards on 3 workers.");
    start("sick", "--health", `echo '${MARKUP.replaceAll("'", "")}'; exit 1`);
    await visitor.reads("Summary", /Type counter has unhealthy workers.*Worker sick: The health command has failed/);
    await visitor.looks("workers-overview");
    await visitor.link("Show workers").click();
    await visitor.reads("Health and load of workers", /cost\s*rows\s*sick.*unhealthy.*w\d east\s*up/);
    await visitor.reads("Worker w1", /4 shards\s*cost [\d\s]+% of the mean\s*rows 20/);
    await visitor.looks("workers-placement", true);
    await visitor.photographsNarrow("workers-placement");
  });

  await t.test("the list says who starts, stops or prepares shards", async (t) => {
    t.after(() => page.unrouteAll({ behavior: "ignoreErrors" }));
    await visitor.amends<Workers>("cluster/workers?*", ({ types: [type] }) => {
      for (const w of type?.workers ?? []) {
        if (w.name === "w2") Object.assign(w, { starting: 1, stopping: 0, preparing: 2 });
      }
    });
    await visitor.reads("Health and load of workers", /w2 east\s*up\s*1 starting, 2 preparing/);
  });

  await t.test("a shard that has not started is not served", async (t) => {
    t.after(() => page.unrouteAll({ behavior: "ignoreErrors" }).then(() => visitor.opens("Placement")));
    await visitor.amends<ShardMap>("cluster/map?*", (map) => {
      map.starting = [map.homes.indexOf(map.nodes.indexOf("w1"))];
    });
    await visitor.amends<ClusterLoad>("cluster/load", ({ workers = [] }) => {
      for (const type of workers) {
        type.unserved = 1;
        type.troubles = [{ trouble: "down", count: 1, shards: [{ shard: 3, node: "w1" }] }];
      }
    });
    await page.reload();
    await visitor.reads("Worker w1", "4 shards, 1 starting");
    await visitor.opens("Overview");
    await visitor.reads("Summary", /1 shard of counter is down.*Shard 3: It is on worker w1.*Shards served11/);
  });

  await t.test("a shard's page offers them in the order of their names", async (t) => {
    t.after(() => page.unrouteAll({ behavior: "ignoreErrors" }).then(() => visitor.opens("Placement")));
    await visitor.amends<{ nodes: string[] }>("cluster/map?*", (map) => {
      map.nodes = map.nodes.map((_, i) => `w${11 - i}`);
    });
    await page.goto(`${a.url}/ui#/shards/counter/0`);
    await visitor.reads("Details", /To worker.*w9w10w11/);
  });

  await t.test("a phone cuts off no figure", async (t) => {
    t.after(() => page.setViewportSize(DESK));
    await page.setViewportSize({ ...DESK, width: 360 });
    const table = visitor.part("Health and load of workers");
    assert.ok(await table.evaluate((box) => box.scrollWidth <= box.clientWidth));
  });

  await t.test("one is drained from its page", async () => {
    await visitor.part("Workers").getByRole("link", { name: "w1" }).click();
    await visitor.isOn("Worker w1");
    await visitor.reads("Worker of counter", /Load cost.*disk=ssd/);
    await visitor.looks("worker");
    await visitor.acts("Drain worker w1", /hands off its 4 shards/);
    await visitor.reads("Worker of counter", /draining.*Shards\s*0/);
  });

  w3?.kill("SIGKILL"); // its lease expires during the next tests

  await t.test("a drained one is reported, and a rule's drain cannot be stopped", async () => {
    await visitor.opens("Overview");
    await visitor.reads("Summary", /1 of \d workers of counter gets no shards/);
    await call(a, "POST", `/cluster/types/counter/rules/require?value=${encodeURIComponent("name!=w1")}`);
    await call(a, "POST", "/cluster/drain?node=w1&type=counter&on=false");
    await page.goto(`${a.url}/ui#/nodes/w1`);
    await visitor.reads("Worker of counter", /draining.*rule require forbids it/);
    await visitor.button("Stop draining worker w1").waitFor({ state: "detached" });
  });

  await t.test("a pinned shard is marked", async () => {
    await call(a, "POST", "/cluster/shards/counter/0/pin?node=w2");
    await visitor.opens("Placement");
    await visitor.reads("Worker w2", "1 pinned");
    assert.match(
      (await visitor.part("Shards of worker w2").getAttribute("aria-valuetext")) ?? "",
      /0 is on w2, pinned/,
    );
    await visitor.looks("workers-pinned", true);
  });

  await t.test("without their figures, the cluster's state is unknown", async (t) => {
    t.after(() => page.unrouteAll({ behavior: "ignoreErrors" }));
    await visitor.amends<ClusterLoad>("cluster/load", (json) => delete json.workers);
    await visitor.opens("Overview");
    await visitor.reads("Summary", /Cannot check the workers of counter.*Workers–Shards served–/);
  });

  await t.test("a killed one stays visible, with the way of its shards", async () => {
    const notice = /Type counter has lost 1 worker.*1 has not been replaced.*Worker w3 in zone east was lost at/;
    await visitor.reads("Summary", notice);
    await page.reload();
    await visitor.reads("Summary", notice);
    await visitor.looks("workers-lost");
    await visitor.link("Show worker w3").click();
    await visitor.reads("Lost worker of counter", /lease expired at.*moved to new owners:w3→w2/);
    await visitor.reads("Timeline", /reallocated from w3 to w2.*did not renew the lease: w3/);
    await visitor.looks("worker-lost");
    start("w3");
    await visitor.opens("Overview");
    await visitor.part("Summary").getByText("has not been replaced").waitFor({ state: "detached" });
  });

  await t.test("the most of them stay usable", async () => {
    const [real] = (await call(a, "GET", "/cluster/workers")).types;
    const nodes = Array.from({ length: 4096 }, (_, i) => `poller-${i}`);
    const workers = nodes.map((name, i): Worker => {
      const load = [{ metric: "cost", sum: i }];
      return { ...real.workers.at(-1), name, shards: 24, overdue: i === 3000, metrics: { cost: i }, load };
    });
    const homes = Array.from({ length: 100_000 }, (_, shard) => shard % nodes.length);
    const views = {
      workers: { types: [{ ...real, shards: homes.length, count: nodes.length, overdue: 1, workers }] },
      map: { type: "counter", nodes, homes, moving: [], waiting: [] },
    };
    for (const [view, json] of Object.entries(views)) {
      await page.route(`**/cluster/${view}?type=*`, (route) => route.fulfill({ json }));
    }
    t.after(() => page.unrouteAll({ behavior: "ignoreErrors" }));
    await visitor.opens("Placement");
    await visitor.reads("Health and load of workers", /cost\s*poller-3000.*overdue.*poller-4095/);
    await visitor.reads("Worker poller-3000", "overdue");
    assert.ok((await page.locator("*").count()) < 3000, "the page has elements for only a few workers");
    await visitor.looks("workers-4096");
    await visitor.part("Name, zone or tag").fill(" Poller-2077 ");
    await visitor.reads("Health and load of workers", /cost\s*poller-2077/);
    await visitor.part("Workers").getByRole("link", { name: "poller-2077" }).click();
    await visitor.isOn("Worker poller-2077");
    await page.goBack();
    await visitor.reads("Health and load of workers", /cost\s*poller-2077/);
    assert.equal(await visitor.part("Name, zone or tag").inputValue(), " Poller-2077 ");
  });
});

test("the overview leads to the cause of a shard's trouble", async (t) => {
  const fleet = fleetOf("entity=worker", "worker.named=true");
  t.after(async () => {
    await page.goto("about:blank");
    await page.unrouteAll({ behavior: "ignoreErrors" });
    await fleet.end();
  });
  const a = await fleet.start("a");
  const program = ["sh", "-c", '[ "$DROVER_NAME" = broken ] && exit 7; exec sleep 600'];
  const args = ["worker", "run", "counter", "--address", a.url, "--name", "w1", "--", ...program];
  const child = spawn(join(CHECKOUT, "bin/drover"), args, { stdio: "ignore" });
  t.after(() => child.kill("SIGKILL"));
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", "The cluster is healthy");
  const put = [{ name: "Acme" }, { name: "broken" }, { name: MARKUP, require: "region=mars" }];
  await call(a, "PATCH", "/shards/counter", JSON.stringify({ put }));

  await t.test("no worker may run it", async () => {
    await visitor.reads("Summary", /1 shard of counter has no worker.*region=mars/);
    await visitor.link(`Show shard ${MARKUP}`).click();
    await visitor.reads("Why it has no owner", "region=mars");
  });

  await t.test("it fails", async () => {
    await visitor.opens("Overview");
    await visitor.reads("Summary", /1 shard of counter keeps failing.*on worker w1: .*7/);
    await visitor.looks("shard-troubles");
    await visitor.link("Show shard broken").click();
    await visitor.isOn("Shard broken of counter");
    await page.getByText(/failed last on worker w1: .*7/).waitFor();
    await page.locator(".tag.bad", { hasText: "failing" }).waitFor();
  });

  await t.test("a name is found in any case, and its pin is marked", async () => {
    await call(a, "POST", "/cluster/shards/counter/pin?name=Acme&node=w1");
    await visitor.opens("Placement");
    await visitor.part("Name contains").fill(" acm ");
    await visitor.reads("Shards of counter", /Acme.*pinned.*Showing 1 of/);
  });

  await t.test("it kills its workers, or its preparation is stuck", async () => {
    const deadly = { name: "Acme", shard: 0, node: "", failedOn: "w7", failure: "5 workers in a row have died" };
    const retried = { name: "again", shard: 0, node: "w8" }; // a new leader knows of no failure
    const slow = { name: "big", shard: 0, node: "w1", delay: "worker w2 has been preparing it for over 2 minutes" };
    await visitor.amends<ClusterLoad>("cluster/load", ({ workers: [type] = [] }) => {
      type?.troubles?.push({ trouble: "deadly", count: 2, shards: [deadly, retried] });
      type?.troubles?.push({ trouble: "slow", count: 4, shards: [slow] });
    });
    await visitor.opens("Overview");
    await visitor.reads("Summary", /2 shards of counter kill their workers.*Acme.*5 workers in a row have died/);
    await visitor.reads("Summary", "Shard again: It is on worker w8.");
    await visitor.reads("Summary", /4 shards of counter are slow.*big.*w2 has been preparing it.*And 3 more/);
    await visitor.reads("Summary", "Its owner serves a shard while another worker prepares it.");
  });

  await t.test("workers that keep dying are reported, although each is replaced", async () => {
    const ago = (minutes: number) => new Date(Date.now() - minutes * 60_000).toISOString();
    const latest = [1, 2, 3].map((minutes) => ({ name: "w1", time: ago(minutes), zone: "", shards: 2 }));
    await visitor.amends<ClusterLoad>("cluster/load", ({ workers = [] }) => {
      for (const type of workers) type.losses = { count: 3, since: ago(3), missing: 0, latest };
    });
    await visitor.reads("Summary", /has lost 3 workers.*All have been replaced/);
  });

  await t.test("a worker is not shown as up once its request fails", async () => {
    await page.goto(`${a.url}/ui#/nodes/w1`);
    await visitor.reads("Worker of counter", "Last call");
    await visitor.breaks("cluster/workers?*");
    await page.getByText("It is broken.").waitFor();
    assert.equal(await visitor.part("Worker of counter").count(), 0);
  });
});

test("a proxy type", async (t) => {
  const listening = async () => {
    const server = createServer((request, response) => {
      response.end(request.url === "/load" ? '{"keys":{"a":{"tick_us":900}}}' : "");
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const close = () => server.close().closeAllConnections();
    t.after(close);
    return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, close };
  };
  const [live, dead, free] = await Promise.all([listening(), listening(), listening()]);
  dead.close();
  free.close();
  const proxy = ["entity=proxy", "proxy.key=path:/{key}", "proxy.server_forgets=true"];
  const fleet = fleetOf(...proxy, 'load.metrics=["tick_us"]');
  t.after(() => page.goto("about:blank").then(() => fleet.end()));
  const keys = (server: string, listen: string) =>
    [`url=http://${server}`, `load.url=http://${server}/load`, `proxy.listen=${listen}`].map(
      (key) => `type.counter.${key}`,
    );
  const a = await fleet.start("a", ...keys(live.address, free.address));
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", /first request for one of its keys.*Connections\s*0\s*Failed requests, 1 min\s*0/);

  assert.ok((await fetch(`http://${free.address}/a`)).ok);
  await visitor.opens("Placement");
  await visitor.reads("Node a", /tick_us [\d\s]+% of the mean/);
  await visitor.reads("Shards of counter", /99 unused shards\s*Each gets an owner with its first request/);
  await visitor.looks("proxy-placement");

  await fleet.start("b", 'roles=["compute"]', ...keys(dead.address, "127.0.0.1:0"));
  await visitor.opens("Overview");
  await visitor.reads("Summary", "The server of type counter fails on this node");
  assert.equal((await visitor.part("Summary").innerText()).match(/(server|service) of type/g)?.length, 1);
  await visitor.looks("proxy-overview");

  live.close();
  assert.equal((await fetch(`http://${free.address}/a`)).ok, false);
  await visitor.reads("Summary", /Failed requests, 1 min\s*1/);
});
