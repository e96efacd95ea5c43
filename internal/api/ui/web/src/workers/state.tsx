// The state of workers, in words.

import type { Worker } from "../views";
import { byName, figure, sentence } from "../words";
import { loadsOf, sumOf } from "./load";

export const remarksOf = (w: Worker): string[] =>
  [
    w.unhealthy,
    w.overdue && "it has missed a renewal of its lease",
    w.forbidden && "the type's rule require forbids it",
    w.warning,
  ].flatMap((text) => (text ? [sentence(text)] : []));

/** transitionsOf counts the shards that a worker is starting, stopping or preparing. It is empty if there are none. */
export const transitionsOf = (w: Worker): string =>
  (["starting", "stopping", "preparing"] as const)
    .flatMap((key) => (w[key] ? `${figure(w[key])} ${key}` : []))
    .join(", ");

export const metricNames = (workers: Worker[]): string[] =>
  [...new Set(workers.flatMap((w) => loadsOf(w).map((l) => l.metric)))].sort(byName);

/** byUrgency puts the workers that need attention first, and then the busiest. */
export function byUrgency(workers: Worker[]): Worker[] {
  const [metric] = metricNames(workers);
  const rows = workers.map((w) => ({
    w,
    urgency: remarksOf(w).length ? 2 : Number(w.state !== "up"),
    load: metric ? (sumOf(w, metric)?.sum ?? 0) : w.shards,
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
