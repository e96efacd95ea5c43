import assert from "node:assert/strict";
import { test } from "node:test";
import { defineService } from "../src/index.ts";
import { TestKit } from "../src/testing.ts";

test("Date, Map, Set and bigint read back equal, at any depth", async () => {
  const nested = () =>
    new Map<unknown, unknown>([
      [1n, new Set([new Date(5)])],
      ["a", [0n, 0, 2n ** 70n]],
    ]);
  for (const make of [nested, () => 0n, () => [new Date(0)], () => ({ a: { b: nested() }, c: new Set() })]) {
    const service = defineService({
      name: "t",
      state: (): unknown => null,
      commands: {
        set(turn) {
          turn.state = make();
        },
      },
      reads: { check: ({ state }) => assert.deepEqual(structuredClone(state), make()) },
    });
    const entity = new TestKit(service).entity(service, "a");
    await entity.ask("set");
    await entity.ask("check");
    assert.deepEqual(entity.state, make());
  }
});

test("changes within them are stored, and a field keeps the numeric type of the initial state", async () => {
  const service = defineService({
    name: "t",
    state: () => ({ cents: 0n, count: 0 as number | bigint, at: new Date(0), tags: new Set<number>(), by: new Map() }),
    commands: {
      pay: ({ state }) => Object.assign(state, { cents: state.cents + 1n, count: 1n }).cents,
      touch: ({ state }) => state.at.setTime(7),
      tag: ({ state }) => state.tags.add(1).size,
      put: ({ state }) => state.by.set(1, 2).size,
    },
  });
  const entity = new TestKit(service).entity(service, "a");
  entity.seed({ cents: 5, count: 0 }); // as a library without types has stored it
  for (const command of ["pay", "touch", "tag", "put"] as const) await entity.ask(command);
  assert.deepEqual(entity.state, { cents: 6n, count: 1, at: new Date(7), tags: new Set([1]), by: new Map([[1, 2]]) });
});
