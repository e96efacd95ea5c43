// The summary's notices about services and stuck work.

import type { Cluster } from "../cluster";
import type { Notice } from "../story";
import type { Service } from "../views";
import { clock, count, list, sentence, sum } from "../words";
import { codeName, downHosts } from "./code";
import { FAILING_SHARE, isFailing } from "./traffic";

export const serviceLabel = (type: string): string => `Service ${type}`;

function wayBack({ previous, changed }: Service): string[] {
  if (!previous || !changed) return [];
  return [`Its code was changed at ${clock(changed)}. You can roll back to ${codeName(previous)}.`];
}

function noticesOfService(c: Cluster, service: Service, newsFor: number): Notice[] {
  const { type, active, changed, failure } = service;
  const link = { text: `Show the service ${type}`, to: serviceLabel(type) };
  const notices: Notice[] = [];

  // A node with a condition has its own notice.
  const hasCondition = (name: string) =>
    c.nodes.some((n) => n.name === name && n.conditions?.some((it) => it.cause === "service" && it.type === type));
  const down = downHosts(service).filter((host) => !hasCondition(host.node));
  if (down[0]) {
    const title = `The service ${type} is down on ${list(down.map((host) => host.node))}.`;
    notices.push({ tone: "bad", title, lines: [sentence(down[0].error ?? ""), ...wayBack(service)], link });
  }
  if (isFailing(c.traffic.types.get(type)?.recent)) {
    const title = `${active.release ? `Release ${active.release} of` : "The service"} ${type} is failing.`;
    // The exact count would make a screen reader repeat the notice.
    const line = `At least ${FAILING_SHARE * 100}% of its recent turns on node ${c.overview.node} have failed.`;
    notices.push({ tone: "bad", title, lines: [line, ...wayBack(service)], link });
  }
  if (failure && changed && Date.now() - Date.parse(changed) < newsFor) {
    const title = `The service ${type} was rolled back automatically at ${clock(changed)}.`;
    notices.push({ tone: "warn", title, lines: [sentence(failure), `It runs ${codeName(active)} again.`], link });
  }
  return notices;
}

export function serviceTroubles(c: Cluster, newsFor: number): Notice[] {
  const notices = c.currentServices.flatMap((service) => noticesOfService(c, service, newsFor));
  const totals = (!c.stuck.problem && c.stuck.data?.totals) || [];
  if (totals.length) {
    const items = count(sum(totals.map((total) => total.work)), "work item");
    notices.push({
      tone: "warn",
      title: `Work of ${list(totals.map((total) => total.type))} is stuck.`,
      lines: [`${items} failed at least three times in a row. Fix the cause first, and then retry.`],
      link: { text: "Show the stuck work", to: "Stuck work" },
    });
  }
  return notices;
}
