// Compares a stored state with the initial state, which is all that a program knows of its type when it runs.

import { copyState, isObject } from "../json.ts";
import { VALUE } from "./stored.ts";

export interface Fields {
  unknown: string[];
  missing: string[];
  mistyped?: string[];
  /** The stored keys of objects that may be maps. They are data, so the next release cannot rename them. */
  keys?: string[];
  unreadable?: string;
  collections?: string[];
}

/** `deleted` has the JSON pointers of the keys that handlers have deleted. */
export function compareFields(stored: unknown, initial: unknown, deleted: readonly string[]): Fields {
  const fields: Fields = { unknown: [], missing: [] };
  const keys: string[] = [];
  const compare = (value: unknown, defaults: unknown, path: string): void => {
    if (!isObject(value) || !isObject(defaults) || Object.hasOwn(value, VALUE)) return;
    let lacksField = false;
    for (const [key, member] of Object.entries(defaults)) {
      const at = `${path}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`;
      if (Object.hasOwn(value, key)) {
        if (differInKind(value[key], member)) fields.mistyped = [...(fields.mistyped ?? []), key];
        compare(value[key], member, at);
      } else if (!deleted.includes(at)) {
        fields.missing.push(key);
        lacksField = true;
      }
    }
    const isRecord = lacksField || (path === "" && Object.keys(defaults).length > 0);
    for (const key of Object.keys(value)) {
      if (!Object.hasOwn(defaults, key) && !key.startsWith("$drover.")) (isRecord ? fields.unknown : keys).push(key);
    }
  };
  compare(stored, initial, "");
  if (keys.length > 0) fields.keys = keys;
  if (stored !== undefined && stored !== null && isObject(initial) && !isObject(stored)) {
    fields.unreadable = `want an object like the initial state, not a JSON ${jsonKind(stored)}`;
  }
  return fields;
}

function differInKind(stored: unknown, initial: unknown): boolean {
  if (initial === null || initial === undefined) return false;
  return stored === null ? ["array", "object"].includes(jsonKind(initial)) : jsonKind(stored) !== jsonKind(initial);
}

function jsonKind(value: unknown): string {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return "array";
  if (value instanceof Date) return "string";
  return typeof value === "bigint" ? "number" : typeof value;
}

type Members = Record<string, unknown>;

/** An object of a state, with keys that the initial state does not list at its place. */
export interface Extended {
  path: string[];
  object: Members;
  listed: Members;
}

/** `listed` is the initial state with its undefined members. An empty object in it stands for a map. */
export function findExtended(
  state: unknown,
  listed: unknown,
  path: string[] = [],
  found: Extended[] = [],
): Extended[] {
  if (!isObject(state) || !isObject(listed)) return found;
  const keys = Object.keys(listed);
  if (keys.length > 0 && Object.keys(state).some((key) => !Object.hasOwn(listed, key))) {
    found.push({ path, object: state, listed });
  }
  for (const key of keys) if (isObject(listed[key])) findExtended(state[key], listed[key], [...path, key], found);
  return found;
}

/** Describes the loss if a turn has built one of the objects anew from its listed keys, and so dropped another. */
export function lossIn(extended: readonly Extended[], state: unknown, twins?: Twins): string | undefined {
  for (const { path, object, listed } of extended) {
    const now = path.reduce((parent, key) => (isObject(parent) ? parent[key] : undefined), state);
    if (!isObject(now) || Object.keys(listed).some((key) => listed[key] !== undefined && !(key in now))) continue;
    const lost = droppedKeys(object, now, JSON.stringify(path), twins).find((key) => !Object.hasOwn(listed, key));
    if (lost === undefined) continue;
    return (
      `the turn would lose the stored field ${JSON.stringify([...path, lost].join("."))}, which state() does not ` +
      "list: run the newer code, or copy the old object with ...; to drop the field, set it to undefined"
    );
  }
  return undefined;
}

const TWIN = "$drover.twin.";
const isTwin = (key: string): boolean => key.startsWith(TWIN);

/** Finds the objects that a handler copies. A place names an object of the state, or an entry. */
export class Twins {
  adding = true;
  readonly #copied = new Set<string>();

  /** Repeats each member under a key that no program knows. Only a copy of the object then has such keys. */
  add(object: Members, place: string): void {
    for (const [key, value] of this.adding ? Object.entries(object) : []) {
      if (value !== undefined && !isTwin(key)) object[TWIN + place + key] = copyState(value);
    }
  }

  isCopy(now: Members, place: string): boolean {
    if (!this.adding) return this.#copied.has(place);
    const has = Object.keys(now).some((key) => key.startsWith(TWIN + place));
    if (has) this.#copied.add(place);
    return has;
  }
}

/** Returns the keys that a new object lacks. One that was deleted, or is set to undefined, is dropped on purpose. */
export function droppedKeys(old: unknown, now: unknown, place: string, twins?: Twins): string[] {
  if (old === now || !isObject(old) || !isObject(now) || twins?.isCopy(now, place)) return [];
  return Object.keys(old).filter((key) => old[key] !== undefined && !Object.hasOwn(now, key) && !isTwin(key));
}
