import assert from "node:assert/strict";
import { test } from "node:test";
import { compareFields } from "../src/service/fields.ts";

test("a check names renamed and mistyped fields, and no keys of maps", () => {
  const initial = {
    n: 0n,
    at: new Date(),
    closed: undefined,
    gone: 1,
    owner: { name: "" },
    counts: { all: 0 },
    m: {},
  };
  const stored = { n: 1, at: "", closed: 1, owner: { nick: "" }, counts: { all: "1", ada: 1 }, m: { bob: 1 }, old: 1 };
  assert.deepEqual(compareFields({ ...stored, "$drover.types": {} }, initial, ["/gone"]), {
    unknown: ["nick", "old"],
    missing: ["name"],
    mistyped: ["all"],
  });
});
