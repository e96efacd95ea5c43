// The overview's notices about overload, undelivered messages, placement rules and backups.

import type { Cluster } from "./cluster";
import { panelLink, to } from "./route";
import type { Notice } from "./story";
import { count, figure, firstLines, list, sentence, sum } from "./words";

const LONGEST_WAIT = 5; // in seconds, as for the alert DroverOverloaded
const MOST_LINES = 3;

const nodeList = (rows: { node: string }[], noun = "node"): string => list(rows.map(({ node }) => `${noun} ${node}`));

export function overload({ backlogs }: Cluster): Notice[] {
  const rows = backlogs.data?.types.filter((row) => row.refusalRate > 0 || row.waitSeconds > LONGEST_WAIT) ?? [];
  const worstFirst = rows.toSorted((a, b) => b.refusalRate - a.refusalRate || b.waitSeconds - a.waitSeconds);
  const types = [...new Set(worstFirst.map((row) => row.type))];
  if (!types[0]) return [];
  const lines = types.map((type) => {
    const own = rows.filter((row) => row.type === type);
    // Exact rates would make a screen reader repeat the notice.
    const what = own.some((row) => row.refusalRate > 0) ? "are being refused" : `wait for over ${LONGEST_WAIT} s`;
    return `Messages for ${type} ${what} on ${nodeList(own)}.`;
  });
  return [
    {
      tone: "warn",
      title: types.length > 1 ? `${types.length} types are overloaded.` : `Type ${types[0]} is overloaded.`,
      lines: firstLines(lines),
      next: "If one node has the backlog, move its busiest shards. Otherwise add capacity, or send less.",
      links: [panelLink(to.operations, "Backlogs"), panelLink(to.placement(types[0]), "Hottest shards")],
    },
  ];
}

/** isRefusedSends recognises a warning of /readyz, for which that route has no code. */
export const isRefusedSends = (warning: string): boolean => warning.startsWith("Sends from entities of type ");

export function undelivered({ health, letters }: Cluster): Notice[] {
  const links = [panelLink(to.operations, "Dead letters")];
  const senders = health.data?.nodes.filter((node) => node.warnings.some(isRefusedSends)) ?? [];
  const recent = letters.data?.recent ?? 0;
  const lines = recent ? [`${count(recent, "message was", "messages were")} discarded in the last 15 minutes.`] : [];
  if (senders.length) {
    lines.unshift(`They have no “then”, so their senders on ${nodeList(senders)} do not know that they are lost.`);
    const next = "Fix the cause, and send the commands again. If refusals are expected, give the Send a “then”.";
    return [{ tone: "warn", title: "Sends were refused.", lines, next, links }];
  }
  const next = "Read their reasons, and send again those that matter.";
  return recent ? [{ tone: "warn", title: "Messages were not delivered.", lines, next, links }] : [];
}

export function brokenRules({ rules }: Cluster): Notice[] {
  const notices: Notice[] = [];
  for (const status of rules.data?.types ?? []) {
    const { type, require, hosts, violations, belowCount, colocate_with, colocateInactive, apart } = status;
    const links = [panelLink(to.placement(type), "Placement rules")];
    const owner = status.workers ? "worker" : "node";
    if (require && !hosts.length) {
      notices.push({
        tone: "bad",
        title: `No ${owner} matches the placement rule of ${type}.`,
        lines: [`It requires “${require}”, so its shards cannot be allocated or moved.`],
        next: `Start a ${owner} that matches, or change the rule with “drover cluster set”.`,
        links,
      });
    }
    if (violations.length) {
      const replicas = sum(violations.map((v) => v.shards + v.standbys));
      const held = replicas ? count(replicas, "replica") : count(sum(violations.map((v) => v.pins)), "pin");
      const drain = violations.every((v) => v.draining)
        ? `Wait for them to move. If they stay, too few ${owner}s match: add one, or change the rule.`
        : `Correct the ${owner}'s tags, or drain the type on the ${owner}'s page.`;
      notices.push({
        tone: "warn",
        title: `A placement rule of ${type} is broken.`,
        lines: [`It requires “${require}”, but has ${held} on ${nodeList(violations, owner)}.`],
        next: replicas ? drain : "Unpin those shards.",
        links,
      });
    }
    if (belowCount) {
      notices.push({
        tone: "warn",
        title: `Type ${type} has too few replicas on matching nodes.`,
        lines: [`It requires “${require}”, but has ${count(belowCount, "shard")} with too few of them in sync.`],
        next: "Wait for standbys to move. If they stay, too few healthy nodes match: add one, or change the rule.",
        links,
      });
    }
    if (colocateInactive || apart) {
      notices.push({
        tone: "warn",
        title: `Type ${type} is not co-located${colocate_with ? ` with ${colocate_with}` : ""}.`,
        lines: [sentence(colocateInactive ?? `${figure(apart)} of its shards are apart from their leading shards`)],
        next: colocateInactive ? "Remove the cause, or the rule." : "If a shard stays apart, its page says why.",
        links: [panelLink(to.placement(type), "Shard keys and co-location")],
      });
    }
  }
  return notices;
}

export function backupTrouble({ backups: { data } }: Cluster): Notice[] {
  if (!data?.warnings.length) return [];
  return [
    {
      tone: "warn",
      title: data.failing ? "Scheduled backups are failing or overdue." : "Scheduled backups need attention.",
      lines: firstLines(data.warnings.map(sentence), MOST_LINES),
      next: "Check the location's free space and credentials, and that every shard has an owner.",
      links: [panelLink(to.operations, "Backups")],
    },
  ];
}
