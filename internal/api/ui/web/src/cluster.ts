// What the page knows of the cluster, put together from the answers of one node.

import { createContext } from "preact";
import { useContext, useMemo, useRef, useState } from "preact/hooks";
import type { Action } from "./actions";
import { url } from "./api";
import { isDurable } from "./entities/names";
import { useStuck } from "./entities/poll";
import { type Answer, current, useEvents, usePoll } from "./live";
import { EACH_RESOURCE } from "./load";
import { useObserved } from "./observed";
import type { Route } from "./route";
import type {
  Backlogs,
  Backups,
  ClusterEvent,
  ClusterLoad,
  DeadLetters,
  Health,
  Load,
  Member,
  Members,
  Migration,
  Overview,
  Replication,
  Resource,
  Rules,
  Service,
  ShardMap,
  ShardRows,
  Strategy,
  Workers,
} from "./views";
import { byName, typeNames } from "./words";
import { byUrgency } from "./workers/state";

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

/** The leader has one kind of condition for a service and for a proxy type's server. */
function namingServers(member: Member, proxies: string[]): Member {
  const conditions = member.conditions?.map((c) =>
    proxies.includes(c.type ?? "") ? { ...c, message: c.message.replace(/^the service /, "the server ") } : c,
  );
  return { ...member, conditions };
}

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

/** useHues numbers the nodes and workers. Each keeps its colour while the page is open. */
function useHues(names: string[]): (name: string) => number | undefined {
  const [hues] = useState(new Map<string, number>());
  for (const name of names) {
    if (!hues.has(name)) hues.set(name, hues.size % HUES);
  }
  return useMemo(() => (name) => hues.get(name), [hues, hues.size]);
}

/** useLoad keeps the last answer while the query changes, so that the page does not jump. */
function useLoad(wanted: boolean, type?: string, by?: Resource): Answer<ClusterLoad> {
  const path = type && by ? url`cluster/load?type=${type}&levels=${by}` : "cluster/load";
  const { data, problem } = usePoll<ClusterLoad>(wanted ? path : undefined, 1500);
  const last = useRef(data);
  last.current = problem || !wanted ? undefined : (data ?? last.current);
  return { data: last.current, problem };
}

/** SHOWN_ON names the pages that poll each view. A page polls what only it shows by itself. */
const SHOWN_ON = {
  events: ["overview", "placement", "shard", "node", "operations"],
  load: ["overview", "placement", "node", "operations"],
  replication: ["overview", "placement", "node", "operations"],
  backlogs: ["overview", "node", "operations"],
  strategies: ["overview", "placement"],
  rules: ["overview", "placement"],
  health: ["overview", "node"],
  services: ["overview", "services", "entity"],
  stuck: ["overview", "entities"],
  backups: ["overview", "operations"],
  letters: ["overview", "operations"],
  migrations: ["placement", "operations"],
  map: ["placement", "shard"],
  standbys: ["placement"],
  workers: ["placement"],
} satisfies Record<string, Route["page"][]>;

export function useCluster(overview: Overview, route: Route) {
  for (const { name } of overview.types) typeNames.add(name);
  const named = "type" in route ? route.type : undefined;
  const type = named ? overview.types.find((t) => t.name === named) : overview.types[0];
  const stored = type && !["memory", "postgres"].includes(type.persistence);
  const colouring = EACH_RESOURCE.find((by) => !type?.workers && by === route.query.get("colour"));

  const { data: members, problem: membersProblem } = usePoll<Members>("cluster/members", 1000);
  // Requests that wait for a leader would take all of the browser's six connections to the node.
  const led = !!members?.members.some((member) => member.leader);
  const shows = (view: keyof typeof SHOWN_ON) => SHOWN_ON[view].some((page) => page === route.page);
  const when = (wanted: unknown, path: string) => (wanted ? path : undefined);

  const history = useEvents(shows("events"));
  const events = history.data ?? NONE;
  const { data: load, problem: loadProblem } = useLoad(shows("load") && led, type?.name, colouring);
  const strategies = usePoll<{ strategies: Strategy[] }>(when(shows("strategies") && led, "cluster/strategies"), 1500);
  const rules = usePoll<Rules>(when(shows("rules") && led, "cluster/rules"), 3000);
  const backups = usePoll<Backups>(when(shows("backups") && led, "cluster/backups"), 3000);
  const copies = usePoll<{ migrations: Migration[] }>(when(shows("migrations"), "cluster/migrations"), 1000);
  const replicas = current(usePoll<Replication>(when(shows("replication"), "cluster/replication"), 2000));
  const health = current(usePoll<Health>(when(shows("health"), "cluster/health"), 2000));
  const backlogs = current(usePoll<Backlogs>(when(shows("backlogs"), "cluster/load/types"), 2000));
  const letters = current(usePoll<DeadLetters>(when(shows("letters"), "cluster/dead-letters/all"), 3000));
  const services = usePoll<{ services: Service[] }>(when(shows("services"), "cluster/services"), 2000);
  const ofType = url`?type=${type?.name ?? ""}`;
  const { data: map, problem: mapProblem } = usePoll<ShardMap>(
    when(shows("map") && type, `cluster/map${ofType}`),
    400,
  );
  const rows = usePoll<ShardRows>(when(shows("standbys") && stored, `cluster/shards${ofType}`), 2000);
  const workerType = current(
    usePoll<Workers>(when(shows("workers") && led && type?.workers, `cluster/workers${ofType}`), 2000),
  );
  const listsStuck = overview.admin && overview.types.some(isDurable);
  const stuck = useStuck(shows("stuck") && listsStuck);

  const loads = load?.nodes ?? NONE;
  const levels = load?.levels?.type === type?.name && load?.levels?.by === colouring ? load?.levels : undefined;
  const nodes = useMemo(() => {
    const proxies = overview.types.flatMap((t) => (t.proxy ? [t.name] : []));
    return nodesOf(members?.members.map((member) => namingServers(member, proxies)) ?? [], loads, events);
  }, [members, loads, events, overview.types]);
  const standbys = useMemo(
    () => new Map(rows.data?.shards.flatMap((row) => (row.standbys ? [[row.shard, row.standbys] as const] : []))),
    [rows.data],
  );
  const currentServices = current(services).data?.services ?? NONE;
  const observed = useObserved(currentServices, rows.data, replicas.data);
  const pins = rules.data?.pins?.find((row) => row.type === type?.name);
  const eventId = route.query.get("event");
  const workers = useMemo(() => byUrgency(workerType.data?.types[0]?.workers ?? []), [workerType.data]);
  const hueOf = useHues([...nodes.map((node) => node.name), ...(map?.nodes ?? NONE)]);
  return {
    overview,
    type,
    members,
    membersProblem,
    led,
    /** The node knows no leader, so its views are the last known state. */
    leaderless: !!members && !led,
    nodes,
    workerType,
    /** Those of the page's type, the most urgent first. */
    workers,
    hueOf,
    load,
    loadProblem,
    colouring,
    levels: levels ?? undefined,
    map,
    mapProblem,
    pins,
    standbys,
    migrations: current(copies).data?.migrations ?? NONE,
    migrationsProblem: copies.problem,
    replication: replicas.data,
    replicationProblem: replicas.problem,
    health,
    backlogs,
    letters,
    rules,
    backups,
    strategies,
    services,
    currentServices,
    listsStuck,
    stuck,
    events,
    /** The event that the URL names. */
    event: eventId ? [...events, ...observed].find((e) => e.id === eventId) : undefined,
    observed,
    history,
  };
}

export type Cluster = ReturnType<typeof useCluster>;

export interface Page extends Cluster {
  offline: boolean;
  route: Route;
  propose(action: Action): void;
}

export const PageContext = createContext<Page | undefined>(undefined);

export function usePage(): Page {
  const page = useContext(PageContext);
  if (!page) throw new Error("a panel stands outside of the dashboard");
  return page;
}
