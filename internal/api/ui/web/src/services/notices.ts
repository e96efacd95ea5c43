// The summary's notices about services and stuck work.

import type { Cluster } from "../cluster";
import type { Notice } from "../story";
import type { Service, Stuck } from "../views";
import { clock, count, list, sentence, sum } from "../words";
import { codeName, downHosts } from "./code";
import { FAILING_SHARE, isFailing } from "./traffic";

export const serviceLabel = (type: string): string => `Service ${type}`;

const linkTo = (type: string) => ({ text: `Show the service ${type}`, to: serviceLabel(type) });

function wayBack({ previous, changed }: Service): string[] {
  if (!previous || !changed) return [];
  return [`Its code was changed at ${clock(changed)}. You can roll back to ${codeName(previous)}.`];
}

function noticesOfService(c: Cluster, service: Service, newsFor: number): Notice[] {
  const { type, active, changed, failure } = service;
  const links = [linkTo(type)];
  const notices: Notice[] = [];

  // A node with a condition has its own notice.
  const hasCondition = (name: string) =>
    c.nodes.some((n) => n.name === name && n.conditions?.some((it) => it.cause === "service" && it.type === type));
  const down = downHosts(service).filter((host) => !hasCondition(host.node));
  if (down[0]) {
    const title = `The service ${type} is down on ${list(down.map((host) => host.node))}.`;
    notices.push({ tone: "bad", title, lines: [sentence(down[0].error ?? ""), ...wayBack(service)], links });
  }
  if (isFailing(c.traffic.types.get(type)?.recent)) {
    const title = `${active.release ? `Release ${active.release} of` : "The service"} ${type} is failing.`;
    // The exact count would make a screen reader repeat the notice.
    const line = `At least ${FAILING_SHARE * 100}% of its recent turns on node ${c.overview.node} have failed.`;
    notices.push({ tone: "bad", title, lines: [line, ...wayBack(service)], links });
  }
  if (failure && changed && Date.now() - Date.parse(changed) < newsFor) {
    const title = `The service ${type} was rolled back automatically at ${clock(changed)}.`;
    notices.push({ tone: "warn", title, lines: [sentence(failure), `It runs ${codeName(active)} again.`], links });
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

/** stuckWork also points to a release whose failures are too rare, or on other nodes, to count as failing. */
function stuckWork({ stuck: { data, problem }, currentServices }: Cluster, newsFor: number): Notice[] {
  if (problem || !data?.totals.length) return [];
  const items = count(sum(data.totals.map((total) => total.work)), "work item");
  const suspects = currentServices.filter((service) => isSuspect(service, data, newsFor));
  return [
    {
      tone: "warn",
      title: `Work of ${list(data.totals.map((total) => total.type))} is stuck.`,
      lines: [
        `${items} failed at least three times in a row. Once the cause is fixed or rolled back, retry them.`,
        ...suspects.map((s) => `Some began to fail soon after ${s.type} changed to ${codeName(s.active)}.`),
      ],
      links: [{ text: "Show the stuck work", to: "Stuck work" }, ...suspects.map((s) => linkTo(s.type))],
    },
  ];
}

export function serviceTroubles(c: Cluster, newsFor: number): Notice[] {
  return [...c.currentServices.flatMap((service) => noticesOfService(c, service, newsFor)), ...stuckWork(c, newsFor)];
}
