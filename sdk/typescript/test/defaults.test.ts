import assert from "node:assert/strict";
import { test } from "node:test";
import { type Collection, collection, defineService } from "../src/index.ts";
import { runTurns } from "../src/service/run.ts";

type State = Record<string, unknown>;

/** Returns a release with this initial state. It runs one command, which replies with the state that it leaves. */
function release(state: () => State, version = 1, upgrade = (old: State) => old) {
  let step: (state: State) => unknown;
  const service = defineService({
    name: "t",
    version,
    state,
    upgrade,
    commands: {
      run(turn) {
        step(turn.state);
        return turn.state;
      },
    },
  });
  return (stored: unknown, change: typeof step = () => {}): { stored: unknown; seen: unknown } => {
    step = change;
    const entity = {
      id: "a",
      epoch: 1,
      version: 1,
      state: structuredClone(stored),
      turns: [{ command: "run", now: 0 }],
    };
    const [result] = JSON.parse(runTurns(service, "t", [entity], () => {})).entities;
    return { stored: result.state, seen: result.turns[0].reply };
  };
}

test("a stored state gets new fields, also in nested objects and after an upgrade", () => {
  for (const version of [1, 2]) {
    const run = release(() => ({ n: 0, constructor: 100, a: { b: 1, c: 2 }, list: [1], none: { x: 1 } }), version);
    const { seen } = run({ n: 5, a: { b: 7 }, list: [], none: null });
    assert.deepEqual(seen, { n: 5, constructor: 100, a: { b: 7, c: 2 }, list: [], none: null });
  }
});

test("a deleted key stays deleted, even through a rollback, until it is set again", () => {
  const older = release(() => ({ n: 0 }));
  const newer = release(() => ({ n: 0, coupon: "welcome", stock: { "a/~b": 1 } }));
  let { stored } = newer(undefined, (state) => Object.assign(state, { coupon: undefined, stock: {} }));
  assert.deepEqual(newer(stored), { stored: undefined, seen: { n: 0, stock: {} } });
  stored = older(stored, (state) => Object.assign(state, { n: 1 })).stored;
  assert.deepEqual(newer(stored).seen, { n: 1, stock: {} });
  const full = { n: 1, coupon: "again", stock: { "a/~b": 2 } };
  assert.deepEqual(newer(stored, (state) => Object.assign(state, full)).stored, full);
  assert.equal(newer(full, (state) => Object.assign(state, { "$drover.deleted": [] })).stored, undefined);
});

test("a generated default is stored by the first command, even if that changes nothing", () => {
  let next = 0;
  const run = release(() => ({ n: 0, token: next++ }));
  for (const before of [undefined, { n: 5 }]) {
    const { stored, seen } = run(before);
    assert.deepEqual(run(stored), { stored: undefined, seen });
  }
});

test("a constant default is stored in an existing entity, but creates none", () => {
  const run = release(() => ({ n: 0, nested: { token: 1 } }));
  assert.deepEqual(run({ n: 5, nested: {} }).stored, { n: 5, nested: { token: 1 } });
  assert.equal(run(undefined).stored, undefined);
});

test("a key that an upgrade deletes does not come back", () => {
  const state = () => ({ n: 0, coupon: "welcome", stock: { apple: 5 }, limit: 100 });
  const upgrade = ({ coupon: _, ...old }: State) => ({ ...old, stock: {}, limit: old.limit });
  const run = release(state, 2, upgrade);
  const { stored, seen } = run({ n: 1, coupon: "welcome", stock: { apple: 2 } }, (now) =>
    Object.assign(now, { n: 2 }),
  );
  assert.deepEqual(seen, { n: 2, stock: {}, limit: 100 });
  assert.deepEqual(release(state)(stored).seen, seen);
  assert.deepEqual(run({ n: 1 }).seen, { ...state(), n: 1 });
});

function turnOf(state: () => State, stored: unknown, command: string, step: (state: State) => State = (old) => old) {
  const service = defineService({
    name: "t",
    state,
    commands: {
      run(turn) {
        turn.state = step(turn.state);
      },
    },
    reads: { peek: (turn) => turn.state },
  });
  const entity = { id: "a", epoch: 1, version: 1, state: structuredClone(stored), turns: [{ command, now: 0 }] };
  return JSON.parse(runTurns(service, "t", [entity], () => {})).entities[0];
}

test("today's date is stored when it is first seen, but a read creates no entity", () => {
  const state = () => ({ n: 0, day: new Date().toISOString().slice(0, 10), year: Math.floor(Date.now() / 3e10) });
  assert.deepEqual(turnOf(state, undefined, "run").state, state());
  assert.equal(turnOf(state, undefined, "peek").state, undefined);
  for (const lacking of [
    { n: 5, year: 1 },
    { n: 5, day: "" },
  ]) {
    const read = turnOf(state, lacking, "peek");
    assert.deepEqual(read.state, read.turns[0].reply);
  }
  assert.equal(turnOf(state, { day: "", year: 1 }, "peek").state, undefined, "a constant default");
});

test("a turn that builds an object anew does not drop a field of a newer release", () => {
  const state = () => ({ address: { city: "", note: undefined }, stock: {} });
  const stored = { address: { city: "a", note: "n", zip: 1 }, stock: { tea: 1 }, credit: 5 };
  const run = (step: (state: State) => State) => turnOf(state, stored, "run", step);
  assert.match(run((old) => ({ ...old, address: { city: "b" } })).turns[0].failed, /"address.zip"/);
  assert.match(run(({ address, stock }) => ({ address, stock })).turns[0].failed, /"credit"/);
  assert.deepEqual(run((old) => ({ ...old, stock: {} })).state, { ...stored, stock: {} });
  const dropped = run((old) => ({ ...old, address: { city: "b", zip: undefined } }));
  assert.deepEqual(dropped.state, { ...stored, address: { city: "b" } });
});

/** Ways to drop a key that keep every other one, whether the code knows it or not. */
const omissions: ((old: State) => State)[] = [
  ({ coupon: _, ...rest }) => rest,
  (old) => Object.fromEntries(Object.entries(old).filter(([, value]) => value !== "welcome")),
  (old) => {
    const copy = structuredClone(old);
    delete copy.coupon;
    return copy;
  },
];

test("a copy of a state may omit a key", () => {
  for (const omit of omissions) {
    const result = turnOf(() => ({ n: 0 }), { n: 1, coupon: "welcome", credit: 5 }, "run", omit);
    assert.deepEqual(result, { version: 1, state: { n: 1, credit: 5 }, turns: [{ reply: null }] });
  }
});

test("a copy of an entry may omit a key, but a new object may not", () => {
  const run = (step: (old: State) => State) => {
    const service = defineService({
      name: "t",
      state: () => ({ runs: 0 }),
      collections: { cards: collection<State>() },
      commands: {
        run(turn) {
          turn.cards.set("b", { n: ++turn.state.runs });
          turn.cards.set("a", omissions[0]?.(turn.cards.get("a") ?? {}) ?? {});
          turn.cards.set("c", step(turn.cards.get("c") ?? {}));
        },
      },
    });
    const card = { n: 1, coupon: "welcome", credit: 5 };
    const entries = ["a", "c"].map((key): [string, unknown] => [key, card]);
    const collections = { cards: { count: 2, entries } };
    const turns = [{ command: "run", now: 0 }];
    const entity = { id: "a", epoch: 1, version: 1, state: { runs: 0 }, collections, turns };
    return JSON.parse(runTurns(service, "t", [entity], () => {})).entities[0];
  };
  const kept = { n: 1, credit: 5 };
  for (const omit of omissions) {
    const { state, turns } = run(omit);
    assert.deepEqual(state, { runs: 1 });
    assert.deepEqual(turns[0].writes.sort(), [
      ["cards", "a", kept],
      ["cards", "b", { n: 1 }],
      ["cards", "c", kept],
    ]);
  }
  assert.equal(run(({ n, coupon, credit }) => ({ n, coupon, credit })).turns[0].failed, undefined);
  assert.match(run(({ n, coupon }) => ({ n, coupon })).turns[0].failed, /"c" would lose its field "credit"/);
});

function entryTurn(run: (turn: { cards: Collection<State>; context?: unknown }) => number | undefined) {
  const collections = { cards: collection<State>() };
  const service = defineService({ name: "t", state: () => ({}), collections, commands: { run: (turn) => run(turn) } });
  const entries = Object.entries<unknown>({ a: { n: 1, credit: 5 }, template: { n: 0 } });
  const turns = [{ command: "run", now: 0, context: [1, 2, 3] }];
  const entity = { id: "a", epoch: 1, version: 1, state: {}, collections: { cards: { count: 2, entries } }, turns };
  return JSON.parse(runTurns(service, "t", [entity], () => {})).entities[0].turns[0];
}

test("only a copy of the same entry may omit a key", () => {
  const other = entryTurn(({ cards }) => void cards.set("a", { ...cards.get("template"), n: cards.get("a")?.n }));
  assert.match(other.failed, /"credit"/);
  const branch = entryTurn(({ cards }) => {
    if (Object.keys(cards.get("a") ?? {}).length <= 2) cards.set("a", { n: 2 });
  });
  assert.match(branch.failed, /"credit"/);
});

test("each run of a turn gets the original context", () => {
  const { reply } = entryTurn(({ cards, context }) => {
    const { credit: _, ...rest } = cards.get("a") ?? {};
    cards.set("a", rest);
    return (context as number[]).shift();
  });
  assert.equal(reply, 1);
});
