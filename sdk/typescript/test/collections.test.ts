import assert from "node:assert/strict";
import { test } from "node:test";
import { type Collection, collection, defineService, FailedError } from "../src/index.ts";
import { runTurns } from "../src/service/run.ts";
import { TestKit } from "../src/testing.ts";

/** Returns an entity with the keys 00000 and up, and a function that runs its argument as a turn. */
function seeded(count: number, value: unknown = 0) {
  let body: (items: Collection<unknown>) => unknown;
  const service = defineService({
    name: "box",
    state: () => ({}),
    collections: { items: collection() },
    commands: { run: ({ items }) => [body(items) ?? null], destroy: (turn) => turn.delete() },
  });
  const entity = new TestKit(service).entity(service, "a");
  entity.seedEntries(
    "items",
    keys(count).map((key) => [key, value]),
  );
  const run = async (next: typeof body) => {
    body = next;
    return (await entity.ask("run"))[0];
  };
  return { entity, run };
}

const keys = (count: number) => Array.from({ length: count }, (_, i) => String(i).padStart(5, "0"));

test("the kit reports a copy that is changed and not set", async () => {
  const { run } = seeded(2, { done: false });
  const finish = (value: unknown) => Object.assign(value as object, { done: true });
  const forgetful: Parameters<typeof run>[0][] = [
    (items) => finish(items.get("00000")),
    (items) => finish(items.getMany(["00001"]).get("00001")),
    (items) => items.range({ limit: 2 }).map(({ key, value }) => finish(value) && items.get(key)),
    (items) => [items.set("a", {}) ?? null, finish(items.get("a"))],
  ];
  for (const body of forgetful) await assert.rejects(run(body), /changed, but not stored/);
  await run((items) => items.set("b", finish(items.get("00000"))));
  await run((items) => items.set("00000", { ...finish(items.get("00000")) }));
  await run((items) => finish(items.get("00001")) && items.delete("00001"));
});

test("the ID of a turn is a key that stays the same while the turn fetches entries", async () => {
  const service = defineService({
    name: "box",
    state: () => ({}),
    collections: { items: collection<number>() },
    commands: {
      add: ({ items, turnId }) => items.set(turnId, items.get(turnId) ?? items.count()),
      guess: ({ items }) => items.get(crypto.randomUUID()) ?? null,
    },
  });
  const entity = new TestKit(service).entity(service, "a");
  for (let i = 0; i < 3; i++) await entity.ask("add");
  assert.deepEqual([...entity.entries("items").values()], [0, 1, 2]);
  await assert.rejects(entity.ask("guess"), /turnId for a random key/);
});

test("values are copies, and hold what a state can", async () => {
  const { entity, run } = seeded(0);
  await run((items) => {
    const value = [new Date(5), new Set([1n]), 2n ** 63n];
    items.set("__proto__", value);
    value.pop();
    (items.get("__proto__") as unknown[]).pop();
    items.set("__proto__", items.get("__proto__"));
  });
  assert.deepEqual([...entity.entries("items")], [["__proto__", [new Date(5), new Set([1n]), 2n ** 63n]]]);
  assert.equal(await run((items) => (items.get("__proto__") as [Date])[0].getTime()), 5);
  for (const value of [undefined, Number.NaN, { "$drover.types": "Date" }]) {
    await assert.rejects(
      run((items) => items.set("a", value)),
      FailedError,
    );
  }
  await assert.rejects(
    run((items) => items.set("\ud800", 1)),
    { code: "bad-key" },
  );
  await assert.rejects(
    run((items) => items.range({ after: "\ud800", limit: 1 })),
    { code: "bad-key" },
  );
  await entity.ask("destroy");
  assert.equal(entity.entries("items").size, 0);
});

test("ranges and counts follow the writes of a turn", async () => {
  const { run } = seeded(3000);
  const got = await run((items) => {
    items.range({ limit: 1500 });
    for (const key of keys(2000).slice(1)) items.delete(key);
    items.set("🐑", 1);
    items.set("\uffff", 1);
    const ranges = [items.range({ limit: 2 }), items.range({ reverse: true, limit: 2000 })];
    return [items.count(), ...ranges.map((range) => range.map(({ key }) => key))];
  });
  assert.deepEqual(got, [1003, ["00000", "02000"], ["🐑", "\uffff", ...keys(3000).slice(2000).reverse(), "00000"]]);
});

test("the kit enforces the limits", async () => {
  const small = seeded(10_001);
  const large = seeded(5, "x".repeat(1_000_000));
  const refused = (turn: Promise<unknown>) => assert.rejects(turn, { code: "too-large" });
  assert.equal(await small.run((items) => items.range({ limit: 10_000 }).length), 10_000);
  await refused(small.run((items) => items.getMany(keys(10_001)).size));
  await refused(small.run((items) => keys(257).map((key) => items.get(key))));
  await refused(small.run((items) => items.set("a", "x".repeat(1 << 20))));
  await refused(small.run((items) => keys(100_001).map((key) => items.delete(key)).length));
  await refused(large.run((items) => items.range({ limit: 5 }).length));
  await refused(large.run((items) => keys(5).map((key) => items.delete(key)).length));
  assert.equal(large.entity.entries("items").size, 5);
});

const board = defineService({
  name: "board",
  version: 2,
  state: () => ({}) as { cards?: Record<string, number> },
  upgrade: (old: { cards: Record<string, number> }) => old,
  collections: { cards: collection<number>() },
  migrate(state, turn) {
    for (const [id, card] of Object.entries(state.cards ?? {})) turn.cards.set(id, card);
    delete state.cards;
  },
  commands: {
    guess(turn, id: string) {
      try {
        return turn.cards.get(id);
      } catch {
        return -1;
      }
    },
  },
  reads: { count: (turn) => turn.cards.count() },
});

test("a caught stop still ends the turn, and is not logged", () => {
  const turns = [{ command: "guess", message: "a", now: 0 }];
  const entity = { id: "a", epoch: 1, collections: { cards: { count: 1 } }, turns };
  const answer = runTurns(board, "board", [entity], assert.ifError);
  assert.deepEqual(JSON.parse(answer).entities, [{ need: [{ collection: "cards", keys: ["a"] }] }]);
});

test("a read sees a migration, and a command stores it", async () => {
  const entity = new TestKit(board).entity(board, "a");
  entity.seed({ cards: { a: 7 } }, 1);
  assert.equal(await entity.ask("count"), 1);
  assert.deepEqual([entity.state, entity.entries("cards").size], [{ cards: { a: 7 } }, 0]);
  assert.equal(await entity.ask("guess", "a"), 7);
  assert.deepEqual([entity.state, ...entity.entries("cards")], [{}, ["a", 7]]);
});

test("invalid names are refused at definition", () => {
  for (const name of ["", "1a", "a.b", "a".repeat(65), "state", "id", "send", "nextPosition", "constructor"]) {
    const collections = { [name]: collection() };
    assert.throws(() => defineService({ name: "a", state: () => 0, collections, commands: {} }), TypeError, name);
  }
});

test("a key that is not a string is refused, not taken as absent", async () => {
  const { run } = seeded(0);
  await run((items) => items.set("5", 1));
  const key: string = JSON.parse("5");
  const refused = (turn: Promise<unknown>) => assert.rejects(turn, { code: "bad-key" });
  await refused(run((items) => items.get(key)));
  await refused(run((items) => items.getMany([key]).size));
  await refused(run((items) => items.delete(key)));
  await refused(run((items) => items.set(key, 2)));
});

test("an upgrade of entries needs a version, and may declare the older type", () => {
  type Card = { title: string };
  const cards = collection<Card>({
    upgrade: ({ name, ...card }: Card & { name?: string }) => (name === undefined ? card : { ...card, title: name }),
  });
  const definition = { name: "board", state: () => 0, collections: { cards }, commands: {} };
  assert.throws(() => defineService(definition), /raise version/);
  defineService({ ...definition, version: 2, upgrade: () => 0 });
});

test("a new entry raises the version of a state that its upgrade leaves as it is", () => {
  const service = defineService({
    name: "box",
    version: 2,
    state: () => 0,
    upgrade: () => 0,
    collections: { items: collection() },
    commands: { put: ({ items }) => items.set("a", 1) },
  });
  const turns = [{ command: "put", message: null, now: 0 }];
  const entities = [{ id: "a", epoch: 1, version: 1, state: 0, turns }];
  assert.match(runTurns(service, "box", entities, assert.ifError), /"version":2/);
});
