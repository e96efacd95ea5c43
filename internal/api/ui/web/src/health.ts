// The notices that come from GET /cluster/health: types that cannot be served, and the /readyz of every node.

import { type Cluster, isUnhealthy } from "./cluster";
import { downHosts } from "./services/code";
import type { Notice } from "./story";
import type { NodeReadiness } from "./views";
import { count, list, sentence } from "./words";

const MOST_LINES = 5;

/** outages are the reasons why a whole type cannot be served. */
export function outages({ health }: Cluster): Notice[] {
  const notices: Notice[] = [];
  const unhosted = health.data?.types.filter((t) => t.hosts === 0).map((t) => t.type) ?? [];
  if (unhosted.length) {
    const lines = ["Requests cannot be served. Start a node that has the type in its node.toml, and the type's role."];
    notices.push({ tone: "bad", title: `No node hosts ${list(unhosted)}.`, lines });
  }
  if (health.data?.restoring) {
    const lines = ["Entities are unavailable until it is done. If it was interrupted, run the same restore again."];
    notices.push({ tone: "warn", title: "A backup is being restored.", lines });
  }
  return notices;
}

export function unhealthyNodes({ nodes }: Cluster): Notice[] {
  return nodes.filter(isUnhealthy).map(({ name, conditions = [] }) => ({
    tone: "warn",
    title: `Node ${name} is unhealthy.`,
    lines: conditions.slice(0, MOST_LINES).map((c) => sentence(c.message)),
  }));
}

/** perNode lists each remark once, with the nodes that make it. */
function perNode(nodes: NodeReadiness[], key: "waitsFor" | "warnings", what: [string, string]): Notice[] {
  const concerned = nodes.filter((node) => node[key].length);
  if (!concerned.length) return [];
  const lines = [...new Set(concerned.flatMap((node) => node[key]))].slice(0, MOST_LINES).map((text) => {
    const names = concerned.filter((node) => node[key].includes(text)).map((node) => node.node);
    return `On ${list(names)}: ${sentence(text)}`;
  });
  return [{ tone: "warn", title: `${count(concerned.length, ...what)}.`, lines }];
}

export function nodeTroubles({ health, currentServices }: Cluster): Notice[] {
  // Conditions and services that are down have their own notices.
  const down = currentServices.filter((service) => downHosts(service).length);
  const told = ["this node is unhealthy: ", ...down.map(({ type }) => `entities of type ${type} reject commands`)];
  const isOther = (text: string): boolean => !told.some((prefix) => text.startsWith(prefix));
  const nodes = (health.data?.nodes ?? []).map((node) => ({
    ...node,
    waitsFor: node.waitsFor.filter(isOther),
    warnings: node.warnings.filter(isOther),
  }));
  return [
    ...perNode(nodes, "waitsFor", ["node is not ready", "nodes are not ready"]),
    ...perNode(nodes, "warnings", ["node has warnings", "nodes have warnings"]),
  ];
}

/** doubt is the reason not to call the cluster healthy, when there is no other notice. */
export function doubt({ health, replicationProblem, services, stuck, nodes }: Cluster): Notice | undefined {
  const unknown = (line: string): Notice => ({
    tone: "warn",
    title: "The cluster's state is unknown.",
    lines: [line],
  });
  const problem = health.problem ?? replicationProblem ?? services.problem ?? stuck.problem;
  if (problem) return unknown(sentence(problem.message));
  if (!health.data) return { tone: "busy", title: "Checking the nodes.", lines: [] };
  const { silent, types } = health.data;
  if (silent.length) return unknown(`No reply from ${list(silent)}. A node of an older release does not reply.`);
  const waiting = types.filter((t) => t.waiting > 0).map((t) => t.type);
  if (waiting.length) {
    const lines = ["Their state is on a node that is away. “drover cluster shards” names it."];
    return { tone: "warn", title: `Shards of ${list(waiting)} are not served.`, lines };
  }
  const joining = nodes.filter((node) => node.state === "joining").map((node) => node.name);
  if (!joining.length) return undefined;
  return { tone: "busy", title: `${count(joining.length, "node is", "nodes are")} joining.`, lines: [list(joining)] };
}
