// The summary's notices about services and stuck work.

import { now } from "../api";
import type { Cluster } from "../cluster";
import { panelLink, to } from "../route";
import type { Notice } from "../story";
import type { Service, Stuck } from "../views";
import { clock, count, list, sentence, sum } from "../words";
import { codeName, downHosts, FAILING_SHARE, fails, isFailing } from "./code";

const linkTo = (type: string) => ({ text: `Show the service ${type}`, href: to.services(type) });

function wayBack({ previous, changed }: Service): string {
  const check = "Check the service's process and its log.";
  if (!previous || !changed) return check;
  return `${check} Its code was changed at ${clock(changed)}. You can roll back to ${codeName(previous)}.`;
}

function noticesOfService(c: Cluster, service: Service, newsFor: number): Notice[] {
  const { type, active, changed, failure, rollbackError } = service;
  const next = wayBack(service);
  const links = [linkTo(type)];
  const notices: Notice[] = [];

  // A node with a condition has its own notice.
  const hasCondition = (name: string) =>
    c.nodes.some((n) => n.name === name && n.conditions?.some((it) => it.cause === "service" && it.type === type));
  const down = downHosts(service).filter((host) => !hasCondition(host.node));
  if (down[0]) {
    const title = `The service ${type} is down on ${list(down.map((host) => `node ${host.node}`))}.`;
    notices.push({ tone: "bad", title, lines: [sentence(down[0].error ?? "")], next, links });
  }
  if (isFailing(service)) {
    const title = `${active.release ? `Release ${active.release} of` : "The service"} ${type} is failing.`;
    const hosts = service.nodes.filter((host) => fails(host.recent)).map((host) => `node ${host.node}`);
    const where = fails(service.recent) ? "" : ` on ${list(hosts)}`;
    // The exact count would make a screen reader repeat the notice.
    const line = `At least ${FAILING_SHARE * 100}% of its recent turns${where} have failed.`;
    notices.push({ tone: "bad", title, lines: [line], next, links });
  }
  if (rollbackError) {
    const title = `The automatic rollback of the service ${type} has failed.`;
    notices.push({ tone: "bad", title, lines: [sentence(rollbackError)], next: "Deploy code that works.", links });
  }
  if (failure && changed && now() - Date.parse(changed) < newsFor) {
    const title = `The service ${type} was rolled back automatically at ${clock(changed)}.`;
    notices.push({
      tone: "warn",
      title,
      lines: [sentence(failure), `It runs ${codeName(active)} again.`],
      next: "Fix the new code, and try it as a shadow first.",
      links,
    });
  }
  return notices;
}

/** isSuspect tells whether listed work began to fail soon after the service's code was changed. */
function isSuspect({ type, previous, changed }: Service, { entities }: Stuck, soon: number): boolean {
  if (!previous || !changed) return false;
  const work = entities.flatMap((entity) => (entity.type === type ? entity.work : []));
  const delays = work.map(({ failingSince = "" }) => Date.parse(failingSince) - Date.parse(changed));
  return delays.some((delay) => delay >= 0 && delay < soon);
}

/** stuckWork also points to a release whose failures are too rare to count as failing. */
function stuckWork({ stuck, health, currentServices }: Cluster, newsFor: number): Notice[] {
  const listed = stuck.problem ? undefined : stuck.data;
  // The read token cannot list stuck work, but gets its counts.
  const counted = health.data?.types.flatMap(({ type, stuck }) => (stuck ? [{ type, work: stuck }] : []));
  const totals: { type: string; work: number }[] = listed?.totals ?? counted ?? [];
  if (!totals.length) return [];
  const suspects = currentServices.filter((service) => listed && isSuspect(service, listed, newsFor));
  return [
    {
      tone: "warn",
      title: `Work of ${list(totals.map((total) => total.type))} is stuck.`,
      lines: [
        `${count(sum(totals.map((total) => total.work)), "work item")} failed at least three times in a row.`,
        ...suspects.map((s) => `Some began to fail soon after ${s.type} changed to ${codeName(s.active)}.`),
      ],
      next: "Fix the cause or roll back, and then retry the work.",
      links: [panelLink(to.entities(), "Stuck work"), ...suspects.map((s) => linkTo(s.type))],
    },
  ];
}

export function serviceTroubles(c: Cluster, newsFor: number): Notice[] {
  return [...c.currentServices.flatMap((service) => noticesOfService(c, service, newsFor)), ...stuckWork(c, newsFor)];
}
