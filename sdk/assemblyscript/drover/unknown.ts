// Keeps the stored fields that the code does not declare, so that a rollback does not erase a newer release's data.
// `known` is always `stored` as the code has read it and would write it.

import { Json, Kind } from "./json";

/** Reports whether `stored` has a member, at any depth, that `known` lacks. */
export function hasUnknown(stored: Json, known: Json): bool {
  if (!correspond(stored, known)) return false;
  for (let i = 0; i < stored.values.length; i++) {
    const inPlace = stored.kind === Kind.Array || (i < known.keys.length && known.keys[i] === stored.keys[i]);
    const at = inPlace ? i : known.keys.indexOf(stored.keys[i]);
    if (at < 0 || hasUnknown(stored.values[i], known.values[at])) return true;
  }
  return false;
}

/** Adds the names of the members, at any depth, that `value` has and `other` lacks. */
export function onlyIn(value: Json, other: Json, names: string[]): string[] {
  if (!correspond(value, other)) return names;
  for (let i = 0; i < value.values.length; i++) {
    const inPlace = value.kind === Kind.Array || (i < other.keys.length && other.keys[i] === value.keys[i]);
    const at = inPlace ? i : other.keys.indexOf(value.keys[i]);
    if (at >= 0) onlyIn(value.values[i], other.values[at], names);
    else if (!names.includes(value.keys[i])) names.push(value.keys[i]);
  }
  return names;
}

function correspond(stored: Json, known: Json): bool {
  return stored.kind === known.kind && (stored.kind !== Kind.Array || stored.values.length === known.values.length);
}

/** Returns `now` with the members that `stored` has and `known` lacks. */
export function merge(stored: Json, known: Json, now: Json): Json {
  if (now.kind !== known.kind || !hasUnknown(stored, known)) return now;
  return now.kind === Kind.Array
    ? mergeArrays(stored.values, known.values, now.values)
    : mergeObjects(stored, known, now);
}

function index(object: Json): Map<string, Json> {
  const members = new Map<string, Json>();
  for (let i = 0; i < object.keys.length; i++) members.set(object.keys[i], object.values[i]);
  return members;
}

function mergeObjects(stored: Json, known: Json, now: Json): Json {
  const before = index(known);
  const members = index(now);
  for (let i = 0; i < stored.keys.length; i++) {
    const key = stored.keys[i];
    if (before.has(key) !== members.has(key)) continue; // the turn has added or deleted it
    members.set(key, before.has(key) ? merge(stored.values[i], before.get(key), members.get(key)) : stored.values[i]);
  }
  const merged = Json.object();
  merged.keys = members.keys();
  merged.values = members.values();
  return merged;
}

/** An element keeps its fields if it is unchanged, or changed in place in an array of the same length. */
function mergeArrays(stored: Json[], known: Json[], now: Json[]): Json {
  const sameLength = now.length === known.length;
  const texts = now.map<string>((element) => element.toString());
  const sources = new Array<i32>(now.length).fill(-1);
  const free = new Array<bool>(known.length);
  const byText = new Map<string, i32[]>();
  for (let i = known.length - 1; i >= 0; i--) {
    const text = known[i].toString();
    free[i] = !sameLength || text !== texts[i];
    if (!free[i]) sources[i] = i;
    else if (byText.has(text)) byText.get(text).push(i);
    else byText.set(text, [i]);
  }
  for (let i = 0; i < now.length; i++) {
    if (sources[i] >= 0 || !byText.has(texts[i]) || byText.get(texts[i]).length === 0) continue;
    sources[i] = byText.get(texts[i]).pop();
    free[sources[i]] = false;
  }
  const merged = Json.array();
  for (let i = 0; i < now.length; i++) {
    const source = sources[i] < 0 && sameLength && free[i] ? i : sources[i];
    merged.push(source < 0 ? now[i] : merge(stored[source], known[source], now[i]));
  }
  return merged;
}

/** The objects that have the same known fields. */
class Objects {
  /** An unknown field of each one that has any. */
  unknown: string[] = [];
  /** The number of the others, by their text. */
  others: Map<string, i32> = new Map();

  count(text: string): i32 {
    return this.others.has(text) ? this.others.get(text) : 0;
  }
}

function countObjects(stored: Json, known: Json, census: Map<string, Objects>): Map<string, Objects> {
  if (!correspond(stored, known)) return census;
  if (stored.kind === Kind.Array) {
    for (let i = 0; i < stored.values.length; i++) countObjects(stored.values[i], known.values[i], census);
  }
  if (stored.kind !== Kind.Object) return census;
  const form = known.keys.join("\0");
  if (!census.has(form)) census.set(form, new Objects());
  const objects = census.get(form);
  const members = index(known);
  let unknown = -1;
  for (let i = 0; i < stored.keys.length; i++) {
    if (members.has(stored.keys[i])) countObjects(stored.values[i], members.get(stored.keys[i]), census);
    else unknown = i;
  }
  if (unknown >= 0) {
    objects.unknown.push(stored.keys[unknown]);
  } else {
    const text = known.toString();
    objects.others.set(text, objects.count(text) + 1);
  }
  return census;
}

/**
 * Returns an error, or "", for a change that leaves fewer objects of a form with unknown fields, and a new one without
 * any: it may have moved one.
 */
export function checkKept(stored: Json, known: Json, merged: Json, now: Json): string {
  if (!hasUnknown(stored, known)) return "";
  const before = countObjects(stored, known, new Map());
  const after = countObjects(merged, now, new Map());
  const forms = before.keys();
  for (let i = 0; i < forms.length; i++) {
    if (!after.has(forms[i])) continue;
    const was = before.get(forms[i]);
    const is = after.get(forms[i]);
    const texts = is.others.keys();
    for (let k = 0; k < texts.length && is.unknown.length < was.unknown.length; k++) {
      if (is.count(texts[k]) <= was.count(texts[k])) continue;
      const step = "run the newer code, or raise the version and add an upgrade";
      return `the change would lose the stored field "${was.unknown[0]}", which this code does not know: ${step}`;
    }
  }
  return "";
}
