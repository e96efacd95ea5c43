// Timeline entries for which the cluster has no event: standby moves, and outages of a service. The page finds them by
// comparing successive answers, so it has only those that happen while it polls them, and dates them as it sees them.

import { useEffect, useState } from "preact/hooks";
import { now } from "./api";
import { stateOf } from "./services/code";
import { addFlows } from "./story";
import type { ClusterEvent, Replication, Service, ShardRows, Step } from "./views";
import { count, list, sentence } from "./words";

const MOST_EVENTS = 500;
const MOST_LISTED = 100;
const MERGE_WITHIN = 30_000;

type News = Omit<ClusterEvent, "id" | "time" | "observed">;

/** outages compares a service's hosts with those that were down, and updates the latter. */
function outages({ type, nodes }: Service, down: Set<string>): News[] {
  const failed = nodes.filter((host) => stateOf(host) === "down" && !down.has(host.node));
  const back = nodes.filter((host) => ["up", "shadow failed"].includes(stateOf(host)) && down.has(host.node));
  for (const { node } of failed) down.add(node);
  for (const { node } of back) down.delete(node);

  const news: News[] = [];
  if (back.length) {
    const text = `The service ${type} is up again on ${list(back.map((host) => `node ${host.node}`))}.`;
    news.push({ kind: "service_up", type, warning: false, text });
  }
  if (failed[0]) {
    const text = `The service ${type} is down on ${list(failed.map((host) => `node ${host.node}`))}.`;
    news.push({ kind: "service_down", type, warning: true, text, why: sentence(failed[0].error ?? "") });
  }
  return news;
}

/**
 * standbyMoves compares each shard's replicas with those that it had. A move adds the new replica before it drops the
 * old one, so a shard with more standbys than wanted is not compared yet. A standby that becomes the owner, and an
 * owner that becomes a standby, are part of the shard's own move.
 */
function standbyMoves(rows: ShardRows["shards"], known: Map<number, string[]>, wanted: number): Step[] {
  const steps: Step[] = [];
  for (const { shard, node, standbys = [] } of rows) {
    if (standbys.length > wanted) continue;
    const before = known.get(shard);
    const after = [node, ...standbys];
    known.set(shard, after);
    if (!before) continue;
    const left = before.filter((name) => !after.includes(name));
    for (const to of standbys.filter((name) => !before.includes(name))) {
      steps.push({ shard, from: left.pop() ?? "", to });
    }
  }
  return steps;
}

/** standbyNews adds steps to those of an earlier entry, if there is one. */
function standbyNews(kind: string, type: string, steps: Step[], earlier?: ClusterEvent): News {
  const total = steps.length + (earlier?.count ?? 0);
  return {
    kind,
    type,
    warning: false,
    text: `${kind === "standbys_moved" ? "Moved" : "Added"} ${count(total, "standby")} of ${type}.`,
    count: total,
    flows: addFlows([earlier ?? {}, { flows: steps.map(({ from, to }) => ({ from, to, count: 1 })) }]),
    shards: [...(earlier?.shards ?? []), ...steps].slice(0, MOST_LISTED),
  };
}

let lastId = 0;

function append(events: ClusterEvent[], news: News, id = `observed-${++lastId}`): ClusterEvent[] {
  const event = { ...news, id, time: new Date(now()).toISOString(), observed: true };
  return [...events.filter((e) => e.id !== id), event].slice(-MOST_EVENTS);
}

function appendSteps(events: ClusterEvent[], kind: string, type: string, steps: Step[]): ClusterEvent[] {
  if (!steps.length) return events;
  const earlier = events.findLast(
    (e) => e.kind === kind && e.type === type && now() - Date.parse(e.time) < MERGE_WITHIN,
  );
  return append(events, standbyNews(kind, type, steps, earlier), earlier?.id);
}

/** useObserved gives these entries, oldest first. The rows are those of the type that the map shows. */
export function useObserved(services: Service[], rows?: ShardRows, replication?: Replication): ClusterEvent[] {
  const [events, setEvents] = useState<ClusterEvent[]>([]);
  const [down] = useState(new Map<string, Set<string>>());
  const [replicas] = useState({ type: "", known: new Map<number, string[]>() });

  useEffect(() => {
    for (const service of services) {
      const hosts = down.get(service.type) ?? new Set();
      down.set(service.type, hosts);
      for (const news of outages(service, hosts)) setEvents((old) => append(old, news));
    }
  }, [services, down]);

  const wanted = replication?.types.find((t) => t.type === rows?.type)?.standby;
  useEffect(() => {
    if (replicas.type !== rows?.type) Object.assign(replicas, { type: rows?.type, known: new Map() });
    if (!rows || !wanted) return;
    const steps = standbyMoves(rows.shards, replicas.known, wanted);
    const moved = steps.filter((step) => step.from);
    const added = steps.filter((step) => !step.from);
    setEvents((old) => appendSteps(old, "standbys_added", rows.type, added));
    setEvents((old) => appendSteps(old, "standbys_moved", rows.type, moved));
  }, [rows, wanted, replicas]);
  return events;
}
