// Sums up how the cluster is, in the words that one would say to a colleague who comes in.

import { now } from "./api";
import { backupTrouble, brokenRules, overload, undelivered } from "./attention";
import { type Cluster, type ClusterNode, changesMembership, serves } from "./cluster";
import { doubt, nodeTroubles, outages, unhealthyNodes } from "./health";
import { type Link, nodeLink, panelLink, to } from "./route";
import { serviceTroubles } from "./services/notices";
import type { ClusterEvent, Flow, Replication } from "./views";
import { byName, clock, count, figure, firstLines, largestFirst, list, sentence, shortDigests, sum } from "./words";
import { lossLine, workerTroubles } from "./workers/notices";

const NEWS_FOR = 10 * 60_000;

export const WITHOUT_LEADER =
  "Without a leader, a node's leases expire within seconds. It then serves no shard, so requests fail with 503 or 504.";

export interface Notice {
  tone: "good" | "busy" | "warn" | "bad";
  title: string;
  lines: string[];
  command?: string;
  /** What the operator should do. */
  next?: string;
  links?: Link[];
}

export function addFlows(events: { flows?: Flow[] }[]): Flow[] {
  const ways = new Map<string, Flow>();
  for (const flow of events.flatMap((e) => e.flows ?? [])) {
    const key = JSON.stringify([flow.from, flow.to]);
    ways.set(key, { ...flow, count: flow.count + (ways.get(key)?.count ?? 0) });
  }
  return [...ways.values()].sort((a, b) => byName(a.from, b.from) || byName(a.to, b.to));
}

const changesHealth = (e: ClusterEvent) => e.kind === "node_unhealthy" || e.kind === "node_healthy";

/** heirs says where the shards of a node have gone that is lost or has left. */
export function heirs(events: ClusterEvent[], node: ClusterNode, type?: string) {
  const end = node.loss ?? node.farewell;
  const before = node.farewell && events.findLast((e) => e !== end && e.node === node.name && changesMembership(e));
  // Replicated shards fail over as soon as their node is unresponsive, before its lease expires.
  const earlier = node.loss && events.slice(0, events.indexOf(node.loss));
  const health = earlier?.findLast((e) => e.node === node.name && (changesMembership(e) || changesHealth(e)));
  const start = before?.kind === "drain_begun" ? before : health?.kind === "node_unhealthy" ? health : end;
  const its = (flow: Flow) => flow.from === node.name && !!flow.to;
  const since = start ? events.slice(events.indexOf(start)) : [];
  const concerned = since.filter((e) => !e.summary && (!type || e.type === type) && e.flows?.some(its));
  const arrivals = concerned.filter((e) => e.kind === "shards_homed" || e.kind === "shards_moved");
  return { decisions: concerned.filter((e) => e.decision), flows: addFlows(arrivals).filter(its) };
}

/** succession names the next leader if the node led until shortly before its loss. */
function succession(events: ClusterEvent[], loss: ClusterEvent): string {
  const [former, next] = events
    .slice(0, events.indexOf(loss))
    .filter((e) => e.kind === "leader_elected")
    .slice(-2);
  const led = next && former?.node === loss.node && Date.parse(loss.time) - Date.parse(next.time) < 60_000;
  return led && next.node !== loss.node ? `It was the leader, and node ${next.node} took over.` : "";
}

function inheritance(c: Cluster, decisions: ClusterEvent[], flows: Flow[]): string {
  const total = sum(flows.map((flow) => flow.count));
  const where = list(flows.map((flow) => `node ${flow.to} (${figure(flow.count)})`));
  const strategies = [...new Set(decisions.flatMap((e) => e.decision?.strategy ?? []))];
  const standbys = decisions.every((e) => e.decision?.cause === "standby");
  const byRule = standbys ? ", where in-sync standbys took over." : `. ${decisions[0]?.why ?? ""}`;
  const why = strategies.length ? `, chosen by ${list(strategies)}.` : byRule;
  const inMemory = c.overview.types.filter((t) => t.persistence === "memory" && !t.proxy && !t.workers);
  const anew = inMemory.filter((t) => decisions.some((e) => e.type === t.name));
  const state = anew.length
    ? ` Entities of ${list(anew.map((t) => t.name))} are not persisted, so they restart with empty state.`
    : "";
  return `${count(total, "shard")} moved to ${where}${why}${state}`;
}

/** decisionLinks leads to the largest decision of the type in which most shards have moved. */
function decisionLinks(decisions: ClusterEvent[]): Link[] {
  const moved = new Map<string | undefined, number>();
  for (const e of decisions) moved.set(e.type, (moved.get(e.type) ?? 0) + (e.count ?? 0));
  const ofType = (e: ClusterEvent) => moved.get(e.type) ?? 0;
  const [largest] = decisions.toSorted((a, b) => ofType(b) - ofType(a) || (b.count ?? 0) - (a.count ?? 0));
  return largest ? [{ text: "Show the decision", href: to.event(largest) }] : [];
}

function absence(c: Cluster, node: ClusterNode): Notice {
  const links = [nodeLink(node.name)];
  const next =
    "Check its process and its network, and restart it. If it is gone for good, run “drover cluster forget”.";
  if (!node.loss) {
    const line = node.shards
      ? `It may still be running, so it keeps its ${count(node.shards, "shard")} until a leader expires its lease.`
      : "It owns no shards.";
    return { tone: "bad", title: `Node ${node.name} is not responding.`, lines: [line], next, links };
  }
  const { decisions, flows } = heirs(c.events, node);
  const lines = [`${node.loss.why} ${succession(c.events, node.loss)}`];
  if (flows.length) lines.push(inheritance(c, decisions, flows));
  return {
    tone: "bad",
    title: `Node ${node.name} was lost at ${clock(node.loss.time)}.`,
    lines,
    next,
    links: [...links, ...decisionLinks(decisions)],
  };
}

/** farewells are no trouble, so they are news only for a while. */
function farewells(c: Cluster): Notice[] {
  return c.nodes.flatMap((node): Notice[] => {
    if (!node.farewell || now() - Date.parse(node.farewell.time) > NEWS_FOR) return [];
    const { decisions, flows } = heirs(c.events, node);
    const lines = ["It shut down gracefully."];
    if (flows.length) lines.push(inheritance(c, decisions, flows));
    return [
      {
        tone: "busy",
        title: `Node ${node.name} left at ${clock(node.farewell.time)}.`,
        lines,
        links: decisionLinks(decisions),
      },
    ];
  });
}

/** waits reports the shards that wait for a node. The events know which node that is. */
function waits({ health, events, nodes }: Cluster): Notice[] {
  const rows = health.data?.types.flatMap(({ type, waiting }) => (waiting ? [{ type, n: waiting }] : [])) ?? [];
  const [largest] = rows.toSorted((a, b) => b.n - a.n);
  if (!largest) return [];
  const flows = addFlows(
    events.filter((e) => e.kind === "shards_waiting" && rows.some(({ type }) => type === e.type)),
  );
  const away = nodes.filter((node) => !serves(node) && flows.some((flow) => flow.from === node.name));
  const who = list(away.map((node) => `node ${node.name}`)) || "a node";
  const total = sum(rows.map(({ n }) => n));
  const what = rows.length > 1 ? `${rows.length} types` : largest.type;
  return [
    {
      tone: "bad",
      title: `${count(total, "shard")} of ${what} ${total === 1 ? "is" : "are"} waiting for ${who}.`,
      lines: [
        ...(rows.length > 1 ? [`They belong to ${largestFirst(rows)}.`] : []),
        "Their state is on its disk, and no standby can take over. A new owner would start with empty state.",
      ],
      next: `Restart ${who}. If its disk is permanently lost, “drover shard recover” discards the state.`,
      links: [{ text: `Show the shards of ${largest.type}`, href: to.placement(largest.type) }],
    },
  ];
}

/** replicationLines has the warnings about replicas, with one line for all under-replicated types. */
export function replicationLines({ types, warnings }: Replication): string[] {
  const rows = types.flatMap(({ type, underReplicated: n }) => (n ? [{ type, n }] : []));
  const others = warnings.filter((text) => !/^\S+ has \S+ under-replicated shard/.test(text)).map(sentence);
  const total = count(sum(rows.map(({ n }) => n)), "under-replicated shard");
  return [...(rows.length ? [`The cluster has ${total}, in ${largestFirst(rows)}.`] : []), ...others];
}

/** replicaAdvice says how types that lack replicas can get them. */
function replicaAdvice({ nodes, rules }: Cluster, lacking: Replication["types"]): string {
  const up = nodes.filter((node) => node.state === "up");
  const restricted = lacking.filter(({ type, standby }) => {
    const rule = rules.data?.types.find((status) => status.type === type);
    return rule?.require && rule.hosts.length <= standby && up.some(({ name }) => !rule.hosts.includes(name));
  });
  const steps: string[] = [];
  if (nodes.some((node) => node.state === "failed" || node.state === "left")) {
    steps.push("Bring back the nodes that are down, or add one.");
  }
  if (restricted.length) {
    const types = list(restricted.map(({ type }) => type));
    steps.push(`Too few nodes match the placement rule of ${types}: add one that does, or change the rule.`);
  }
  if (!steps.length) return "If this lasts, add a node. “drover cluster replication” has the details.";
  return `${steps.join(" ")} Missing replicas are then rebuilt.`;
}

/** replicationTrouble has the warnings about replicas, under the title of the worst. */
function replicationTrouble(c: Cluster): Notice[] {
  const { replication } = c;
  if (!replication?.warnings.length) return [];
  const { types, nodes } = replication;
  const lines = firstLines(replicationLines(replication));
  const links = [panelLink(to.operations, "Replication")];
  const notice = (tone: Notice["tone"], title: string, next: string) => [{ tone, title, lines, next, links }];
  const blocked = sum(types.map((t) => t.blocked));
  const corrupt = sum(nodes.map((node) => node.corrupt));
  const faulty = nodes.filter((node) => node.fault).length;
  const lacking = types.filter((t) => t.underReplicated || t.blocked);
  const advice = replicaAdvice(c, lacking);
  const checkDisk = "Check the node's disk. “drover cluster replication” shows the recovery.";
  if (blocked) return notice("bad", `${count(blocked, "shard rejects", "shards reject")} writes.`, advice);
  if (corrupt) return notice("bad", `${count(corrupt, "replica is", "replicas are")} corrupt.`, checkDisk);
  if (faulty) return notice("bad", `${count(faulty, "node has", "nodes have")} a disk fault.`, checkDisk);
  const next = types.some((t) => t.underReplicated) ? advice : "Run “drover cluster replication” for the details.";
  return notice("warn", "Replication is not as configured.", next);
}

function troubles(c: Cluster): Notice[] {
  const notices: Notice[] = [];
  const warnings = c.members?.warnings.map(sentence) ?? [];
  const { led } = c;
  const allNodes = [panelLink(to.operations, "Nodes")];
  if (!led) {
    const lines = [
      WITHOUT_LEADER,
      "If only this node is cut off, the others keep serving. The dashboard shows its last known state.",
      ...warnings,
    ];
    const next = "Restart the voters that are down, or repair the network between them.";
    notices.push({
      tone: "bad",
      title: `Node ${c.overview.node} cannot find a leader.`,
      lines,
      next,
      links: allNodes,
    });
  }
  if (led) notices.push(...outages(c));
  notices.push(...c.nodes.filter((node) => node.state === "failed").map((node) => absence(c, node)), ...waits(c));
  if (led) notices.push(...unhealthyNodes(c), ...workerTroubles(c));
  notices.push(...replicationTrouble(c), ...serviceTroubles(c, NEWS_FOR));
  notices.push(...overload(c), ...undelivered(c), ...brokenRules(c), ...backupTrouble(c));

  for (const { type, state, source, lastFailure } of c.strategies.data?.strategies ?? []) {
    const links = [panelLink(to.placement(type), "Strategies")];
    if (state === "reverted") {
      const line = `${lastFailure?.source} failed repeatedly, so the cluster reverted to ${source}.`;
      const lines = [shortDigests(line), ...(lastFailure ? [`Last failure: ${lastFailure.text}`] : [])];
      notices.push({
        tone: "warn",
        title: `A strategy for ${type} failed.`,
        lines,
        next: "Fix it, and try it as a shadow first.",
        links,
      });
    } else if (state === "missing") {
      const lines = ["The leader cannot fetch its module. Shards are allocated by hash and are not rebalanced."];
      notices.push({
        tone: "warn",
        title: `The strategy for ${type} is missing.`,
        lines,
        next: "Swap the strategy in again.",
        links,
      });
    }
  }
  if (led && warnings.length)
    notices.push({
      tone: "warn",
      title: "The cluster needs attention.",
      lines: firstLines(warnings),
      links: allNodes,
    });
  if (led) notices.push(...nodeTroubles(c));
  if (c.members?.paused) {
    notices.push({
      tone: "busy",
      title: "Rebalancing is paused.",
      lines: ["Strategies do not move shards."],
      links: [{ text: "Resume it under Placement", href: to.placement() }],
    });
  }
  for (const { name, shards } of c.nodes.filter((node) => node.state === "draining")) {
    const lines = [`It has ${count(shards, "shard")} left and receives no new ones.`];
    notices.push({ tone: "busy", title: `Node ${name} is draining.`, lines });
  }
  for (const { name, drainingTypes = [] } of c.nodes) {
    for (const { type, shards, standbys } of drainingTypes) {
      const left = `${count(shards, "shard")} and ${count(standbys, "standby")}`;
      const lines = [`It has ${left} of that type left and receives no new ones.`];
      notices.push({ tone: "busy", title: `Node ${name} is draining ${type}.`, lines });
    }
  }
  return notices;
}

function calm({ nodes, type, load }: Cluster): Notice {
  const shards = sum(nodes.map((node) => node.shards));
  const workers = (load?.workers ?? []).map((t) => {
    const lost = t.losses?.latest[0];
    const past = lost ? ` ${lossLine(lost)} No worker is missing now.` : "";
    return `Type ${t.type} has ${count(t.shards, "shard")} on ${count(t.count, "worker")}.${past}`;
  });
  if (!type)
    return { tone: "good", title: "The cluster has no sharded types.", lines: ["Add a [[type]] to node.toml."] };
  if (shards === 0 && !workers.length) {
    const entities = `${new URL("entities", location.href)}/counter/user-[1-1000]`;
    return {
      tone: "good",
      title: "The cluster is ready.",
      lines: [
        type.proxy
          ? "A shard is allocated with the first request for one of its keys, at a node's proxy.listen."
          : "A shard is allocated when it receives its first message. Send some messages to get started.",
      ],
      command: type.name === "counter" ? `curl -s -XPOST '${entities}' -d '{"add":1}'` : undefined,
    };
  }
  const up = count(nodes.filter(serves).length, "node serves", "nodes serve");
  const leader = nodes.find((node) => node.leader)?.name;
  return {
    tone: "good",
    title: "The cluster is healthy.",
    lines: [
      `${shards ? `${up} ${count(shards, "shard")}. ` : ""}Node ${leader} is the leader.`,
      ...firstLines(workers),
    ],
  };
}

const TONES = ["bad", "warn", "busy", "good"];

/** noticesOf gives the worst news first. It calls the cluster healthy only if every check has answered. */
export function noticesOf(c: Cluster): Notice[] {
  const news = [...troubles(c), ...farewells(c)];
  const notices = c.led ? [...news, ...doubt(c, news.length > 0)] : news;
  return notices.length ? notices.sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone)) : [calm(c)];
}
