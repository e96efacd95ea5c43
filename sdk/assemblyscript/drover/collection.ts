// A collection as a handler uses it: checks keys and bounds, and converts values.

import { Decoder, Fields, toJson } from "./convert";
import { Json, Kind, MAX_DEPTH } from "./json";
import { prefixEnd, Span } from "./order";
import { Turn } from "./turn";
import { checkKept, merge, onlyIn } from "./unknown";
import { Slot, View, Views } from "./view";

export const MAX_READS = 10_000;

/** Selects entries by key. All bounds apply together, and an empty one is no bound. */
export class Range {
  prefix: string = "";
  /** Inclusive. */
  from: string = "";
  /** Exclusive. */
  after: string = "";
  /** Exclusive. */
  before: string = "";
  /** Starts at the highest key. */
  reverse: bool = false;
  /** Required, from 1 to 10 000. */
  limit: i32 = 0;
}

/** An entry of a collection, with a copy of its value. */
export class Item<V> {
  constructor(
    public key: string,
    public value: V,
  ) {}

  fields(f: Fields): void {
    this.key = f.field("key", this.key);
    this.value = f.field<V>("value", this.value);
  }
}

/** An ordered map in each entity, of which a turn loads only the entries that it reads. */
export class Collection<V> {
  constructor(readonly name: string) {
    assert(isName(name), "a collection needs a name of up to 64 letters, digits, _ and -, with a letter first");
  }

  /** Returns an entry, or null if there is none. */
  get(turn: Turn, key: string): Item<V> | null {
    if (!isKey(key)) return null;
    const view = this.view(turn);
    view.require([key]);
    const slot = view.find(key);
    return slot === null ? null : new Item<V>(key, this.read(turn, slot));
  }

  /** Returns the entries that exist, after at most one round trip to the node. */
  getMany(turn: Turn, keys: string[]): Map<string, V> {
    const view = this.view(turn);
    view.require(keys.filter((key) => isKey(key)));
    const found = new Map<string, V>();
    for (let i = 0; i < keys.length; i++) {
      const slot = view.find(keys[i]);
      if (slot !== null) found.set(slot.key, this.read(turn, slot));
    }
    return found;
  }

  /**
   * Stores a copy. The turn is refused with "bad-key" unless the key is 1 to 512 bytes of valid Unicode. It fails if it
   * has read an entry under the key which has fields that `V` lacks, as after a rollback, and the value differs. Only
   * `update` and `replace` say whether those fields belong to the new value.
   */
  set(turn: Turn, key: string, value: V): void {
    this.write(turn, key, value, false);
  }

  /** Like `set`, for a changed copy of the entry that the turn has read: the fields that `V` lacks stay. */
  update(turn: Turn, key: string, value: V): void {
    this.write(turn, key, value, true);
  }

  private write(turn: Turn, key: string, value: V, isCopy: bool): void {
    if (!isKey(key)) {
      turn.force(turn.refuse("bad-key", "a key must be 1 to 512 bytes of valid Unicode"));
      return;
    }
    const view = this.view(turn);
    const slot = view.find(key);
    let json = copy(toJson<V>(value));
    if (slot !== null && slot.readBy === turn) {
      const stored = this.upgraded(turn, slot);
      const decoder = new Decoder();
      const known = decoder.decode<V>(stored); // it fails if the turn has read it as another type
      if (!decoder.failed) json = keepFields(turn, stored, toJson<V>(known), json, isCopy);
    }
    view.write(key, json);
    turn.wrote = true;
  }

  /** Like `set`, for a value that is unrelated to the previous one: it keeps none of that one's unknown fields. */
  replace(turn: Turn, key: string, value: V): void {
    this.delete(turn, key);
    this.set(turn, key, value);
  }

  /** Deletes an entry, if it exists. */
  delete(turn: Turn, key: string): void {
    if (!isKey(key)) return;
    this.view(turn).write(key, null);
    turn.wrote = true;
  }

  count(turn: Turn): i64 {
    return this.view(turn).count();
  }

  /** Returns entries in the order of their keys' UTF-8 bytes. */
  range(turn: Turn, range: Range): Item<V>[] {
    const items: Item<V>[] = [];
    if (range.limit < 1 || range.limit > MAX_READS) {
      turn.force(turn.fail("the limit of a range must be from 1 to 10000"));
    } else if (![range.prefix, range.from, range.after, range.before].every((bound) => isUnicode(bound))) {
      turn.force(turn.refuse("bad-key", "the bounds of a range must be valid Unicode"));
    } else {
      let span = new Span(range.from, range.before).intersect(new Span(range.prefix, prefixEnd(range.prefix)));
      if (range.after !== "") span = span.intersect(new Span(range.after.concat("\0"), ""));
      const view = this.view(turn);
      const keys = view.range(span, range.reverse, range.limit);
      for (let i = 0; i < keys.length; i++) {
        items.push(new Item<V>(keys[i], this.read(turn, assert(view.find(keys[i])))));
      }
    }
    return items;
  }

  private view(turn: Turn): View {
    const scope = assert(turn.scope);
    if (scope.views === null) scope.views = new Views(scope.entity.get("collections"), scope);
    return assert(scope.views).of(this.name);
  }

  private read(turn: Turn, slot: Slot): V {
    slot.readBy = turn;
    const decoder = new Decoder();
    const value = decoder.decode<V>(this.upgraded(turn, slot));
    if (decoder.failed) throw new Error(`cannot read a value of ${this.name}: ${decoder.error}`);
    return value;
  }

  /** Returns a copy of an entry in its present form. */
  private upgraded(turn: Turn, slot: Slot): Json {
    const json = copy(assert(slot.value));
    const convert = assert(turn.scope).converter(this.name);
    if (convert === null) return json;
    const upgraded = convert(json);
    const settled = same(upgraded, assert(slot.value)) || same(convert(copy(upgraded)), upgraded);
    if (!settled) failUnsettled(turn, this.name);
    return upgraded;
  }
}

/** Compares values, whatever the order of their members. */
function same(a: Json, b: Json): bool {
  if (a.kind !== b.kind || a.text !== b.text || a.values.length !== b.values.length) return false;
  for (let i = 0; i < a.values.length; i++) {
    const at = a.kind === Kind.Object && a.keys[i] !== b.keys[i] ? b.keys.indexOf(a.keys[i]) : i;
    if (at < 0 || !same(a.values[i], b.values[at])) return false;
  }
  return true;
}

function failUnsettled(turn: Turn, name: string): void {
  turn.force(turn.fail(`the upgrade of ${name} changes its own result: it must leave a present entry as it is`));
}

/** How the entries of a collection are brought to their present form. */
export abstract class EntryUpgrade {
  constructor(readonly convert: (entry: Json) => Json) {}

  /** Stores entries as they are read. */
  abstract store(turn: Turn, keys: string[]): void;
}

export class TypedEntryUpgrade<V> extends EntryUpgrade {
  constructor(
    private collection: Collection<V>,
    convert: (entry: Json) => Json,
  ) {
    super(convert);
  }

  store(turn: Turn, keys: string[]): void {
    const collection = this.collection;
    const found = collection.getMany(turn, keys);
    for (let i = 0; i < keys.length; i++) {
      if (!found.has(keys[i])) continue;
      const value = found.get(keys[i]);
      collection.update(turn, keys[i], value);
      if (same(toJson<V>(assert(collection.get(turn, keys[i])).value), toJson<V>(value))) continue;
      failUnsettled(turn, collection.name);
      return;
    }
  }
}

/** A field of type Json is not converted, so the handler would share it with the view. */
function copy(json: Json, depth: i32 = MAX_DEPTH): Json {
  if (json.kind < Kind.Array) return json;
  assert(depth > 0, "JSON may nest at most 128 levels deep");
  const result = new Json(json.kind, "");
  if (json.kind === Kind.Object) result.keys = json.keys.slice();
  result.values = json.values.slice();
  for (let i = 0; i < json.values.length; i++) result.values[i] = copy(json.values[i], depth - 1);
  return result;
}

function isUnicode(text: string): bool {
  for (let i = 0; i < text.length; i++) {
    const point = text.codePointAt(i);
    if (point > 0xffff) i++;
    else if ((point & 0xf800) === 0xd800) return false;
  }
  return true;
}

export function isKey(key: string): bool {
  return key.length > 0 && String.UTF8.byteLength(key) <= 512 && isUnicode(key);
}

function isName(name: string): bool {
  for (let i = 0; i < name.length; i++) {
    const isLetter = u32((name.charCodeAt(i) | 0x20) - 0x61) < 26;
    if (!isLetter && (i === 0 || !"0123456789_-".includes(name.charAt(i)))) return false;
  }
  return name.length > 0 && name.length <= 64;
}

/** Returns `now` with the unknown fields of the entry that the turn has read, or fails the turn. */
function keepFields(turn: Turn, stored: Json, known: Json, now: Json, isCopy: bool): Json {
  const unknown = onlyIn(stored, known, []);
  if (unknown.length > 0 && !isCopy && !same(known, now)) {
    const step = "run the newer code, or call update to keep the field or replace to drop it";
    turn.force(turn.fail(`the entry has the field "${unknown[0]}", which this code does not know: ${step}`));
  }
  const merged = merge(stored, known, now);
  const loss = checkKept(stored, known, merged, now);
  if (loss !== "") turn.force(turn.fail(loss));
  return merged;
}
