// What one call knows of an entity's collections: the entries that the node has sent, under the writes of the turns.
//
// A read of anything else records a need and stops the turn. The call is then answered with the needs alone, and the
// node repeats it with those entries. Values are in their stored form here, and undefined stands for no entry.

import { stringify } from "../json.ts";
import { below, compare, contains, intersect, partition, SortedKeys, type Span } from "./order.ts";
import type { CollectionInput, Need } from "./protocol.ts";

const quote = JSON.stringify;
const STOP = new Error("the turn is stopped, and runs again once the node has sent the entries that it reads");

export class Views {
  /** The needs of all turns so far, as JSON. */
  readonly needs = new Set<string>();
  /** The need that has stopped the current turn, or "". */
  stoppedBy = "";
  /** The number of sets and deletes in this call, including those that were undone. */
  writeCount = 0;
  readonly #inputs: Record<string, CollectionInput>;
  readonly #views = new Map<string, View>();

  constructor(inputs: Record<string, CollectionInput> = {}) {
    this.#inputs = inputs;
  }

  of(name: string): View {
    let view = this.#views.get(name);
    if (!view) {
      view = new View(this, name, this.#inputs[name] ?? { count: 0 });
      this.#views.set(name, view);
    }
    return view;
  }

  stop(need: Need): never {
    this.stoppedBy ||= quote(need);
    this.needs.add(this.stoppedBy);
    throw STOP;
  }

  /** Throws again if the handler has caught the stop. */
  checkRunning(): void {
    if (this.stoppedBy) throw STOP;
  }

  /** Keeps the turn's writes, and returns the member that they add to its outcome. */
  commit(): string {
    const views = [...this.#views.values()];
    const writes = views.flatMap((view) => view.writes());
    for (const view of views) view.commit();
    return writes.length > 0 ? `,"writes":[${writes}]` : "";
  }

  /** Undoes the writes that are not committed. */
  endTurn(): void {
    for (const view of this.#views.values()) view.rollBack();
    this.stoppedBy = "";
  }
}

export class View {
  readonly #views: Views;
  readonly #name: string;
  /** The current values of the keys that were sent, reported absent or written. */
  readonly #values: Map<string, unknown>;
  /** The spans of which every stored entry was sent, in order. */
  readonly #covered: Span[];
  /** The written keys of which it is unknown whether they are stored. */
  readonly #unresolved = new Set<string>();
  /** The count if no unresolved key is stored. */
  #count: number;
  /** The keys that the committed turns have written. */
  readonly #written = new Set<string>();
  /** The earlier values of the keys that the current turn has written. */
  readonly #undo = new Map<string, unknown>();
  /** The keys that have a value. The first range builds it. */
  #sorted: SortedKeys | undefined;

  constructor(views: Views, name: string, { count, entries = [], absent = [], ranges = [] }: CollectionInput) {
    this.#views = views;
    this.#name = name;
    this.#count = count;
    this.#values = new Map(entries);
    for (const key of absent) this.#values.set(key, undefined);
    this.#covered = (entries.length === count ? [{}] : ranges).map((span) => ({ from: "", to: "", ...span }));
  }

  /** Stops the turn unless `value` can answer for all the keys. */
  require(keys: string[]): void {
    const missing = keys.filter((key) => !this.#knows(key));
    if (missing.length > 0) this.#views.stop({ collection: this.#name, keys: [...new Set(missing)] });
  }

  value(key: string): unknown {
    return this.#values.get(key);
  }

  count(): number {
    if (this.#unresolved.size > 0) this.#views.stop({ collection: this.#name, keys: [...this.#unresolved] });
    return this.#count;
  }

  range(span: Span, reverse: boolean, limit: number): string[] {
    if (!below(span.from, span.to)) return [];
    const cover = reverse ? this.#coverBelow(span.to) : this.#coverOf(span.from);
    if (!cover) return this.#needRange(span, reverse, limit);
    if (!this.#sorted) {
      this.#sorted = new SortedKeys();
      for (const [key, value] of this.#values) this.#sorted.update(key, value !== undefined);
    }
    const known = intersect(span, cover);
    const keys = this.#sorted.take(known, reverse, limit);
    if (keys.length === limit || (known.from === span.from && known.to === span.to)) return keys;
    const rest = reverse ? { from: span.from, to: known.from } : { from: known.to, to: span.to };
    return this.#needRange(rest, reverse, limit - keys.length);
  }

  write(key: string, value: unknown): void {
    this.#views.writeCount++;
    if (!this.#knows(key)) this.#unresolved.add(key);
    if (!this.#undo.has(key)) this.#undo.set(key, this.value(key));
    this.#put(key, value);
  }

  /** Returns the current turn's writes as JSON. */
  writes(): string[] {
    return Array.from(this.#undo.keys(), (key) => {
      const value = this.value(key);
      return `["${this.#name}",${quote(key)}${value === undefined ? "" : `,${stringify(value)}`}]`;
    });
  }

  commit(): void {
    for (const key of this.#undo.keys()) this.#written.add(key);
    this.#undo.clear();
  }

  rollBack(): void {
    for (const [key, value] of this.#undo) {
      this.#put(key, value);
      if (this.#written.has(key) || !this.#unresolved.has(key)) continue;
      this.#unresolved.delete(key);
      this.#values.delete(key);
    }
    this.#undo.clear();
  }

  #put(key: string, value: unknown): void {
    this.#count += Number(value !== undefined) - Number(this.value(key) !== undefined);
    this.#values.set(key, value);
    this.#sorted?.update(key, value !== undefined);
  }

  #knows(key: string): boolean {
    return this.#values.has(key) || this.#coverOf(key) !== undefined;
  }

  #coverOf(key: string): Span | undefined {
    const span = this.#covered[partition(this.#covered, ({ from }) => compare(from, key) <= 0) - 1];
    return span && below(key, span.to) ? span : undefined;
  }

  /** Returns the covered span that reaches up to a bound. */
  #coverBelow(to: string): Span | undefined {
    const span = this.#covered[partition(this.#covered, ({ from }) => below(from, to)) - 1];
    return span && (span.to === "" || !below(span.to, to)) ? span : undefined;
  }

  #needRange(span: Span, reverse: boolean, missing: number): never {
    const written = [...new Set([...this.#written, ...this.#undo.keys()])];
    const deleted = written.filter((key) => this.value(key) === undefined && contains(span, key));
    return this.#views.stop({
      collection: this.#name,
      from: span.from || undefined,
      to: span.to || undefined,
      limit: missing + deleted.length,
      reverse: reverse || undefined,
    });
  }
}
