// The summary's notices about services and stuck work.

import { now } from "../api";
import type { Cluster } from "../cluster";
import { panelLink, to } from "../route";
import type { Notice } from "../story";
import type { Service, Stuck } from "../views";
import { clock, count, firstLines, list, sentence, sum } from "../words";
import { codeName, downHosts, FAILING_SHARE, fails, isFailing } from "./code";

const linkTo = (type: string) => ({ text: `Show the service ${type}`, href: to.services(type) });

function wayBack({ previous, previousError, changed }: Service): string {
  const check = "Check the service's process and its log.";
  if (!previous || !changed) return check;
  const back = previousError ? "A rollback is not possible now." : `You can roll back to ${codeName(previous)}.`;
  return `${check} Its code was changed at ${clock(changed)}. ${back}`;
}

const ofSeveral = (title: string, lines: string[]): Notice => ({
  tone: "bad",
  title,
  lines: firstLines(lines),
  next: "Check their processes and logs. If new code is the cause, roll it back.",
  links: [{ text: "Show the services", href: to.services() }],
});

/** outage has one notice for all services that are down, since one process often serves many types. */
function outage(c: Cluster): Notice[] {
  // A node with a condition has its own notice.
  const hasCondition = (name: string, type: string) =>
    c.nodes.some((n) => n.name === name && n.conditions?.some((it) => it.cause === "service" && it.type === type));
  const down = c.currentServices
    .map((service) => ({ service, hosts: downHosts(service).filter(({ node }) => !hasCondition(node, service.type)) }))
    .filter(({ hosts }) => hosts.length)
    .sort((a, b) => b.hosts.length - a.hosts.length);
  if (!down[0]) return [];

  const nodesOf = (some: typeof down) =>
    list([...new Set(some.flatMap(({ hosts }) => hosts.map(({ node }) => `node ${node}`)))]);
  const errorOf = ({ hosts }: (typeof down)[number]) => sentence(hosts[0]?.error ?? "");
  const { service } = down[0];
  if (down.length === 1) {
    const title = `The service ${service.type} is down on ${nodesOf(down)}.`;
    return [{ tone: "bad", title, lines: down.map(errorOf), next: wayBack(service), links: [linkTo(service.type)] }];
  }
  const lines = [...new Set(down.map(errorOf))]
    .map((error) => ({ error, same: down.filter((it) => errorOf(it) === error) }))
    .sort((a, b) => b.same.length - a.same.length)
    .map(({ error, same }) => `For ${list(same.map((it) => it.service.type))}, on ${nodesOf(same)}: ${error}`);
  return [ofSeveral(`${down.length} services are down.`, lines)];
}

/** failures has one notice for all services that are failing. */
function failures({ currentServices }: Cluster): Notice[] {
  const failing = currentServices.filter(isFailing).sort((a, b) => (b.recent?.failed ?? 0) - (a.recent?.failed ?? 0));
  const [service] = failing;
  if (!service) return [];
  // The exact count would make a screen reader repeat the notice.
  const share = `At least ${FAILING_SHARE * 100}%`;
  if (failing.length > 1) {
    const line = `${share} of the recent turns of ${list(failing.map(({ type }) => type))} have failed on some host.`;
    return [ofSeveral(`${failing.length} services are failing.`, [line])];
  }
  const { type, active, nodes, recent } = service;
  const title = `${active.release ? `Release ${active.release} of` : "The service"} ${type} is failing.`;
  const hosts = nodes.filter((host) => fails(host.recent)).map((host) => `node ${host.node}`);
  const lines = [`${share} of its recent turns${fails(recent) ? "" : ` on ${list(hosts)}`} have failed.`];
  return [{ tone: "bad", title, lines, next: wayBack(service), links: [linkTo(type)] }];
}

function noticesOfService(service: Service, newsFor: number): Notice[] {
  const { type, active, changed, failure, rollbackError } = service;
  const links = [linkTo(type)];
  const notices: Notice[] = [];

  if (service.unreadable) {
    const title = `The service ${type} cannot read ${service.unreadable} of its states.`;
    const lines = ["Newer code has written them, so their entities are unavailable."];
    notices.push({ tone: "bad", title, lines, next: "Deploy that code again, or revert the entities.", links });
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
      title: `Work of ${list(totals.toSorted((a, b) => b.work - a.work).map((total) => total.type))} is stuck.`,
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
  const others = c.currentServices.flatMap((service) => noticesOfService(service, newsFor));
  return [...outage(c), ...failures(c), ...others, ...stuckWork(c, newsFor)];
}
