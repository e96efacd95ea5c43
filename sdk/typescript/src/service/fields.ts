// Compares a stored state with the initial state, which is all that a program knows of its type when it runs.

import { isObject } from "../json.ts";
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
