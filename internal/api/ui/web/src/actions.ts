// What an operator can do from the page, and what each deed will bring about.

import { url } from "./api";
import type { Cluster, ClusterNode } from "./cluster";
import type { Shadow, ShardedType, ShardKey, Strategy, Worker } from "./views";
import { count, figure, list } from "./words";

export interface Action {
  verb: string;
  title: string;
  effects: string[];
  path: string;
  body?: { revision: number };
  /** The state that it stores. */
  preview?: string;
  /** A danger that the operator has to accept first. */
  risk?: string;
  /** Replaces the POST to path. It returns a remark if the action has succeeded only in part. */
  send?(): Promise<string | undefined>;
}

function stateOnMove({ name, persistence, proxy, workers }: ShardedType): string {
  if (workers) return `A shard of ${name} stops on its worker before it starts on another.`;
  if (proxy) return `Keys of ${name} that move are released by their server, and their clients reconnect.`;
  switch (persistence) {
    case "memory":
      return `Entities of ${name} are not persisted, so those that move lose their state.`;
    case "postgres":
      return `Entities of ${name} reload their state from PostgreSQL.`;
    case "embedded":
      return `The state of ${name} is copied first, while the shard keeps serving requests. No data is lost.`;
  }
  return `This node does not know whether entities of ${name} persist their state.`;
}

export function pause(paused: boolean): Action {
  if (paused) {
    const effects = ["Strategies may move shards again, starting with the next rebalance."];
    return { verb: "Resume", title: "Resume rebalancing", effects, path: "cluster/resume" };
  }
  const effects = [
    "No strategy moves a shard until you resume.",
    "Shards without an owner are still allocated. Drains, pins and manual moves continue.",
  ];
  return { verb: "Pause", title: "Pause rebalancing", effects, path: "cluster/pause" };
}

export function drain(c: Cluster, { name, state, shards }: ClusterNode): Action {
  const path = url`cluster/drain?node=${name}`;
  if (state === "draining") {
    const effects = [`Node ${name} can receive shards again.`];
    return { verb: "Stop draining", title: `Stop draining node ${name}`, effects, path: `${path}&on=false` };
  }
  const others = c.nodes.filter((node) => node.state === "up" && node.name !== name).map((node) => node.name);
  const effects = [
    others.length
      ? `Node ${name} hands off its ${count(shards, "shard")}. Remaining nodes: ${list(others)}.`
      : `No other node is up to take its ${count(shards, "shard")}, and new shards cannot be allocated.`,
    "The node keeps running, but receives no shards until you stop the drain.",
    ...c.overview.types.filter((type) => !type.workers).map(stateOnMove),
  ];
  return { verb: "Drain", title: `Drain node ${name}`, effects, path };
}

export const drainsType = (node: ClusterNode, type: ShardedType) =>
  !!node.drainingTypes?.some((drained) => drained.type === type.name);

export function drainType(node: ClusterNode, type: ShardedType): Action {
  const path = url`cluster/drain?node=${node.name}&type=${type.name}`;
  if (drainsType(node, type)) {
    const title = `Stop draining type ${type.name} from node ${node.name}`;
    const effects = [`Node ${node.name} can receive shards of ${type.name} again, unless the whole node is draining.`];
    return { verb: "Stop draining type", title, effects, path: `${path}&on=false` };
  }
  const effects = [
    `Node ${node.name} hands off its shards and standbys of ${type.name}, and receives no new ones.`,
    "It still routes messages for the type, and keeps its other types.",
    stateOnMove(type),
  ];
  return { verb: "Drain type", title: `Drain type ${type.name} from node ${node.name}`, effects, path };
}

export function drainWorker(type: string, { name, drained, forbidden, shards }: Worker): Action {
  const path = url`cluster/drain?node=${name}&type=${type}`;
  if (drained) {
    const effects = [
      forbidden ? "It still gets no shards while the rule require forbids it." : "It can receive shards again.",
    ];
    return { verb: "Stop draining", title: `Stop draining worker ${name}`, effects, path: `${path}&on=false` };
  }
  const effects = [`It hands off its ${count(shards, "shard")}, and receives no new ones until its process ends.`];
  return { verb: "Drain", title: `Drain worker ${name}`, effects, path };
}

/** shardPath is the route of an operation on a shard. A name goes into the query. */
export function shardPath(type: ShardedType, shard: ShardKey, verb: string, node = ""): string {
  const query = node && url`node=${node}`;
  if (typeof shard === "string")
    return url`cluster/shards/${type.name}/${verb}?name=${shard}` + (query && `&${query}`);
  return url`cluster/shards/${type.name}/${shard}/${verb}` + (query && `?${query}`);
}

export function move(type: ShardedType, shard: ShardKey, from: string, to: string): Action {
  return {
    verb: "Move",
    title: `Move shard ${shard} of ${type.name} to ${to}`,
    effects: [
      ...(type.workers ? [] : [`Its entities stop on ${from}, and their messages are routed to ${to}.`]),
      stateOnMove(type),
      "The strategy may move it again unless you pin it.",
    ],
    path: shardPath(type, shard, "move", to),
  };
}

export function pin(type: ShardedType, shard: ShardKey, from: string, to: string): Action {
  const moves = from && from !== to ? [`The shard moves from ${from} to ${to}.`, stateOnMove(type)] : [];
  return {
    verb: "Pin",
    title: `Pin shard ${shard} of ${type.name} to ${to}`,
    effects: [...moves, `No strategy moves it away from ${to} until you unpin it.`],
    path: shardPath(type, shard, "pin", to),
  };
}

export function unpin(type: ShardedType, shard: ShardKey): Action {
  return {
    verb: "Unpin",
    title: `Unpin shard ${shard} of ${type.name}`,
    effects: ["The shard stays where it is, and the strategy may move it again."],
    path: shardPath(type, shard, "pin"),
  };
}

// The revision makes the cluster refuse if somebody has changed the strategy since the operator read the effects.

export function promote(active: Strategy, shadow: Shadow): Action {
  const moves = shadow.last?.op === "rebalance" ? shadow.last.counts.shadow : 0;
  return {
    verb: "Promote",
    title: `Promote the shadow of ${active.type}`,
    effects: [
      `${shadow.source} replaces ${active.source} as the active strategy.`,
      `It disagreed on ${figure(shadow.differed)} of ${count(shadow.compared, "decision")}.`,
      ...(moves ? [`When they last disagreed, it proposed ${count(moves, "move")}.`] : []),
      ...(shadow.failures ? [`It has failed ${count(shadow.failures, "time")}.`] : []),
    ],
    path: url`cluster/strategies/${active.type}/promote`,
    body: { revision: active.revision },
  };
}

export function rollBack(active: Strategy): Action {
  return {
    verb: "Roll back",
    title: `Roll back the strategy of ${active.type}`,
    effects: [
      `${active.previous?.source} becomes active again, with its configuration and limits. It may move shards.`,
      `To return to ${active.source}, swap it in again.`,
    ],
    path: url`cluster/strategies/${active.type}/rollback`,
    body: { revision: active.revision },
  };
}
