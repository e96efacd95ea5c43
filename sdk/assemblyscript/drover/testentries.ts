// The collections of an entity in the test kit. It answers needs and enforces the limits as a node does.

import { MAX_READS } from "./collection";
import { fromJson, toJson } from "./convert";
import { Json } from "./json";
import { below, compare, SortedKeys, Span } from "./order";
import { parse } from "./reader";
import { spanOf, withSpan } from "./view";

const MAX_VALUE = 1 << 20;
const MAX_TURN_BYTES = 4 << 20;
const MAX_COLLECTIONS = 64;
const MAX_WRITES = 100_000;
const MAX_ROUNDS = 256;

export class Table {
  readonly texts: Map<string, string> = new Map();
  readonly keys: SortedKeys = new SortedKeys();
  /** What the current turn has asked for. */
  readonly selected: Set<string> = new Set();
  readonly spans: Span[] = [];

  /** Sets an entry, or deletes it if the text is empty. */
  put(key: string, text: string): void {
    if (text === "") this.texts.delete(key);
    else this.texts.set(key, text);
    this.keys.update(key, text !== "");
  }

  value(key: string): Json {
    return assert(parse(this.texts.get(key)));
  }

  size(key: string): i32 {
    return this.texts.has(key) ? String.UTF8.byteLength(this.texts.get(key)) : 0;
  }

  scan(need: Json): string[] {
    const span = spanOf(need);
    const limit = fromJson<i32>(need.get("limit"));
    const keys = this.keys.take(span, need.has("reverse"), limit);
    if (keys.length === limit && need.has("reverse")) span.from = keys[limit - 1];
    else if (keys.length === limit) span.to = keys[limit - 1].concat("\0");
    this.spans.push(span);
    return keys;
  }

  request(): Json {
    const entries = Json.array();
    const absent = Json.array();
    const keys = this.selected.values().sort(compare);
    for (let i = 0; i < keys.length; i++) {
      if (this.texts.has(keys[i])) entries.push(Json.array().push(toJson(keys[i])).push(this.value(keys[i])));
      else absent.push(toJson(keys[i]));
    }
    const ranges = Json.array();
    const spans = this.spans.sort((a, b) => compare(a.from, b.from));
    for (let i = 0; i < spans.length; ) {
      const span = spans[i];
      for (; i < spans.length && (span.to === "" || compare(spans[i].from, span.to) <= 0); i++) {
        if (span.to !== "" && below(span.to, spans[i].to)) span.to = spans[i].to;
      }
      ranges.push(withSpan(Json.object(), span));
    }
    const json = Json.object().set("count", toJson(this.texts.size));
    return json.set("entries", entries).set("absent", absent).set("ranges", ranges);
  }
}

export class Tables {
  /** The limit that the current turn has exceeded, or "". */
  exceeded: string = "";
  private tables: Map<string, Table> = new Map();
  private rounds: i32 = 0;
  private reads: i32 = 0;
  private bytes: i32 = 0;

  of(name: string): Table {
    if (!this.tables.has(name)) this.tables.set(name, new Table());
    return this.tables.get(name);
  }

  beginTurn(): void {
    this.exceeded = "";
    this.rounds = 0;
    this.reads = 0;
    this.bytes = 0;
    const tables = this.tables.values();
    for (let i = 0; i < tables.length; i++) {
      tables[i].selected.clear();
      tables[i].spans.length = 0;
    }
  }

  /** Returns the member `collections` of a request. */
  request(): Json {
    const json = Json.object();
    const names = this.tables.keys();
    for (let i = 0; i < names.length; i++) {
      if (this.of(names[i]).texts.size > 0) json.set(names[i], this.of(names[i]).request());
    }
    return json;
  }

  /** Adds the need of a turn to the next request. */
  fetch(need: Json): void {
    const table = this.of(need.get("collection").text);
    const keys = need.has("keys") ? fromJson<string[]>(need.get("keys")) : table.scan(need);
    for (let i = 0; i < keys.length; i++) {
      if (table.selected.has(keys[i])) continue;
      table.selected.add(keys[i]);
      this.reads++;
      this.bytes += String.UTF8.byteLength(keys[i]) + table.size(keys[i]);
    }
    this.limit(++this.rounds, MAX_ROUNDS, "round trips for the entries of a turn");
    this.limit(this.reads, MAX_READS, "entries read in a turn");
    this.limit(this.bytes, MAX_TURN_BYTES, "bytes read in a turn");
  }

  /** Applies the writes of a turn, or none of them if a node would refuse them. */
  apply(writes: Json[]): void {
    const texts = writes.map<string>((write) => (write.values.length > 2 ? write.values[2].toString() : ""));
    const counts = new Map<Table, i32>();
    let collections = this.tables.values().filter((table) => table.texts.size > 0).length;
    let written = 0;
    let replaced = 0;
    for (let i = 0; i < writes.length; i++) {
      const table = this.of(writes[i].values[0].text);
      const key = writes[i].values[1].text;
      const size = String.UTF8.byteLength(texts[i]);
      this.limit(size, MAX_VALUE, "bytes in a value");
      written += String.UTF8.byteLength(key) + size;
      replaced += table.size(key);
      const count = counts.has(table) ? counts.get(table) : table.texts.size;
      counts.set(table, count + i32(size > 0) - i32(table.texts.has(key)));
      collections += i32(counts.get(table) > 0) - i32(count > 0);
    }
    this.limit(writes.length, MAX_WRITES, "entries written in a turn");
    this.limit(written, MAX_TURN_BYTES, "bytes written in a turn");
    this.limit(replaced, MAX_TURN_BYTES, "bytes replaced or deleted in a turn");
    this.limit(collections, MAX_COLLECTIONS, "collections in an entity");
    if (this.exceeded !== "") return;
    for (let i = 0; i < writes.length; i++) this.of(writes[i].values[0].text).put(writes[i].values[1].text, texts[i]);
  }

  limit(amount: i32, most: i32, what: string): void {
    if (amount > most) this.exceeded = `${amount} ${what}: the limit is ${most}`;
  }
}
