// The notices that come from GET /cluster/health: types that cannot be served, and the /readyz of every node.

import { isRefusedSends } from "./attention";
import { type Cluster, isUnhealthy } from "./cluster";
import type { Answer } from "./live";
import { nodeLink, panelLink, to } from "./route";
import { downHosts } from "./services/code";
import type { Notice } from "./story";
import type { NodeReadiness } from "./views";
import { byName, count, firstLines, list, sentence } from "./words";
import { unreported } from "./workers/notices";

const MOST_LINKS = 5;

/** outages are the reasons why a whole type cannot be served. */
export function outages({ health }: Cluster): Notice[] {
  const notices: Notice[] = [];
  const links = [panelLink(to.operations, "Nodes")];
  const unhosted = health.data?.types.filter((t) => t.hosts === 0).map((t) => t.type) ?? [];
  if (unhosted.length) {
    const next = "Start a node that has the type in its node.toml, and the type's role.";
    notices.push({
      tone: "bad",
      title: `No node hosts ${list(unhosted)}.`,
      lines: ["Requests cannot be served."],
      next,
      links,
    });
  }
  if (health.data?.restoring) {
    const lines = ["Entities are unavailable until it is done."];
    const next = "If it was interrupted, run the same restore again.";
    notices.push({ tone: "warn", title: "A backup is being restored.", lines, next, links });
  }
  return notices;
}

export function unhealthyNodes({ nodes }: Cluster): Notice[] {
  return nodes.filter(isUnhealthy).map(({ name, conditions = [] }) => ({
    tone: "warn",
    title: `Node ${name} is unhealthy.`,
    lines: firstLines(conditions.map((c) => sentence(c.message))),
    next: "Fix the cause, or drain the node. It recovers by itself once the cause is gone.",
    links: [nodeLink(name)],
  }));
}

/** perNode lists each remark once, with the nodes that make it. */
function perNode(nodes: NodeReadiness[], key: "waitsFor" | "warnings", what: [string, string]): Notice[] {
  const concerned = nodes.filter((node) => node[key].length);
  if (!concerned.length) return [];
  const lines = [...new Set(concerned.flatMap((node) => node[key]))].map((text) => {
    const names = concerned.filter((node) => node[key].includes(text)).map(({ node }) => `node ${node}`);
    return `On ${list(names)}: ${sentence(text)}`;
  });
  const links = concerned.slice(0, MOST_LINKS).map(({ node }) => nodeLink(node));
  return [{ tone: "warn", title: `${count(concerned.length, ...what)}.`, lines: firstLines(lines), links }];
}

/** withoutRepeats keeps the first report of a proxy type's dead server: a condition, what a node waits for, a warning. */
export function withoutRepeats(node: NodeReadiness, { nodes }: Cluster): NodeReadiness {
  const conditions = nodes.find(({ name }) => name === node.node)?.conditions ?? [];
  const told = new Set(conditions.flatMap(({ cause, type }) => (cause === "service" && type ? [type] : [])));
  const isNew = (text: string): boolean => {
    const type = /\bserver of type ([\w.-]*\w)/.exec(text)?.[1];
    return !type || told.size < told.add(type).size;
  };
  return { ...node, waitsFor: node.waitsFor.filter(isNew), warnings: node.warnings.filter(isNew) };
}

export function nodeTroubles(c: Cluster): Notice[] {
  const { health, currentServices } = c;
  // Conditions, services that are down and refused Sends have their own notices.
  const down = currentServices.filter((service) => downHosts(service).length);
  const told = ["this node is unhealthy: ", ...down.map(({ type }) => `entities of type ${type} reject commands`)];
  const isOther = (text: string): boolean => !isRefusedSends(text) && !told.some((prefix) => text.startsWith(prefix));
  const distinct = (health.data?.nodes ?? []).map((node) => withoutRepeats(node, c));
  const nodes = distinct.map((node) => ({
    ...node,
    waitsFor: node.waitsFor.filter(isOther),
    warnings: node.warnings.filter(isOther),
  }));
  return [
    ...perNode(nodes, "waitsFor", ["node is not ready", "nodes are not ready"]),
    ...perNode(nodes, "warnings", ["node has warnings", "nodes have warnings"]),
  ];
}

/** doubt reports the checks that have failed or are incomplete. Unless there is other news, it waits for all. */
export function doubt(c: Cluster, hasNews: boolean): Notice[] {
  const checks: [string, Answer<unknown>][] = Object.entries({
    nodes: { data: c.members, problem: c.membersProblem },
    readiness: c.health,
    replication: { data: c.replication, problem: c.replicationProblem },
    services: c.services,
    strategies: c.strategies,
    backlogs: c.backlogs,
    "dead letters": c.letters,
    "placement rules": c.rules,
    backups: c.backups,
    ...(c.overview.types.some((type) => type.workers) && { workers: { data: c.load, problem: c.loadProblem } }),
    ...(c.history.problem && { events: c.history }),
    ...(c.listsStuck && { "stuck work": c.stuck }),
  });
  const failed = checks.flatMap(([name, { problem }]) => (problem ? [{ name, why: sentence(problem.message) }] : []));
  const lines = [...new Set(failed.map(({ why }) => why))].map(
    (why) => `Cannot check ${list(failed.filter((check) => check.why === why).map((check) => check.name))}. ${why}`,
  );
  const unknown = c.load ? unreported(c) : [];
  if (unknown.length) lines.push(`Cannot check the workers of ${list(unknown)}. The leader does not report them yet.`);
  const silent = new Set([
    ...[c.health.data, c.replication, c.backlogs.data, c.letters.data].flatMap((view) => view?.silent ?? []),
    ...(c.stuck.data?.silentNodes.map(({ node }) => node) ?? []),
    ...c.currentServices.flatMap((service) => service.unmeasured ?? []),
  ]);
  for (const { name, state } of c.nodes) if (state === "failed") silent.delete(name); // it has its own notice
  const names = [...silent].sort(byName);
  if (names.length) lines.push(`No reply from ${list(names.map((name) => `node ${name}`))}.`);
  if (lines.length) {
    const next = "If this lasts, check the nodes' logs and the network.";
    const links = names.length ? names.slice(0, MOST_LINKS).map(nodeLink) : [panelLink(to.operations, "Nodes")];
    return [{ tone: "warn", title: "Part of the cluster's state is unknown.", lines, next, links }];
  }
  if (hasNews) return [];
  if (checks.some(([, { data }]) => !data)) return [{ tone: "busy", title: "Checking the nodes.", lines: [] }];
  const joining = c.nodes.filter((node) => node.state === "joining").map((node) => `node ${node.name}`);
  if (!joining.length) return [];
  return [
    {
      tone: "busy",
      title: `${count(joining.length, "node is", "nodes are")} joining.`,
      lines: [sentence(list(joining))],
    },
  ];
}
