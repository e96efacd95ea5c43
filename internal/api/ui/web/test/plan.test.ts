// Plans that concern workers.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { after, test } from "node:test";
import { Visitor } from "./browser";
import { CHECKOUT, call, Fleet } from "./fleet";

const visitor = await Visitor.come();
const { page } = visitor;
after(() => visitor.leave());

test("plans", async (t) => {
  const keys = ["entity=worker", "persistence=memory", "standby=0", "worker.named=true", "worker.lease=1m"];
  const fleet = new Fleet(keys.map((key) => `type.counter.${key}`));
  t.after(() => page.goto("about:blank").then(() => fleet.end()));
  const a = await fleet.start("a");
  for (const zone of ["east", "west"]) {
    const args = ["worker", "run", "counter", "--address", a.url, "--name", `w-${zone}`, "--zone", zone];
    const child = spawn(join(CHECKOUT, "bin/drover"), [...args, "--", "sleep", "600"], { stdio: "ignore" });
    t.after(() => child.kill("SIGKILL"));
  }
  await page.goto(`${a.url}/ui`);
  await visitor.reads("Summary", "2 workers");
  const put = [{ name: "<i>gate", require: "zone=east" }];
  await call(a, "PATCH", "/shards/counter", JSON.stringify({ put }));
  await visitor.opens("Plan");
  const lose = page.getByLabel("Lose nodes");
  const submit = () => visitor.button("Show the plan").click();

  await t.test("the loss of a zone includes its workers", async () => {
    await lose.fill("zone=east");
    await submit();
    await visitor.reads("Verdict", /unsafe.*1 shard of counter would be down/);
    await visitor.reads("Affected shards", '1 ("<i>gate")');
    await visitor.reads("Workers after recovery", /counter\s*2 → 1/);
    await visitor.looks("plan-workers", true);
  });

  await t.test("an edit removes the verdict, and a reply that is still on its way", async () => {
    await lose.fill("");
    await visitor.part("Verdict").waitFor({ state: "detached" });
    await page.route("**/cluster/plan", () => {}); // it never replies
    await submit();
    await page.getByText("Planning…").waitFor();
    await Promise.all([page.waitForEvent("requestfailed"), page.getByLabel("Load factor").fill("10")]);
    assert.equal(await page.getByText("Planning…").count(), 0);
    await page.unroute("**/cluster/plan");
  });

  await t.test("a load that nothing limits is not safe", async () => {
    await page.getByLabel("Lose, drain and add").selectOption("counter");
    await page.getByLabel("Add nodes").fill("3");
    await submit();
    await visitor.reads("Verdict", /cannot tell.*load of counter is not judged/);
    await visitor.reads("Workers after recovery", /counter\s*2 → 5/);
  });
});
