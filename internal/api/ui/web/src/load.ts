// Load in words. The leader computes the shares and levels.

import type { ClusterLoad, Levels, Load, Resource, ShardLoad } from "./views";
import { bytes, figure } from "./words";

export const RESOURCES = {
  rate: { name: "Traffic", amount: (n: number) => `${figure(n)} msg/s`, share: "rateShare", ranking: "busiest" },
  bytes: { name: "Bytes", amount: bytes, share: "bytesShare", ranking: "largest" },
} as const;

export const EACH_RESOURCE: Resource[] = ["rate", "bytes"];

export const shareOf = (load: Load | undefined, by: Resource) => load?.[RESOURCES[by].share];
export const loadOf = (row: ShardLoad, by: Resource) => (by === "rate" ? row.meanRate : row[by]);
export const isHot = (load?: Load) => EACH_RESOURCE.some((by) => shareOf(load, by)?.hot);

/** levelText names the values of a level. */
export function levelText({ by, bounds }: Levels, level: number): string {
  const { amount } = RESOURCES[by];
  const [from, to] = [bounds[level - 1], bounds[level]];
  if (from === undefined) return `under ${amount(to ?? 0)}`;
  if (to === undefined) return `${amount(from)} or more`;
  if (by === "bytes") return `${amount(from)} to ${amount(to)}`;
  return from === to - 1 ? amount(from) : `${figure(from)} to ${amount(to - 1)}`;
}

/** shardText gives a shard's load exactly if it is ranked, and otherwise by its level. */
export function shardText(load: ClusterLoad | undefined, levels: Levels, shard: number): string {
  const { amount, ranking } = RESOURCES[levels.by];
  const row = load?.[ranking].find((row) => row.type === levels.type && row.shard === shard);
  return row ? amount(loadOf(row, levels.by)) : levelText(levels, Number(levels.shards[shard] ?? 0));
}
