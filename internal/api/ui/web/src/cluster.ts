// What the page knows of the cluster, put together from the answers of one node.

import { createContext } from "preact";
import { useContext, useMemo, useRef, useState } from "preact/hooks";
import type { Action } from "./actions";
import { url } from "./api";
import { isDurable } from "./entities/names";
import { useStuck } from "./entities/poll";
import { useEvents, usePoll } from "./live";
import { useObserved } from "./observed";
import { useTraffic } from "./services/traffic";
import type {
  ClusterEvent,
  ClusterLoad,
  EntityName,
  Health,
  Load,
  Member,
  Members,
  Migration,
  Overview,
  Replication,
  Resource,
  Service,
  ShardMap,
  ShardRows,
  Strategy,
} from "./views";
import { byName } from "./words";

export const HUES = 8;
const NONE: never[] = [];

export interface ClusterNode extends Member {
  load?: Load;
  /** The event by which the leader has given it up. Gossip may notice sooner or later. */
  loss?: ClusterEvent;
  /** The last event about a node that has said goodbye. */
  farewell?: ClusterEvent;
}

export const serves = (node: Member) => node.state === "up" || node.state === "draining";

/** isUnhealthy is false for a node that is lost or has left, which matters more. */
export const isUnhealthy = (node: Member): boolean =>
  !!node.conditions?.length && node.state !== "failed" && node.state !== "left";

export const changesMembership = (e: ClusterEvent): boolean => /^(node_(joined|left|lost)$|drain_)/.test(e.kind);

/** unbroken gives the events since the last gap. What came before may have been undone. */
export const unbroken = (events: ClusterEvent[]) => events.slice(events.findLastIndex((e) => e.kind === "gap") + 1);

function nodesOf(members: Member[], loads: Load[], events: ClusterEvent[]): ClusterNode[] {
  const loadOf = new Map(loads.map((load) => [load.node, load]));
  const lastOf = new Map(
    unbroken(events)
      .filter(changesMembership)
      .map((e) => [e.node, e]),
  );
  const nodes = members.map((member): ClusterNode => {
    const last = lastOf.get(member.name);
    if (last?.kind === "node_lost" && member.state !== "left" && !serves(member)) {
      return { ...member, state: "failed", loss: last };
    }
    const orderly = last?.kind === "node_left" || last?.kind === "drain_begun"; // a forgotten node has "left", too
    if (orderly && member.state === "left") return { ...member, farewell: last };
    return { ...member, load: serves(member) ? loadOf.get(member.name) : undefined };
  });
  return nodes.sort((a, b) => byName(a.name, b.name));
}

/** useHues numbers the nodes. A node keeps its colour while the page is open. */
function useHues(nodes: Member[]): (name: string) => number | undefined {
  const [hues] = useState(new Map<string, number>());
  for (const { name } of nodes) {
    if (!hues.has(name)) hues.set(name, hues.size % HUES);
  }
  return useMemo(() => (name) => hues.get(name), [hues, hues.size]);
}

/** useLoad keeps the last answer while the query changes, so that the page does not jump. */
function useLoad(type?: string, by?: Resource): ClusterLoad | undefined {
  const path = type && by ? url`cluster/load?type=${type}&levels=${by}` : "cluster/load";
  const { data, problem } = usePoll<ClusterLoad>(path, 1500);
  const last = useRef(data);
  last.current = problem ? undefined : (data ?? last.current);
  return last.current;
}

export function useCluster(overview: Overview, wantedType: string) {
  const type = overview.types.find((t) => t.name === wantedType) ?? overview.types[0];
  const stored = type && !["memory", "postgres"].includes(type.persistence);

  const history = useEvents();
  const events = history.data ?? NONE;
  const members = usePoll<Members>("cluster/members", 1000).data;
  const [colouring, setColouring] = useState<Resource | undefined>(undefined);
  const load = useLoad(type?.name, colouring);
  const strategies = usePoll<{ strategies: Strategy[] }>("cluster/strategies", 1500);
  const copies = usePoll<{ migrations: Migration[] }>("cluster/migrations", 1000);
  const replicas = usePoll<Replication>("cluster/replication", 2000);
  const health = usePoll<Health>("cluster/health", 2000);
  const map = usePoll<ShardMap>(type && url`cluster/map?type=${type.name}`, 400).data;
  const rows = usePoll<ShardRows>(stored ? url`cluster/shards?type=${type.name}` : undefined, 2000);
  const services = usePoll<{ services: Service[] }>("cluster/services", 2000);
  const stuck = useStuck(overview.admin && overview.types.some(isDurable));

  const loads = load?.nodes ?? NONE;
  const levels = load?.levels?.type === type?.name && load?.levels?.by === colouring ? load?.levels : undefined;
  const nodes = useMemo(() => nodesOf(members?.members ?? [], loads, events), [members, loads, events]);
  const standbys = useMemo(
    () => new Map(rows.data?.shards.flatMap((row) => (row.standbys ? [[row.shard, row.standbys] as const] : []))),
    [rows.data],
  );
  const migrations = (!copies.problem && copies.data?.migrations) || NONE;
  const replication = replicas.problem ? undefined : replicas.data;
  const currentServices = (!services.problem && services.data?.services) || NONE;
  const traffic = useTraffic(services.data?.services ?? NONE);
  const observed = useObserved(currentServices, rows.data, replication);
  const hueOf = useHues(nodes);
  return {
    overview,
    type,
    members,
    nodes,
    hueOf,
    load,
    colouring,
    setColouring,
    levels: levels ?? undefined,
    map,
    standbys,
    migrations,
    replication,
    replicationProblem: replicas.problem,
    health: health.problem ? { problem: health.problem } : health,
    strategies,
    services,
    currentServices,
    traffic,
    stuck,
    events,
    observed,
    history,
  };
}

export type Cluster = ReturnType<typeof useCluster>;

/** Choice is what the user asks about: a shard, an event or an entity. */
export interface Choice {
  type?: string;
  shard?: number;
  event?: ClusterEvent;
  entity?: EntityName;
}

export interface Page extends Cluster {
  offline: boolean;
  choice: Choice;
  choose(choice: Choice): void;
  propose(action: Action): void;
}

export const PageContext = createContext<Page | undefined>(undefined);

export function usePage(): Page {
  const page = useContext(PageContext);
  if (!page) throw new Error("a panel stands outside of the dashboard");
  return page;
}
