// Sorts the shards of a type into pens. A pen is a grid of cells: those of a node, its standbys, or the homeless.

import type { ClusterEvent, Migration, ShardMap } from "../views";

export interface Pen {
  node: string; // empty: the shards without a home
  standby: boolean;
  /** Its own shards by number, and behind them those that are on their way here. */
  shards: number[];
  own: number;
}

export interface Scene {
  homes: string[];
  pens: Map<string, Pen>;
  /** The shards that wait for their node, or for their worker to start them. */
  waiting: Set<number>;
  starting: Set<number>;
  targets: Map<number, string>;
  progress: Map<number, number>;
  pinned: Set<number>;
}

export const penKey = (node: string, standby = false) => `${standby ? "standby" : "home"} ${node}`;
export const progressOf = (m: Migration) => (m.total ? Math.min(m.bytes / m.total, 1) : 0);

export function sceneOf(
  map: ShardMap,
  standbys: Map<number, string[]>,
  migrations: Migration[],
  pinned: number[] = [],
): Scene {
  const pens = new Map<string, Pen>();
  const penOf = (node: string, standby = false) => {
    const pen = pens.get(penKey(node, standby)) ?? { node, standby, shards: [], own: 0 };
    pens.set(penKey(node, standby), pen);
    return pen;
  };
  const homes = map.homes.map((home) => map.nodes[home] ?? "");
  const byHome = ["", ...map.nodes].map((node) => penOf(node));
  for (const [shard, home] of map.homes.entries()) byHome[home + 1]?.shards.push(shard);

  const copies = migrations.filter((m) => m.type === map.type && homes[m.shard] !== m.to);
  const building = copies.filter((m) => m.purpose === "standby");
  const unfinished = new Set(building.map((m) => `${m.shard} ${m.to}`));
  for (const [shard, nodes] of standbys) {
    for (const node of nodes) {
      if (node !== homes[shard] && !unfinished.has(`${shard} ${node}`)) penOf(node, true).shards.push(shard);
    }
  }
  for (const pen of pens.values()) pen.own = pen.shards.length;

  const targets = new Map([...copies.filter((m) => m.purpose === "move"), ...map.moving].map((m) => [m.shard, m.to]));
  for (const [shard, to] of targets) if (to) penOf(to).shards.push(shard);
  for (const { shard, to } of building) penOf(to, true).shards.push(shard);
  const progress = new Map(copies.filter((m) => m.total > 0).map((m) => [m.shard, progressOf(m)]));
  const starting = new Set(map.starting);
  const waiting = new Set([...map.waiting, ...starting]);
  return { homes, pens, waiting, starting, targets, progress, pinned: new Set(pinned) };
}

const TURNS = ["gap", "node_joined", "node_lost", "drain_begun", "drain_ended", "strategy_set"];
const TURNS_OF_TYPE = ["type_drain_begun", "type_drain_ended"];

/** originsOf says from which node shards have come since the nodes or a strategy last changed. */
export function originsOf(events: ClusterEvent[], type: string): Map<number, string> {
  const origins = new Map<number, string>();
  const turns = (e: ClusterEvent) => TURNS.includes(e.kind) || (e.type === type && TURNS_OF_TYPE.includes(e.kind));
  for (const e of events.slice(events.findLastIndex(turns) + 1)) {
    if (e.type !== type || (e.kind !== "shards_homed" && e.kind !== "shards_moved")) continue;
    if (e.summary || e.count !== e.shards?.length) return new Map(); // to mark some of them would mislead
    for (const { shard, from, to } of e.shards ?? []) if (from && from !== to) origins.set(shard, from);
  }
  return origins;
}

export function describe(scene: Scene, shard: number): string {
  const home = scene.homes[shard];
  if (!home) return `Shard ${shard} has no owner`;
  if (scene.starting.has(shard)) return `Shard ${shard} is starting on ${home}`;
  if (scene.waiting.has(shard)) return `Shard ${shard} is waiting for ${home}`;
  if (scene.targets.has(shard))
    return `Shard ${shard} is moving from ${home} to ${scene.targets.get(shard) || "another node"}`;
  return `Shard ${shard} is on ${home}${scene.pinned.has(shard) ? ", pinned" : ""}`;
}
