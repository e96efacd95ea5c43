// The collections of an entity in the test kit. It answers needs and enforces the limits as a node does.

import { RefusedError } from "./errors.ts";
import { parse, stringify } from "./json.ts";
import { below, compare, SortedKeys, type Span } from "./service/order.ts";
import {
  type CollectionInput,
  type EntityResult,
  MAX_COLLECTIONS,
  MAX_ENTRY,
  MAX_READS,
  MAX_ROUNDS,
  MAX_TURN_BYTES,
  MAX_WRITES,
  type Need,
  type Write,
} from "./service/protocol.ts";

const size = (text = "") => Buffer.byteLength(text);

export function limit(amount: number, most: number, what: string): void {
  if (amount > most) throw new RefusedError("too-large", `${amount} ${what}: the limit is ${most}`);
}

class Table {
  readonly texts = new Map<string, string>();
  readonly keys = new SortedKeys();
}

/** The part of a table that a turn has asked for. */
class Selection {
  readonly keys = new Set<string>();
  bytes = 0;
  readonly #spans: Span[] = [];
  readonly #table: Table;

  constructor(table: Table) {
    this.#table = table;
  }

  add(need: Need): void {
    for (const key of need.keys ?? this.#scan(need)) {
      if (!this.keys.has(key)) this.bytes += size(key) + size(this.#table.texts.get(key));
      this.keys.add(key);
    }
  }

  #scan({ from = "", to = "", reverse = false, limit = 1 }: Need): string[] {
    const keys = this.#table.keys.take({ from, to }, reverse, limit);
    const last = keys[limit - 1];
    if (last === undefined) this.#spans.push({ from, to });
    else this.#spans.push(reverse ? { from: last, to } : { from, to: `${last}\0` });
    return keys;
  }

  input(): CollectionInput {
    const { texts } = this.#table;
    const input: Required<CollectionInput> = { count: texts.size, entries: [], absent: [], ranges: [] };
    for (const key of [...this.keys].sort(compare)) {
      const text = texts.get(key);
      if (text === undefined) input.absent.push(key);
      else input.entries.push([key, parse(text)]);
    }
    for (const span of this.#spans.sort((a, b) => compare(a.from, b.from))) {
      const last = input.ranges.at(-1);
      if (!last || (last.to && compare(last.to, span.from) < 0)) input.ranges.push({ ...span });
      else if (last.to && below(last.to, span.to)) last.to = span.to;
    }
    return input;
  }
}

export class TestEntries {
  /** The collections that are not empty. */
  readonly #tables = new Map<string, Table>();

  /** Repeats a call until it has all the entries that it needs. */
  call(run: (collections: Record<string, CollectionInput>) => EntityResult | { need: Need[] }): EntityResult {
    const selections = new Map(Array.from(this.#tables, ([name, table]) => [name, new Selection(table)]));
    for (let rounds = 1; ; rounds++) {
      const result = run(Object.fromEntries(Array.from(selections, ([name, selection]) => [name, selection.input()])));
      if (!("need" in result)) return result;
      limit(
        rounds,
        MAX_ROUNDS,
        "round trips for the entries of a turn (use getMany, and turn.turnId for a random key)",
      );
      for (const need of result.need) selections.get(need.collection)?.add(need);
      let [entries, bytes] = [0, 0];
      for (const selection of selections.values()) {
        entries += selection.keys.size;
        bytes += selection.bytes;
      }
      limit(entries, MAX_READS, "entries read in a turn");
      limit(bytes, MAX_TURN_BYTES, "bytes read in a turn");
    }
  }

  /** Throws if a node would refuse the writes of a turn. */
  check(writes: Write[]): void {
    limit(writes.length, MAX_WRITES, "entries written in a turn");
    const counts = new Map(Array.from(this.#tables, ([name, table]) => [name, table.texts.size]));
    let [written, replaced] = [0, 0];
    for (const [name, key, value] of writes) {
      const before = size(this.#tables.get(name)?.texts.get(key));
      const after = value === undefined ? 0 : size(stringify(value));
      limit(after, MAX_ENTRY, "bytes in a value");
      written += size(key) + after;
      replaced += before;
      counts.set(name, (counts.get(name) ?? 0) + Math.sign(after) - Math.sign(before));
    }
    limit(written, MAX_TURN_BYTES, "bytes written in a turn");
    limit(replaced, MAX_TURN_BYTES, "bytes replaced or deleted in a turn");
    limit([...counts.values()].filter(Boolean).length, MAX_COLLECTIONS, "collections in an entity");
  }

  apply(writes: Write[]): void {
    for (const [name, key, value] of writes) {
      const table = this.#tables.get(name) ?? new Table();
      if (value === undefined) table.texts.delete(key);
      else table.texts.set(key, stringify(value));
      table.keys.update(key, value !== undefined);
      if (table.texts.size > 0) this.#tables.set(name, table);
      else this.#tables.delete(name);
    }
  }

  /** Returns a value in its stored form, or undefined. */
  get(name: string, key: string): unknown {
    const text = this.#tables.get(name)?.texts.get(key);
    return text && parse(text);
  }

  /** Returns the entries of a collection in key order, in their stored form. */
  all(name: string): [string, unknown][] {
    const texts = [...(this.#tables.get(name)?.texts ?? [])];
    return texts.sort(([a], [b]) => compare(a, b)).map(([key, text]) => [key, parse(text)]);
  }
}
