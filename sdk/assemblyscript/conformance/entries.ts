// The operations on collections of sdk/conformance/README.md.

import { Collection, Fields, fromJson, Json, Outcome, Range, Turn, toJson } from "../drover";

export class Card {
  n: i64 = 0;

  fields(f: Fields): void {
    this.n = f.field("n", this.n);
  }
}

export const items = new Collection<Json>("items");
const others = new Collection<Json>("others");
export const cards = new Collection<Card>("cards");
const decks = new Collection<Card[]>("decks");

export function upgradeCard(card: Json): Json {
  if (card.has("old")) return Json.object().set("n", card.get("old"));
  const n = fromJson<i64>(card.get("n"));
  if (n < 0) return Json.object().set("n", toJson(n - 1));
  const reversed = Json.object();
  for (let i = card.keys.length - 1; i >= 0; i--) reversed.set(card.keys[i], card.values[i]);
  return reversed;
}

function text(operation: Json, name: string): string {
  return operation.has(name) ? operation.get(name).text : "";
}

function rangeOf(o: Json): Range {
  return {
    prefix: text(o, "prefix"),
    from: text(o, "from"),
    after: text(o, "after"),
    before: text(o, "before"),
    reverse: text(o, "reverse") === "true",
    limit: o.has("limit") ? fromJson<i32>(o.get("limit")) : 0,
  };
}

function run(turn: Turn, op: string, o: Json): Json {
  const collection = text(o, "other") === "true" ? others : items;
  const key = text(o, "key");
  if (op === "get") {
    const item = collection.get(turn, key);
    return item === null ? Json.array() : Json.array().push(item.value);
  }
  if (op === "many") return toJson(collection.getMany(turn, fromJson<string[]>(o.get("keys"))));
  if (op === "count") return toJson(collection.count(turn));
  if (op === "range") return toJson(collection.range(turn, rangeOf(o)));
  if (op === "set") collection.set(turn, key, o.get("value"));
  if (op === "delete") collection.delete(turn, key);
  if (op === "destroy") turn.delete();
  if (op === "rebuild") {
    cards.get(turn, key);
    cards.set(turn, key, { n: 0 });
  }
  if (op === "deal") {
    const rest = assert(decks.get(turn, key)).value.slice(1);
    for (let i = 0; i < rest.length; i++) rest[i].n++;
    decks.update(turn, key, rest);
  }
  if (op === "renew") {
    cards.get(turn, key);
    cards.replace(turn, key, { n: 0 });
  }
  if (op === "bump") {
    const card = cards.get(turn, key);
    cards.update(turn, key, { n: card === null ? 1 : card.value.n + 1 });
  }
  return Json.null();
}

export function runAll(turn: Turn, operations: Json[]): Outcome {
  const results = Json.array();
  for (let i = 0; i < operations.length; i++) {
    const op = text(operations[i], "op");
    if (op === "refuse" || op === "keep") return turn.refuse("no", "refused", op === "keep");
    if (op === "fail") return turn.fail("boom");
    results.push(run(turn, op, operations[i]));
  }
  return turn.reply(results);
}
