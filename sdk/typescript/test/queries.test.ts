import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { indexPath } from "../src/client/find.ts";
import { collection, defineService, parseJSON, type Query } from "../src/index.ts";
import { type Index, TestKit } from "../src/testing.ts";

test("the kit answers queries as a node does", () => {
  const { values, cases } = parseJSON(readFileSync("../conformance/queries.json", "utf8")) as {
    values: Record<string, object>;
    cases: (Index & Query & { want: string; fields?: object })[];
  };
  const doc = defineService({
    name: "doc",
    state: () => ({}),
    collections: { items: collection<object>() },
    commands: {},
  });
  const kit = new TestKit(doc);
  for (const [id, value] of Object.entries(values).reverse()) {
    kit.entity(doc, id).seed(value);
    kit.entity(doc, id).seedEntries("items", [["k", value]]);
  }
  for (const { by, show = [], want, fields = {}, ...query } of cases) {
    const states = Array.from(want, (id) => ({ id, fields }));
    const entries = states.map((match) => ({ ...match, key: "k" }));
    assert.deepEqual(kit.find(doc, { by, show }, query), states);
    assert.deepEqual(kit.find(doc, { by, show, on: "items" }, query), entries);
  }
});

test("a malformed query fails instead of matching everything", () => {
  const doc = defineService({ name: "doc", state: () => ({}), commands: {} });
  const kit = new TestKit(doc);
  for (const [query, error] of [
    [{ equals: ["open"] }, /no option "equals"/],
    [["open"], /must be an object/],
    ["open", /must be an object/],
    [{ equal: "open" }, /must be an array/],
    [{ equal: [1, undefined] }, /equal\[1\] is undefined/],
  ] as [Query, RegExp][]) {
    assert.throws(() => indexPath("doc", "status", false, query), error);
    assert.throws(() => kit.find(doc, { by: ["status"] }, query), error);
  }
  assert.throws(() => kit.find(doc, "status" as never), /needs the definition/);
});
