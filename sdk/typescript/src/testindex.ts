// Answers queries in the test kit as a node does; see sdk/conformance/queries.json.

import { BadRequestError, RefusedError } from "./errors.ts";
import { isObject, stringify } from "./json.ts";
import { checkQuery, type Match, plain, type Query } from "./query.ts";
import { compare } from "./service/order.ts";

/** The definition of an index, with the keys of node.toml. */
export interface Index {
  on?: string;
  by: readonly string[];
  show?: readonly string[];
}

/** The JSON of a state or an entry. */
export interface Indexed {
  id: string;
  key?: string;
  value: unknown;
}

const RANKS: Record<string, number> = { boolean: 2, number: 3, bigint: 3, string: 4 };

/** Orders the types. It is 0 for a value that an index leaves out. */
const rank = (value: unknown): number => (value === null ? 1 : (RANKS[typeof value] ?? 0));

function order(a: unknown, b: unknown): number {
  if (typeof a === "string" && typeof b === "string") return compare(a, b);
  return rank(a) - rank(b) || Number((a as number) > (b as number)) - Number((a as number) < (b as number));
}

function lookUp(value: unknown, path: string): unknown {
  return path.split(".").reduce((at, name) => (isObject(at) && Object.hasOwn(at, name) ? at[name] : undefined), value);
}

function shownOf(show: readonly string[], value: unknown): Record<string, unknown> {
  let fields = {};
  let truncated = false;
  for (const path of show) {
    const field = lookUp(value, path);
    if (field === undefined) continue;
    const more = { ...fields, [path]: field };
    if (Buffer.byteLength(stringify(more)) <= 1024) fields = more;
    else truncated = true;
  }
  return truncated ? { ...fields, "*truncated": true } : fields;
}

function rowsOf({ by, show = [] }: Index, { value, ...name }: Indexed): { values: unknown[]; match: Match }[] {
  const found = by.map((path) => lookUp(value, path.replace(/^-/, "")));
  let rows: unknown[][] = [[]];
  for (const field of found) {
    const scalars = [...new Set([field].flat())].filter(rank);
    rows = rows.flatMap((row) => scalars.map((scalar) => [...row, scalar]));
  }
  if (rows.length > 100 || (rows.length > 0 && found.filter(Array.isArray).length > 1)) {
    throw new RefusedError("too-large", `${name.id}: an index takes one array of 100 elements`);
  }
  const fields = shownOf(show, value);
  return rows.map((values) => ({ values, match: { ...name, fields } }));
}

/** Throws if a new value exceeds a limit of the index that the old one does not. */
export function checkChange(index: Index, id: string, old: unknown, value: unknown): void {
  try {
    rowsOf(index, { id, value: old });
  } catch {
    return;
  }
  rowsOf(index, { id, value });
}

export function find(index: Index, items: Indexed[], query: Query): Match[] {
  if (!Array.isArray(index.by)) throw new TypeError('the kit needs the definition of the index: { by: ["status"] }');
  checkQuery(query);
  const { equal = [], from, before, prefix = "" } = query;
  const bounds = [from, before].filter((bound) => bound !== undefined).map(plain);
  if (equal.length + Math.sign(bounds.length) > index.by.length) {
    throw new BadRequestError(`the query has more values than the index has fields: ${index.by.join(", ")}`);
  }
  const selects = (values: unknown[], next = values[equal.length]) =>
    equal.every((value, i) => order(plain(value), values[i]) === 0) &&
    bounds.every((bound) => rank(bound) === rank(next)) &&
    (from === undefined || order(next, plain(from)) >= 0) &&
    (before === undefined || order(next, plain(before)) < 0);
  const byValues = (a: unknown[], b: unknown[]) =>
    index.by.map((path, i) => (path.startsWith("-") ? order(b[i], a[i]) : order(a[i], b[i]))).find(Boolean);
  return items
    .flatMap((item) => rowsOf(index, item))
    .filter(({ values, match }) => match.id.startsWith(prefix) && selects(values))
    .sort((a, b) => byValues(a.values, b.values) ?? compare(a.match.id, b.match.id)) // entries are in key order
    .map(({ match }) => match);
}
