// The overview's notices about worker types.

import { now } from "../api";
import type { Cluster } from "../cluster";
import { type Link, panelLink, to } from "../route";
import type { Notice } from "../story";
import type { LostWorker, Trouble, TroubledShard, WorkerType } from "../views";
import { clock, count, figure, firstLines, sentence } from "../words";
import { remarksOf } from "./state";

const MOST_LOST = 3;
/** So many losses within this time are reported even if each worker is replaced, as in a crash loop. */
const CRASH_LOOP = { losses: 3, within: 10 * 60_000 };

const listLink = (type: string): Link => panelLink(to.placement(type), "Workers");

export function lossLine({ name, zone, time, shards }: LostWorker): string {
  return `Worker ${name}${zone && ` in zone ${zone}`} was lost at ${clock(time)}, with ${count(shards, "shard")}.`;
}

function lostWorkers({ type, count: left, losses }: WorkerType): Notice[] {
  if (!losses) return [];
  const { count: lost, missing, since, latest } = losses;
  const recent = latest.filter(({ time }) => now() - Date.parse(time) < CRASH_LOOP.within);
  if (!missing && recent.length < CRASH_LOOP.losses) return [];
  const shown = latest.slice(0, MOST_LOST);
  const replaced = missing ? `${count(missing, "has", "have")} not been replaced` : "All have been replaced";
  return [
    {
      tone: missing && missing >= left ? "bad" : "warn",
      title: `Type ${type} has lost ${count(lost, "worker")} since ${clock(since)}.`,
      lines: [
        `${replaced}. The type has ${count(left, "worker")} now.`,
        ...new Set(shown.map(lossLine)),
        ...(lost > shown.length ? [`And ${figure(lost - shown.length)} more.`] : []),
        "A worker is lost when its lease expires: it has crashed, stalled or been cut off.",
      ],
      next: "Check their logs, machines and network, and start them again.",
      links: [
        ...[...new Set(shown.map(({ name }) => name))].map((n) => ({ text: `Show worker ${n}`, href: to.node(n) })),
        listLink(type),
      ],
    },
  ];
}

const TROUBLES: Record<Trouble, { tone: Notice["tone"]; one: string; many: string; next: string }> = {
  deadly: {
    tone: "bad",
    one: "kills its workers",
    many: "kill their workers",
    next: "Read the logs of the lost workers. Repair the shard's data or your code, or give the workers more memory.",
  },
  failing: {
    tone: "bad",
    one: "keeps failing",
    many: "keep failing",
    next: "Fix the cause of the error. Drover goes on trying.",
  },
  unowned: {
    tone: "bad",
    one: "has no worker",
    many: "have no worker",
    next: "If this lasts, start a worker that may run it, or change the rule or the limit.",
  },
  down: {
    tone: "bad",
    one: "is down",
    many: "are down",
    next: "If this lasts, read the log of that worker, or restart it.",
  },
  slow: {
    tone: "busy",
    one: "is slow to prepare",
    many: "are slow to prepare",
    next: "If this lasts, read the log of that worker, or restart it.",
  },
};

/** causesOf says what is known about the trouble of a shard. */
export function causesOf(s: Pick<TroubledShard, "blocked" | "delay" | "failedOn" | "failure">): string[] {
  const failed = s.failedOn && `it failed last on worker ${s.failedOn}: ${s.failure}`;
  return [s.delay, s.blocked, failed].flatMap((text) => (text ? [sentence(text)] : []));
}

function troubledShards({ type, count: workers, troubles = [] }: WorkerType): Notice[] {
  return troubles.flatMap(({ trouble, count: all, shards }) => {
    if (trouble === "unowned" && !workers) return [];
    const { tone, one, many, next } = TROUBLES[trouble];
    const keyOf = (s: TroubledShard) => s.name ?? s.shard;
    const whereIs = (s: TroubledShard) => (s.node ? `It is on worker ${s.node}.` : "It is about to get a worker.");
    return {
      tone,
      title: `${count(all, "shard")} of ${type} ${all === 1 ? one : many}.`,
      lines: [
        ...shards.map((s) => `Shard ${keyOf(s)}: ${causesOf(s).join(" ") || whereIs(s)}`),
        ...(all > shards.length ? [`And ${figure(all - shards.length)} more.`] : []),
        ...(trouble === "down" ? ["Nobody serves a shard while it starts or stops."] : []),
        ...(trouble === "slow" ? ["Its owner serves a shard while another worker prepares it."] : []),
      ],
      next,
      links: [
        ...shards.map((s) => ({ text: `Show shard ${keyOf(s)}`, href: to.shard(type, keyOf(s)) })),
        listLink(type),
      ],
    };
  });
}

function troubledWorkers(view: WorkerType): Notice[] {
  const { type, count: all, unowned, unhealthy, overdue, excluded = 0, workers } = view;
  const links = [listLink(type)];
  const notices: Notice[] = [];
  if (unowned && !all) {
    const lines = [`Nothing works on its ${count(unowned, "shard")}.`];
    notices.push({ tone: "bad", title: `Type ${type} has no worker.`, lines, next: "Start a worker.", links });
  }
  if (unhealthy || overdue) {
    const troubled = workers.filter((w) => w.unhealthy || w.overdue);
    const lines = troubled.flatMap((w) => remarksOf(w).map((text) => `Worker ${w.name}: ${text}`));
    const counts = `Of ${count(all, "worker")}: ${figure(unhealthy)} unhealthy, ${figure(overdue)} overdue.`;
    const title = `Type ${type} has ${unhealthy ? "unhealthy" : "overdue"} workers.`;
    notices.push({ tone: "warn", title, lines: [...firstLines(lines), counts], next: "Check their logs.", links });
  }
  if (excluded) {
    notices.push({
      tone: 2 * excluded >= all ? "warn" : "busy",
      title: `${figure(excluded)} of ${count(all, "worker")} of ${type} ${excluded === 1 ? "gets" : "get"} no shards.`,
      lines: ["Such a worker has been drained, or the type's rule require forbids it."],
      links,
    });
  }
  return notices;
}

export function workerTroubles({ load }: Cluster): Notice[] {
  return (load?.workers ?? []).flatMap((t) => [...troubledShards(t), ...lostWorkers(t), ...troubledWorkers(t)]);
}

/** unreported returns the worker types that the leader's reply lacks, as at the start of its term. */
export function unreported({ overview, load }: Cluster): string[] {
  return overview.types.flatMap((t) => (t.workers && !load?.workers?.some((w) => w.type === t.name) ? [t.name] : []));
}
