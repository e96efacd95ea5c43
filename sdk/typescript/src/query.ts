// The types of indexes and feeds.

/** A Date stands for its ISO string, as which it is stored. The query fails if the field has other times. */
export type IndexValue = string | number | bigint | boolean | Date | null;

/** Selects a range of an index. */
export interface Query {
  /** The values of the index's first fields. */
  equal?: readonly IndexValue[];
  /** The least value of the next field. */
  from?: NonNullable<IndexValue> | undefined;
  /** Only values of the next field below this one. */
  before?: NonNullable<IndexValue> | undefined;
  /** Only entities whose IDs begin with it. If it has a shard key, only one shard is read. */
  prefix?: string | undefined;
}

/** An entity that a query has found, or an entry of one of its collections. */
export interface Match<Fields = Record<string, unknown>> {
  id: string;
  /** The ID percent-encoded, if it is not UTF-8. */
  escapedId?: string;
  /** The key of the entry. */
  key?: string;
  /** The JSON of the index's `show`, by path. It has `"*truncated": true` if it lacks fields that exceed 1 KiB. */
  fields: Fields;
}

/** The present JSON of a state, or with `collection` of an entry. A feed calls its effect with an array of these. */
export interface Change<State = unknown, Value = unknown> {
  id: string;
  escapedId?: string;
  /** Apply the change only if this is greater than the last stamp for the same ID, collection and key. */
  stamp: string;
  deleted?: true;
  etag?: string;
  version?: number;
  state?: State;
  /** With `log = true`: the entries since the last delivery, and how many before them were trimmed. */
  log?: { position: number; cursor: string; value: unknown }[];
  gap?: number;
  collection?: string;
  key?: string;
  value?: Value;
}

export const plain = (value: IndexValue): unknown => (value instanceof Date ? value.toISOString() : value);

/** Rejects unknown options, because a query that ignored a misspelt condition would match too much. */
export function checkQuery(query: Query): void {
  const known = [
    "equal",
    "from",
    "before",
    "prefix",
    "after",
    "limit",
    "onSkipped",
    "onOutdated",
    "timeout",
    "signal",
  ];
  if (typeof query !== "object" || query === null || Array.isArray(query)) {
    throw new TypeError('a query must be an object, such as { equal: ["open"] }');
  }
  const unknown = Object.keys(query).find((name) => !known.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`a query has no option ${JSON.stringify(unknown)}: use equal, from, before and prefix`);
  }
  const { equal = [] } = query;
  if (!Array.isArray(equal)) throw new TypeError("equal must be an array of values");
  if (equal.includes(undefined)) throw new TypeError(`equal[${equal.indexOf(undefined)}] is undefined: give a value`);
}
