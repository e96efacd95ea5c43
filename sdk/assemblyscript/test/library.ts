// What the conformance cases do not cover.

import { Fields, fromJson, Json, parse, Service, toJson } from "../drover";
import { Decoder } from "../drover/convert";
import { Entity, expect, START } from "../drover/testing";
import { merge } from "../drover/unknown";
import { Writer } from "../drover/writer";

export * from "./collections";

function read<T>(text: string): T {
  return fromJson<T>(assert(parse(text)));
}

function errorOf<T>(text: string): string {
  const decoder = new Decoder();
  decoder.decode<T>(assert(parse(text)));
  return decoder.failed ? decoder.error : "";
}

class Order {
  paid: bool = false;
  price: f64 = 0;
  counts: Map<string, u8[]> = new Map();
  note: string | null = null;
  next: Order | null = null;

  fields(f: Fields): void {
    this.paid = f.field("paid", this.paid);
    this.price = f.optional("price", this.price);
    this.counts = f.optional("counts", this.counts);
    this.note = f.field<string | null>("note", this.note);
    this.next = f.field<Order | null>("next", this.next);
  }
}

export function testJsonPassesThroughUnchanged(): void {
  const text = '{"a":[0.10,1e400,-9223372036854775809,true,null,{}],"\\"\\\\\\u0001":"é世\\ud83d"}';
  expect(assert(parse(text)), text);
  assert(read<string>('"\\uD83D\\udc11🐑\\n\\/"') === "🐑🐑\n/");
}

export function testInvalidJsonIsRefused(): void {
  const texts = [
    "",
    "01",
    "1.",
    "-",
    "[1,]",
    '{"a"}',
    "nul",
    "1 2",
    '"\n"',
    '"\\x"',
    '"\\u12"',
    '"a',
    "[".repeat(9000),
  ];
  for (let i = 0; i < texts.length; i++) assert(parse(texts[i]) === null, texts[i]);
}

export function testIntegersAreExactAndInRange(): void {
  expect(read<u64>("18446744073709551615"), "18446744073709551615");
  expect(read<i8[]>("[-128,127]"), "[-128,127]");
  assert(errorOf<u64>("18446744073709551616") !== "");
  assert(errorOf<i64>("9223372036854775808") !== "");
  assert(errorOf<i8>("-129") !== "");
  assert(errorOf<u32>("-1") !== "");
}

export function testClassesConvertBothWays(): void {
  const inner = '{"paid":false,"price":0.0,"counts":{},"note":"n","next":null}';
  expect(
    read<Order>('{"paid":true,"x":1,"price":1.5,"counts":{"a":[1]},"next":{"paid":false,"note":"n"}}'),
    `{"paid":true,"price":1.5,"counts":{"a":[1]},"note":null,"next":${inner}}`,
  );
  assert(errorOf<Order>("{}") === "want true or false at $.paid");
  assert(errorOf<Order>('{"paid":true,"counts":{"a":[1,256]}}') === "want an integer (u8) at $.counts.a[1]");
}

function service(): Service<Order> {
  const service = new Service<Order>("test");
  service.command<i32>("big", (_, length, turn) => turn.reply("x".repeat(length)));
  service.read<Json>("peek", (order, _, turn) => turn.reply(order.price++));
  service.alarm<f64>("tick", (order, step, turn) => {
    order.price += step;
    turn.setAlarm("tick", turn.now + 1000, step);
    return turn.done();
  });
  service.command<Json>("start", (_order, _, turn) => {
    turn.setAlarm("tick", turn.now + 1000, 1);
    turn.send("other", "b", "add", Json.null());
    return turn.done();
  });
  service.command<Json>("end", (_order, _, turn) => {
    turn.setAlarm("before", turn.now + 1, 1);
    turn.delete();
    turn.setAlarm("after", turn.now + 1, 1);
    return turn.done();
  });
  service.command<u8[]>("share", (order, list, turn) => {
    order.counts.set("a", list).set("b", list);
    return turn.done();
  });
  service.command<u8>("push", (order, n, turn) => turn.reply(order.counts.get("a").push(n)));
  service.answer<string>("paid", (_, answer, turn) => turn.reply(answer.refused ? "refused" : answer.value));
  return service;
}

export function testAReadCannotChangeTheState(): void {
  const entity = new Entity(service(), "a");
  assert(entity.attempt("peek", 0).has("failed") && entity.version === 0);
}

export function testAFullAnswerLeavesTheRemainingTurns(): void {
  const turn = '{"command":"big","message":4200000,"now":0}';
  const request = new Writer().ascii(`{"v":1,"op":"turns","entities":[{"epoch":1,"turns":[${turn},${turn}]}]}`);
  const answer = new Writer();
  service().handle(request.start, request.length, answer);
  assert(answer.length > 4200000 && answer.length < 4300000);
}

export function testTheKitRunsAlarmsAndAnswers(): void {
  const entity = new Entity(service(), "a");
  entity.ask("start", 0);
  expect(entity.sends, '[{"type":"other","id":"b","command":"add","message":null}]');
  entity.advance(3500);
  expect(entity.state.get("price"), "3.0");
  expect(entity.alarms.get("tick").get("at"), (START + 4000).toString());
  expect(entity.answer("paid", "yes"), '{"reply":"yes"}');
  expect(entity.answerRefused("paid", "no"), '{"reply":"refused"}');
  entity.state = toJson("text");
  assert(entity.attempt("start", 0).has("failed"));
}

export function testADeleteDiscardsOnlyTheAlarmsBeforeIt(): void {
  const entity = new Entity(service(), "a");
  expect(entity.attempt("end", 0).get("alarms").keys, '["after"]');
  expect(entity.alarms.keys(), '["after"]');
}

export function testABatchBehavesLikeSingleTurns(): void {
  const turns = '{"command":"share","message":[],"now":0},{"command":"push","message":1,"now":0}';
  const request = new Writer().ascii(`{"v":1,"op":"turns","entities":[{"epoch":1,"turns":[${turns}]}]}`);
  const answer = new Writer();
  service().handle(request.start, request.length, answer);
  expect(read<Json>(answer.toString()).get("entities").values[0].get("state").get("counts"), '{"a":[1],"b":[]}');
}

export function testUnknownFieldsFollowTheirElement(): void {
  const stored = read<Json>('{"a":[{"n":1,"x":1},{"n":2,"x":2}]}');
  const known = read<Json>('{"a":[{"n":1},{"n":2}]}');
  expect(merge(stored, known, read<Json>('{"a":[{"n":2},{"n":1}]}')), '{"a":[{"n":2,"x":2},{"n":1,"x":1}]}');
  expect(merge(stored, known, read<Json>('{"a":[{"n":2},{"n":2}]}')), '{"a":[{"n":2,"x":1},{"n":2,"x":2}]}');
  expect(merge(stored, known, read<Json>('{"a":[{"n":2},{"n":3}]}')), '{"a":[{"n":2,"x":2},{"n":3}]}');
  expect(merge(stored, known, read<Json>('{"a":[{"n":2}]}')), '{"a":[{"n":2,"x":2}]}');
  expect(merge(stored, known, read<Json>('{"b":[{"n":1}]}')), '{"b":[{"n":1}]}');
}

export function testTheKitKeepsALog(): void {
  const room = new Service<Order>("room");
  room.command<string>("post", (_, text, turn) => {
    if (text === "last") turn.trim(1);
    if (text === "delete") turn.delete();
    return turn.reply(turn.append(text));
  });
  const entity = new Entity(room, "a");
  entity.ask("post", "first");
  entity.ask("post", "last");
  expect(entity.log, '[{"position":2,"value":"last"}]');
  entity.ask("post", "delete");
  expect(entity.log, "[]");
  expect(entity.ask("post", "again"), "4");
}
