// The load of a worker type's shards.

import { spawn } from "node:child_process";
import { join } from "node:path";
import { after, test } from "node:test";
import type { Workers } from "../src/views";
import { Visitor } from "./browser";
import { CHECKOUT, call, Fleet } from "./fleet";
import { MARKUP } from "./orders";

const visitor = await Visitor.come();
const { page } = visitor;
after(() => visitor.leave());

test("the load of names is shown as measured, declared or unknown", async (t) => {
  const keys = ["entity=worker", "worker.named=true", 'load.metrics=["cost"]', "persistence=memory", "standby=0"];
  const fleet = new Fleet(keys.map((key) => `type.counter.${key}`));
  t.after(async () => {
    await page.goto("about:blank");
    await page.unrouteAll({ behavior: "ignoreErrors" });
    await fleet.end();
  });
  const a = await fleet.start("a");
  const load = "echo whale cost 3000; echo tiny cost 0.02";
  const args = ["worker", "run", "counter", "--address", a.url, "--name", "w1", "--load", load, "--", "sleep", "600"];
  const child = spawn(join(CHECKOUT, "bin/drover"), args, { stdio: "ignore" });
  t.after(() => child.kill("SIGKILL"));
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", "The cluster is healthy");
  const put = [
    { name: "whale", load: { cost: 2000 } },
    { name: "tiny" },
    { name: MARKUP, require: "region=mars", load: { cost: 1000 } },
    { name: "new", require: "region=mars" },
  ];
  await call(a, "PATCH", "/shards/counter", JSON.stringify({ put }));

  await t.test("in the list, and among the hottest", async () => {
    await visitor.opens("Placement");
    await visitor.reads("Shards of counter", /1\s000 declared.*new.*unknown.*tiny.*0\.02.*3\s000 \(2\s000 declared\)/);
    await visitor.reads("Shards with the most cost", /whale\s*w1\s*3\s000\s*75%.*none\s*1\s000 declared\s*25%.*tiny/);
    await visitor.reads("Shards with the most cost", MARKUP);
  });

  await t.test("a worker's sum stands beside its hard limit", async () => {
    await visitor.amends<Workers>("cluster/workers?*", ({ types: [type] }) => {
      for (const w of type?.workers ?? []) w.limits = [{ of: "cost", used: 3000, unknown: 1, most: 2500 }];
    });
    await visitor.reads("Health and load of workers", /3\s000\s*cost 3\s000 \(1 unknown\) of 2\s500 exceeded/);
    await visitor.looks("worker-figures", true);
    await visitor.photographsNarrow("worker-figures");
  });

  await t.test("on the shard's page", async () => {
    await visitor.part("Shards with the most cost").getByText("whale").click();
    await visitor.reads("Details", /Load cost\s*3\s000 \(2\s000 declared\)\s*Worker's cost\s*3\s000/);
  });
});
