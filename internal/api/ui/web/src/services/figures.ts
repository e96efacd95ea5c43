import type { CommandStats, ServiceStats } from "../views";
import { figure, micros } from "../words";

type Stats = ServiceStats | CommandStats;

export function latency(stats: Stats | undefined, percentile: "p50Seconds" | "p99Seconds"): string {
  if (!stats || !("calls" in stats ? stats.calls : stats.timed)) return "–";
  const bound = stats[percentile];
  return bound === null ? "> 5 s" : `≤ ${micros(Math.round(bound * 1e6))}`;
}

export function failures(stats?: Stats): string {
  return stats?.failed
    ? `${figure(stats.failed)} (${figure((stats.failed / stats.turns) * 100)}%)`
    : figure(stats?.failed);
}
