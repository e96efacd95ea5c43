// What the conformance cases for collections do not cover.

import { Collection, Fields, Json, Outcome, Service, Turn, toJson } from "../drover";
import { Entity, expect } from "../drover/testing";

export * from "../drover/exports";

class Empty {
  fields(_: Fields): void {}
}

const items = new Collection<Json>("items");
const numbers = new Collection<i32>("items");

function key(i: i32): string {
  return i.toString().padStart(5, "0");
}

function seeded(count: i32, handler: (state: Empty, message: i32, turn: Turn) => Outcome): Entity {
  const service = new Service<Empty>("box");
  service.command<i32>("run", handler);
  const entity = new Entity(service, "a");
  for (let i = 0; i < count; i++) entity.seedEntry("items", key(i), i);
  return entity;
}

function expectRefusal(entity: Entity, message: i32, code: string): void {
  expect(entity.attempt("run", message).get("refused").get("code"), `"${code}"`);
}

export function testRangesAndCountsFollowWrites(): void {
  const entity = seeded(1000, (_state, _, turn) => {
    assert(!turn.isNew && numbers.range(turn, { limit: 500 }).length === 500);
    for (let i = 1; i < 999; i++) numbers.delete(turn, key(i));
    const last = numbers.range(turn, { reverse: true, limit: 3 });
    expect(numbers.count(turn), "2");
    return turn.reply(last);
  });
  expect(entity.ask("run", 0), '[{"key":"00999","value":999},{"key":"00000","value":0}]');
  expect(entity.entries("items"), '{"00000":0,"00999":999}');
}

export function testValuesAreCopies(): void {
  const entity = seeded(0, (_state, _, turn) => {
    const value = Json.array();
    items.set(turn, "a", value);
    value.push(toJson(1));
    assert(items.get(turn, "a")).value.push(toJson(2));
    return turn.done();
  });
  entity.ask("run", 0);
  expect(entity.entries("items"), '{"a":[]}');
}

export function testEachTurnHasItsOwnId(): void {
  const entity = seeded(1, (_state, _, turn) => {
    numbers.set(turn, turn.turnId, 1);
    return turn.reply(numbers.count(turn));
  });
  expect(entity.ask("run", 0), "2");
  expect(entity.ask("run", 0), "3");
}

export function testSurrogatesAreBadKeys(): void {
  const entity = seeded(0, (_state, message, turn) => {
    if (message === 0) numbers.set(turn, "\ud800", 1);
    else numbers.range(turn, { prefix: "\udc00", limit: 1 });
    return turn.done();
  });
  expectRefusal(entity, 0, "bad-key");
  expectRefusal(entity, 1, "bad-key");
}

export function testTheKitEnforcesTheLimits(): void {
  const entity = seeded(10_002, (_state, message, turn) => {
    items.delete(turn, key(0));
    if (message === 0) items.set(turn, "a", toJson("x".repeat(1 << 20)));
    if (message === 1) for (let i = 0; i < 300; i++) items.get(turn, key(i));
    if (message === 2) for (let i = 0; i < 2; i++) items.range(turn, { reverse: i > 0, limit: 6000 });
    return turn.done();
  });
  for (let i = 0; i < 3; i++) expectRefusal(entity, i, "too-large");
  expect(entity.entries("items").size, "10002");
}

class Text {
  text: string = "";

  fields(f: Fields): void {
    this.text = f.field("text", this.text);
  }
}

export function testTheKitLimitsTheStateAndTheWork(): void {
  const service = new Service<Text>("box");
  service.command<i32[]>("run", (state, message, turn) => {
    const text = "x".repeat(message[1]);
    if (message[0] === 0) state.text = text;
    if (message[0] === 1) turn.append(text);
    if (message[0] === 2) for (let i = 0; i < message[1]; i++) turn.setAlarm(key(i), 0, 0);
    if (message[0] === 3) turn.setAlarm("a", 0, text);
    if (message[0] === 4) turn.tell("t", "a", "c", text);
    if (message[0] === 5) turn.send("t", "a", "c", 1, "done", toJson(text));
    return turn.done();
  });
  const limits = [(1 << 20) - 11, (1 << 20) - 2, 1000, (4 << 20) - 9, (5 << 20) - 265, (16 << 10) - 2];
  for (let i = 0; i < limits.length; i++) {
    const entity = new Entity(service, "a");
    entity.ask("run", [i, limits[i]]);
    assert(!entity.attempt("run", [i, limits[i] + 1]).has("reply"), i.toString());
  }
}
