import assert from "node:assert/strict";
import { test } from "node:test";
import { collection, defineService } from "../src/index.ts";
import { compareFields } from "../src/service/fields.ts";
import { runTurns } from "../src/service/run.ts";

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
    keys: ["ada", "bob"],
  });
});

test("a check tells the keys of a map from unknown fields", () => {
  const stored = { tags: { red: 1 } };
  assert.deepEqual(compareFields(stored, { tags: {} }, []), { unknown: [], missing: [], keys: ["red"] });
  assert.deepEqual(compareFields(stored, { tags: { general: 0 } }, []), { unknown: ["red"], missing: ["general"] });
});

test("a check reports a root that is no object, and null for a container", () => {
  for (const root of ["{}", [1], 7]) assert.match(compareFields(root, { n: 0 }, []).unreadable ?? "", /an object/);
  assert.equal(compareFields(7, 0, []).unreadable, undefined);
  const fields = compareFields({ log: null, owner: null, name: null }, { log: [], owner: {}, name: "" }, []);
  assert.deepEqual(fields.mistyped, ["log", "owner"]);
});

test("a check compares the output of an upgrade, and lists the collections on request", () => {
  const service = defineService({
    name: "t",
    version: 2,
    state: (): Record<string, number> => ({ cents: 0 }),
    upgrade: (old: { bal: number }) => ({ balance: old.bal }),
    collections: { items: collection() },
    commands: {},
  });
  const turns = [{ answer: "$drover.check", message: "collections", now: 0 }];
  const entity = { id: "a", epoch: 1, version: 1, state: { bal: 1 }, turns };
  const [result] = JSON.parse(runTurns(service, "t", [entity], () => {})).entities;
  assert.deepEqual(result.turns[0].reply, { unknown: ["balance"], missing: ["cents"], collections: ["items"] });
});

test("an upgrade says on request that entries have no defaults", () => {
  const service = defineService({ name: "s", state: () => ({}), collections: { items: collection() }, commands: {} });
  const reply = (defaults: boolean) => {
    const turns = [{ answer: "$drover.upgrade", message: { collection: "items", keys: [], defaults }, now: 0 }];
    const entity = { id: "a", epoch: 1, version: 1, state: {}, turns };
    return JSON.parse(runTurns(service, "t", [entity], () => {})).entities[0].turns[0].reply;
  };
  assert.deepEqual([reply(false), reply(true)], [[], ["*"]]);
});
