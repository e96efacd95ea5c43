// The requests of queries.

import { stringify } from "../json.ts";
import { checkQuery, type Match, plain, type Query } from "../query.ts";
import { checkName } from "../service/protocol.ts";
import type { CallOptions } from "./call.ts";
import { segment } from "./transport.ts";

export interface CountOptions extends Query, CallOptions {
  /** Makes the query partial. It gets the shards that are unavailable or outdated, whose matches may be missing. */
  onSkipped?: (shards: number[]) => void;
  /** Is called if a partial result may differ from reads, because upgrades are not stored. */
  onOutdated?: () => void;
}

export interface FindOptions extends CountOptions {
  /** The `next` of an earlier page. */
  after?: string | undefined;
  /** The size of a page: at most 1000, by default 100. */
  limit?: number | undefined;
}

export interface FindPage<Fields = Record<string, unknown>> {
  results: Match<Fields>[];
  /** Absent on the last page. */
  next?: string;
}

export function indexPath(type: string, index: string, count: boolean, options: FindOptions): string {
  checkQuery(options);
  const { equal, from, before, prefix, after, limit, onSkipped } = options;
  const query = new URLSearchParams();
  if (equal !== undefined) query.set("equal", stringify(equal.map(plain), "equal"));
  if (from !== undefined) query.set("from", stringify(plain(from), "from"));
  if (before !== undefined) query.set("before", stringify(plain(before), "before"));
  if (prefix) query.set("prefix", prefix);
  if (onSkipped) query.set("partial", "1");
  if (!count && after) query.set("after", after);
  if (!count && limit !== undefined) query.set("limit", String(limit));
  const path = `/indexes/${segment(checkName(type, "an entity type"))}/${segment(checkName(index, "an index"))}`;
  return `${path}${count ? "/count" : ""}?${query}`;
}
