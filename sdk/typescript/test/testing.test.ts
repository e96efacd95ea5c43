import assert from "node:assert/strict";
import { test } from "node:test";
import { type Answer, defineService, Refusal } from "../src/index.ts";
import { TestKit } from "../src/testing.ts";

const stock = defineService({
  name: "stock",
  version: 2,
  state: () => ({ left: 1 }),
  upgrade: (old: number) => ({ left: old }),
  commands: {
    reserve({ state }) {
      if (state.left-- === 0) throw new Refusal("sold-out");
    },
  },
});

const order = defineService({
  name: "order",
  state: () => [] as string[],
  commands: {
    place(turn) {
      turn.send("stock", "tea", "reserve", null, { answer: "reserved" });
      turn.tell("stats", "all", "add", 1);
    },
    plan(turn) {
      turn.setAlarm("late", turn.now + 20);
      turn.setAlarm("early", turn.now + 10);
    },
  },
  alarms: {
    early: ({ state, now }) => state.push(`early at ${now}`),
    late: ({ state, now }) => state.push(`late at ${now}`),
  },
  answers: {
    reserved(turn, { refused }) {
      if (refused) turn.state.push(refused.code);
      else turn.effect("charge", 900, { answer: "paid" });
    },
    paid: ({ state }, { value }: Answer<string>) => state.push(`paid ${value}`),
  },
  effects: { charge: () => assert.fail("the bank is down") },
});

test("Sends, effects and their answers run before ask returns, and a key applies once", async () => {
  const kit = new TestKit([order, stock], { effects: { charge: async (cents: number) => `${cents} cents` } });
  const entity = kit.entity(order, "a");
  await Promise.all(["k", "k", "other"].map((key) => entity.ask("place", null, { key })));
  assert.deepEqual(entity.state, ["paid 900 cents", "sold-out"]);
  assert.deepEqual(kit.entity(stock, "tea").state, { left: 0 });
  assert.deepEqual(kit.sent[1], { type: "stats", id: "all", command: "add", message: 1 });
  assert.deepEqual(kit.effects, [{ type: "order", id: "a", name: "charge", message: 900 }]);
  await assert.rejects(entity.ask("plan", null, { key: "k" }), { name: "BadRequestError" });
});

test("alarms run in order, each at its time", async () => {
  const kit = new TestKit(order, { now: 100 });
  const entity = kit.entity(order, "a");
  await entity.ask("plan");
  await kit.advance(9);
  assert.deepEqual(entity.alarms, { early: 110, late: 120 });
  await kit.advance(50);
  assert.deepEqual([entity.state, entity.alarms, kit.now], [["early at 110", "late at 120"], {}, 159]);
});

test("an older state is upgraded, and a failing effect fails the test", async () => {
  const kit = new TestKit([order, stock]);
  kit.entity(stock, "tea").seed(5, 1);
  await assert.rejects(kit.entity(order, "a").ask("place"), /the bank is down/);
  assert.deepEqual(kit.entity(stock, "tea").state, { left: 4 });
});

test("a delete discards the alarms that were set before it, as a node does", async () => {
  const service = defineService({
    name: "t",
    state: () => 0,
    commands: {
      end(turn) {
        turn.setAlarm("before", 1e13);
        turn.delete();
        turn.setAlarm("after", 1e13);
      },
    },
    alarms: { before() {}, after() {} },
  });
  const entity = new TestKit([service]).entity(service, "a");
  await entity.ask("end");
  assert.deepEqual(entity.alarms, { after: 1e13 });
});

test("a delete discards the answers to earlier turns, as a node does", async () => {
  const service = defineService({
    name: "t",
    state: () => 0,
    commands: {
      start: (turn) => turn.send("t", "a", "end", null, { answer: "done" }),
      end: (turn) => turn.delete(),
    },
    answers: { done: (turn) => turn.state++ },
  });
  const entity = new TestKit([service]).entity(service, "a");
  await entity.ask("start");
  assert.equal(entity.state, undefined);
});

test("the kit limits attempts, cancels effects, and returns their context", async () => {
  const attempts: number[] = [];
  const service = defineService({
    name: "t",
    state: () => ({ log: [] as string[] }),
    commands: {
      go(turn) {
        turn.tell("t", "a", "stop");
        for (const id of ["x", "y"]) turn.effect("fail", null, { answer: "done", context: id, id, attempts: 2 });
      },
      stop: (turn) => turn.cancelEffect("y"),
    },
    effects: { fail: (_, { attempt }) => assert.fail(String(attempts.push(attempt))) },
    answers: { done: ({ state, context }, { refused }) => state.log.push(`${context} ${refused?.code}`) },
  });
  const entity = new TestKit(service).entity(service, "a");
  await entity.ask("go");
  assert.deepEqual(
    [entity.state?.log, attempts],
    [
      ["x gave-up", "y cancelled"],
      [1, 2],
    ],
  );
});

test("the kit keeps a log, and gives an effect its part", async () => {
  const seen: unknown[] = [];
  const room = defineService({
    name: "room",
    state: () => ({}),
    commands: {
      post: (turn, text: string) => turn.append(text),
      trim: (turn, position: number) => turn.trim(position),
      recall(turn) {
        turn.append("asked");
        turn.effect("recall", null, { logAfter: 2, answer: "recalled" });
      },
      delete: (turn) => turn.delete(),
    },
    answers: { recalled: (turn) => turn.append("answered") },
    effects: { recall: (_, { log }) => void seen.push(...log.map(({ value }) => value)) },
  });
  const a = new TestKit(room).entity(room, "a");
  for (const text of ["x", "y", "z"]) await a.ask("post", text);
  await a.ask("recall");
  assert.deepEqual(seen, ["z", "asked"]);
  await a.ask("trim", 4);
  await assert.rejects(a.ask("post", "x".repeat(1 << 20)), { code: "too-large" });
  assert.deepEqual(a.log, [{ position: 5, value: "answered" }]);
  await a.ask("delete");
  assert.deepEqual(a.log, []);
  assert.equal(await a.ask("post", "again"), 6);
});
