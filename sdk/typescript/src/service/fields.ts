// Compares a stored state with the initial state, which is all that a program knows of its type when it runs.

import { isObject } from "../json.ts";
import { VALUE } from "./stored.ts";

export interface Fields {
  unknown: string[];
  missing: string[];
  mistyped?: string[];
}

/** `deleted` has the JSON pointers of the keys that handlers have deleted. */
export function compareFields(stored: unknown, initial: unknown, deleted: readonly string[]): Fields {
  const fields: Fields = { unknown: [], missing: [] };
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
    // Any other object may be a map, whose keys are data.
    if (!lacksField && (path !== "" || Object.keys(defaults).length === 0)) return;
    fields.unknown.push(...Object.keys(value).filter((k) => !Object.hasOwn(defaults, k) && !k.startsWith("$drover.")));
  };
  compare(stored, initial, "");
  return fields;
}

function differInKind(stored: unknown, initial: unknown): boolean {
  return stored !== null && initial !== null && initial !== undefined && jsonKind(stored) !== jsonKind(initial);
}

function jsonKind(value: unknown): string {
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return "array";
  if (value instanceof Date) return "string";
  return typeof value === "bigint" ? "number" : typeof value;
}
