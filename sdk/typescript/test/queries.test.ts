import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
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
  for (const c of cases) {
    const states = Array.from(c.want, (id) => ({ id, fields: c.fields ?? {} }));
    const entries = states.map((match) => ({ ...match, key: "k" }));
    assert.deepEqual(kit.find(doc, c, c), states);
    assert.deepEqual(kit.find(doc, { ...c, on: "items" }, c), entries);
  }
});
