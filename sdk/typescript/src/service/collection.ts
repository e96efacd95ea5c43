// A collection as a handler uses it: checks keys and bounds, and copies values.

import { copyState, equal, isObject } from "../json.ts";
import { type Collection, type Item, type Range, Refusal } from "./definition.ts";
import { droppedKeys, type Twins } from "./fields.ts";
import { intersect, prefixEnd } from "./order.ts";
import { MAX_KEY, MAX_READS } from "./protocol.ts";
import { pack, TYPES, unpack, VALUE } from "./stored.ts";
import { synchronous } from "./validate.ts";
import type { View } from "./view.ts";

function isUnicode(text: unknown): text is string {
  return typeof text === "string" && !/\p{Surrogate}/u.test(text);
}

function isKey(key: unknown): boolean {
  if (typeof key !== "string") throw new Refusal("bad-key", `a key must be a string, but its type is ${typeof key}`);
  return isUnicode(key) && key !== "" && Buffer.byteLength(key) <= MAX_KEY;
}

export function checkKey(key: string): string {
  if (!isKey(key)) throw new Refusal("bad-key", `a key must be a string of 1 to ${MAX_KEY} bytes of valid Unicode`);
  return key;
}

/** Returns a copy of a value in its stored form. */
export function packValue(value: unknown): unknown {
  if (isObject(value) && (TYPES in value || VALUE in value)) {
    throw new TypeError("keys that begin with $drover. are reserved: use another");
  }
  return pack(value, undefined, "value");
}

export class TurnCollection implements Collection<unknown> {
  readonly #view: View;
  /** In strict mode, the copies that were handed out since their key was last written. */
  readonly #copies: Map<string, unknown[]> | undefined;
  /** The latest copy of each entry that was read. */
  readonly #read = new Map<string, unknown>();
  /** For each entry that `set` has made lose a key, the text of the error. */
  readonly #losses = new Map<string, string>();
  readonly #name: string;
  readonly #twins: Twins | undefined;
  readonly #stored: Set<unknown> | undefined;
  readonly #upgrade: ((entry: unknown) => unknown) | undefined;

  /** `stored` enables strict mode. It collects the values that the turn sets, in any collection. */
  constructor(name: string, view: View, stored?: Set<unknown>, upgrade?: (entry: unknown) => unknown, twins?: Twins) {
    this.#name = name;
    this.#twins = twins;
    this.#upgrade = upgrade;
    this.#view = view;
    this.#stored = stored;
    this.#copies = stored && new Map();
  }

  /** In strict mode, throws if the turn has changed a copy and has not set it. */
  static checkCopies(collection: TurnCollection, name: string): void {
    for (const [key, copies] of collection.#copies ?? []) {
      const original = collection.#decode(key);
      if (copies.every((copy) => collection.#stored?.has(copy) || equal(copy, original))) continue;
      const entry = `the entry ${JSON.stringify(key)} of ${name}`;
      throw new TypeError(`a copy of ${entry} was changed, but not stored: call set, or change a clone of it`);
    }
  }

  static lossIn(collection: TurnCollection): string | undefined {
    return collection.#losses.values().next().value;
  }

  /** Stores entries as they are read. */
  static storeUpgraded(collection: TurnCollection, name: string, keys: string[]): void {
    for (const [key, value] of collection.getMany(keys)) {
      collection.set(key, value);
      if (!same(packValue(collection.#decode(key)), packValue(value))) throw unsettled(`the upgrade of ${name}`);
    }
  }

  get(key: string): unknown {
    if (!isKey(key)) return undefined;
    this.#view.require([key]);
    return this.#copy(key);
  }

  getMany(keys: Iterable<string>): Map<string, unknown> {
    if (typeof keys === "string") throw new TypeError("getMany takes a list of keys: use get for one");
    const valid = [...keys].filter(isKey);
    this.#view.require(valid);
    return new Map(valid.filter((key) => this.#view.value(key) !== undefined).map((key) => [key, this.#copy(key)]));
  }

  set(key: string, value: unknown): void {
    const [lost] = droppedKeys(this.#read.get(key), value, this.#place(key), this.#twins);
    this.#write(key, value);
    if (lost === undefined) return;
    this.#losses.set(
      key,
      `the entry ${JSON.stringify(key)} would lose its field ${JSON.stringify(lost)}: run the newer code, or copy ` +
        "the old value with ...; to drop the field, set it to undefined or call replace",
    );
  }

  replace(key: string, value: unknown): void {
    this.#write(key, value);
    this.#read.delete(key);
    this.#losses.delete(key);
  }

  #write(key: string, value: unknown): void {
    this.#view.write(checkKey(key), packValue(value));
    this.#copies?.delete(key);
    this.#stored?.add(value);
  }

  delete(key: string): void {
    if (isKey(key)) this.#view.write(key, undefined);
    this.#read.delete(key);
    this.#losses.delete(key);
    this.#copies?.delete(key);
  }

  count(): number {
    return this.#view.count();
  }

  range({ prefix = "", from = "", after = "", before = "", reverse, limit }: Range): Item<unknown>[] {
    if (!Number.isInteger(limit) || limit < 1 || limit > MAX_READS) {
      throw new TypeError(`the limit of a range must be an integer from 1 to ${MAX_READS}`);
    }
    if (![prefix, from, after, before].every(isUnicode)) {
      throw new Refusal("bad-key", "the bounds of a range must be strings of valid Unicode");
    }
    const bounds = intersect({ from, to: before }, { from: after && `${after}\0`, to: "" });
    const span = intersect(bounds, { from: prefix, to: prefixEnd(prefix) });
    return this.#view.range(span, Boolean(reverse), limit).map((key) => ({ key, value: this.#copy(key) }));
  }

  #place(key: string): string {
    return this.#twins ? this.#name + JSON.stringify(key) : "";
  }

  #copy(key: string): unknown {
    const value = this.#decode(key);
    if (isObject(value)) this.#twins?.add(value, this.#place(key));
    this.#read.set(key, value);
    this.#copies?.set(key, [...(this.#copies.get(key) ?? []), value]);
    return value;
  }

  #decode(key: string): unknown {
    const stored = this.#view.value(key);
    if (stored === undefined) return undefined;
    const value = unpack(copyState(stored, "value"));
    if (!this.#upgrade) return value;
    const upgraded = convert(this.#upgrade, value);
    const form = packValue(upgraded);
    if (!same(form, stored) && !same(packValue(convert(this.#upgrade, copyState(upgraded))), form)) {
      throw unsettled("the upgrade of a collection");
    }
    return upgraded;
  }
}

function convert(upgrade: (entry: unknown) => unknown, entry: unknown): unknown {
  const upgraded = synchronous(upgrade(entry), "the upgrade of a collection must be synchronous");
  if (upgraded === undefined) throw new TypeError("the upgrade of a collection must return the entry");
  return copyState(upgraded, "the upgraded entry");
}

/** Compares JSON forms, whatever the order of their members. */
function same(a: unknown, b: unknown): boolean {
  if (Array.isArray(a)) return Array.isArray(b) && a.length === b.length && a.every((item, i) => same(item, b[i]));
  if (!isObject(a) || !isObject(b)) return equal(a, b);
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => Object.hasOwn(b, key) && same(a[key], b[key]));
}

function unsettled(subject: string): TypeError {
  return new TypeError(`${subject} changes its own result: it must leave a present entry as it is`);
}
