// What one call knows of an entity's collections: the entries that the node has sent, under the writes of the turns.
//
// A read of anything else records a need and stops the turn. The call is then answered with the needs alone, and the
// node repeats it with those entries. Here null stands for no entry, and no value is shared with a handler.

import { fromJson, toJson } from "./convert";
import { Json } from "./json";
import { below, rank, SortedKeys, Span } from "./order";
import { Resumable, setResumable } from "./resume";
import { Turn } from "./turn";
import { Writer } from "./writer";

export class Views {
  /** The needs of all turns so far, separated by commas. */
  readonly needs: Writer = new Writer();
  private views: View[] = [];

  constructor(
    private sent: Json,
    private call: Resumable,
  ) {}

  of(name: string): View {
    for (let i = 0; i < this.views.length; i++) {
      if (this.views[i].name === name) return this.views[i];
    }
    const view = new View(this, name);
    view.load(this.sent.get(name));
    this.views.push(view);
    return view;
  }

  /** It does not return. */
  stop(need: Json): void {
    if (this.needs.length > 0) this.needs.ascii(",");
    need.write(this.needs);
    setResumable(this.call);
    unreachable();
  }

  /** Keeps the turn's writes, and returns them. */
  commit(): Json {
    const writes = Json.array();
    for (let i = 0; i < this.views.length; i++) this.views[i].commit(writes);
    return writes;
  }

  /** Undoes the writes that are not committed. */
  rollBack(): void {
    for (let i = 0; i < this.views.length; i++) this.views[i].rollBack();
  }
}

/** A key that was sent, reported absent or written. */
export class Slot {
  value: Json | null = null;
  /** The value before the current turn. */
  committed: Json | null = null;
  /** Whether it is unknown if the node has an entry. */
  unresolved: bool = false;
  /** Whether a committed turn has written it. */
  written: bool = false;
  /** Whether the current turn has written it. */
  dirty: bool = false;
  /** The last turn that has read the value. */
  readBy: Turn | null = null;

  constructor(readonly key: string) {}
}

export class View {
  private slots: Map<string, Slot> = new Map();
  private dirty: Slot[] = [];
  /** The spans of which every stored entry was sent, in order, and their lower bounds. */
  private covered: Span[] = [];
  private starts: string[] = [];
  /** The number of unresolved slots. */
  private unresolved: i32 = 0;
  /** The count if no unresolved key is stored. */
  private size: i64 = 0;
  /** The keys that have a value. The first range builds it. */
  private sorted: SortedKeys | null = null;

  constructor(
    private views: Views,
    readonly name: string,
  ) {}

  load(sent: Json): void {
    if (sent.has("count")) this.size = fromJson<i64>(sent.get("count"));
    const entries = sent.get("entries").values;
    for (let i = 0; i < entries.length; i++) this.add(entries[i].values[0].text, entries[i].values[1]);
    const absent = sent.get("absent").values;
    for (let i = 0; i < absent.length; i++) this.add(absent[i].text, null);
    const ranges: Json[] = i64(entries.length) === this.size ? [Json.object()] : sent.get("ranges").values;
    for (let i = 0; i < ranges.length; i++) {
      this.covered.push(spanOf(ranges[i]));
      this.starts.push(this.covered[i].from);
    }
  }

  /** Stops the turn unless `find` can answer for all the keys. */
  require(keys: string[]): void {
    const missing: string[] = [];
    for (let i = 0; i < keys.length; i++) {
      if (!this.slots.has(keys[i]) && this.coverOf(keys[i]) === null) missing.push(keys[i]);
    }
    if (missing.length > 0) this.views.stop(this.need().set("keys", toJson(missing)));
  }

  /** Returns the slot of a key that has a value. */
  find(key: string): Slot | null {
    const slot = this.slots.has(key) ? this.slots.get(key) : null;
    return slot !== null && slot.value !== null ? slot : null;
  }

  count(): i64 {
    if (this.unresolved > 0) {
      const slots = this.slots.values().filter((slot) => slot.unresolved);
      this.views.stop(this.need().set("keys", toJson(slots.map<string>((slot) => slot.key))));
    }
    return this.size;
  }

  range(span: Span, reverse: bool, limit: i32): string[] {
    if (!below(span.from, span.to)) return [];
    const cover = reverse ? this.coverBelow(span.to) : this.coverOf(span.from);
    if (cover === null) this.needRange(span, reverse, limit);
    const known = span.intersect(assert(cover));
    const keys = this.sortedKeys().take(known, reverse, limit);
    if (keys.length < limit && (known.from !== span.from || known.to !== span.to)) {
      const rest = reverse ? new Span(span.from, known.from) : new Span(known.to, span.to);
      this.needRange(rest, reverse, limit - keys.length);
    }
    return keys;
  }

  write(key: string, value: Json | null): void {
    const isNew = !this.slots.has(key);
    const slot = isNew ? this.add(key, null) : this.slots.get(key);
    if (isNew && this.coverOf(key) === null) {
      slot.unresolved = true;
      this.unresolved++;
    }
    if (!slot.dirty) this.dirty.push(slot);
    slot.dirty = true;
    this.put(slot, value);
  }

  commit(writes: Json): void {
    for (let i = 0; i < this.dirty.length; i++) {
      const slot = this.dirty[i];
      const write = Json.array().push(toJson(this.name)).push(toJson(slot.key));
      writes.push(slot.value === null ? write : write.push(assert(slot.value)));
      slot.committed = slot.value;
      slot.written = true;
      slot.dirty = false;
    }
    this.dirty.length = 0;
  }

  rollBack(): void {
    while (this.dirty.length > 0) {
      const slot = this.dirty.pop();
      slot.dirty = false;
      this.put(slot, slot.committed);
      if (slot.written || !slot.unresolved) continue;
      this.slots.delete(slot.key);
      this.unresolved--;
    }
  }

  private add(key: string, value: Json | null): Slot {
    const slot = new Slot(key);
    slot.value = value;
    slot.committed = value;
    this.slots.set(key, slot);
    return slot;
  }

  private put(slot: Slot, value: Json | null): void {
    this.size += i64(value !== null) - i64(slot.value !== null);
    slot.value = value;
    if (this.sorted !== null) this.sortedKeys().update(slot.key, value !== null);
  }

  private sortedKeys(): SortedKeys {
    if (this.sorted !== null) return assert(this.sorted);
    const sorted = new SortedKeys();
    const slots = this.slots.values();
    for (let i = 0; i < slots.length; i++) sorted.update(slots[i].key, slots[i].value !== null);
    this.sorted = sorted;
    return sorted;
  }

  private coverOf(key: string): Span | null {
    let i = rank(this.starts, key);
    if (i === this.starts.length || this.starts[i] !== key) i--;
    return i >= 0 && below(key, this.covered[i].to) ? this.covered[i] : null;
  }

  /** Returns the covered span that reaches up to a bound. */
  private coverBelow(to: string): Span | null {
    const i = (to === "" ? this.starts.length : rank(this.starts, to)) - 1;
    return i >= 0 && (this.covered[i].to === "" || !below(this.covered[i].to, to)) ? this.covered[i] : null;
  }

  private needRange(span: Span, reverse: bool, missing: i32): void {
    const deleted = this.slots.values().filter((slot) => slot.value === null && (slot.dirty || slot.written));
    let limit = missing;
    for (let i = 0; i < deleted.length; i++) limit += i32(span.contains(deleted[i].key));
    const need = withSpan(this.need(), span).set("limit", toJson(limit));
    this.views.stop(reverse ? need.set("reverse", toJson(true)) : need);
  }

  private need(): Json {
    return Json.object().set("collection", toJson(this.name));
  }
}

export function spanOf(json: Json): Span {
  return new Span(json.has("from") ? json.get("from").text : "", json.has("to") ? json.get("to").text : "");
}

export function withSpan(json: Json, span: Span): Json {
  if (span.from !== "") json.set("from", toJson(span.from));
  return span.to === "" ? json : json.set("to", toJson(span.to));
}
