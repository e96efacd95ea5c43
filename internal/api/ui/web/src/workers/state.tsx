// The state of workers, in words.

import type { Cluster } from "../cluster";
import { panelLink, to } from "../route";
import type { Notice } from "../story";
import type { Worker } from "../views";
import { byName, count, firstLines, sentence } from "../words";

export const remarksOf = (w: Worker): string[] =>
  [
    w.unhealthy,
    w.overdue && "it has missed a renewal of its lease",
    w.forbidden && "the type's rule require forbids it",
    w.warning,
  ].flatMap((text) => (text ? [sentence(text)] : []));

export const metricNames = (workers: Worker[]): string[] =>
  [...new Set(workers.flatMap((w) => Object.keys(w.metrics ?? {})))].sort(byName);

/** byUrgency puts the workers that need attention first, and then the busiest. */
export function byUrgency(workers: Worker[]): Worker[] {
  const [metric] = metricNames(workers);
  const rows = workers.map((w) => ({
    w,
    urgency: remarksOf(w).length ? 2 : Number(w.state !== "up"),
    load: metric ? (w.metrics?.[metric] ?? 0) : w.shards,
  }));
  return rows.sort((a, b) => b.urgency - a.urgency || b.load - a.load || byName(a.w.name, b.w.name)).map(({ w }) => w);
}

export function WorkerHealth({ worker: { state, unhealthy, overdue } }: { worker: Worker }) {
  const trouble = overdue ? "overdue" : unhealthy && "unhealthy";
  return (
    <>
      {(!trouble || state !== "up") && <span class={state === "up" ? "tag good" : "tag busy"}>{state}</span>}{" "}
      {trouble && <span class="tag warn">{trouble}</span>}
    </>
  );
}

export function workerTroubles({ load }: Cluster): Notice[] {
  return (load?.workers ?? []).flatMap(({ type, count: all, unowned, unhealthy, overdue, workers }) => {
    const links = [panelLink(to.placement(type), "Workers")];
    const notices: Notice[] = [];
    if (unowned) {
      notices.push({
        tone: "bad",
        title: all ? `${count(unowned, "shard")} of ${type} without a worker.` : `Type ${type} has no worker.`,
        lines: ["Nothing works on a shard without an owner."],
        next: all ? "If this lasts, add workers, or check their logs. A shard's page says why." : "Start a worker.",
        links,
      });
    }
    if (unhealthy || overdue) {
      const lines = workers.flatMap((w) => remarksOf(w).map((text) => `Worker ${w.name}: ${text}`));
      const title = `Type ${type} has ${unhealthy ? "unhealthy" : "overdue"} workers.`;
      notices.push({ tone: "warn", title, lines: firstLines(lines), next: "Check their logs.", links });
    }
    return notices;
  });
}
