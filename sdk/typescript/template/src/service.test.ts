import assert from "node:assert/strict";
import { test } from "node:test";
import { TestKit } from "@droverhq/drover/testing";
import { cart } from "./service.ts";

const MINUTE = 60_000;

test("checkout returns the items and empties the cart", async () => {
  const ada = new TestKit(cart).entity(cart, "ada");
  await ada.ask("add", { item: "tea", count: 2 });
  await ada.ask("add", { item: "tea", count: 1 });
  await ada.ask("add", { item: "milk", count: 1 });
  await ada.ask("remove", { item: "milk" });
  assert.deepEqual(await ada.ask("checkout"), { tea: 3 });
  await assert.rejects(ada.ask("checkout"), { code: "empty" });
});

test("a cart expires 30 minutes after its last change", async () => {
  const kit = new TestKit(cart);
  const ada = kit.entity(cart, "ada");
  await ada.ask("add", { item: "tea", count: 1 });
  await kit.advance(20 * MINUTE);
  await ada.ask("add", { item: "milk", count: 1 });
  await kit.advance(29 * MINUTE);
  assert.deepEqual(await ada.ask("items"), { tea: 1, milk: 1 });
  await kit.advance(MINUTE);
  assert.equal(ada.state, undefined);
});
