import type { CommandStats, ServiceStats } from "../views";
import { figure, micros } from "../words";

type Stats = ServiceStats | CommandStats;
type Percentile = "p50Seconds" | "p99Seconds";

export function latency(stats: Stats | undefined, percentile: Percentile): string {
  if (!stats || !("calls" in stats ? stats.calls : stats.timed)) return "–";
  const bound = stats[percentile];
  return bound === null ? "> 5 s" : `≤ ${micros(Math.round(bound * 1e6))}`;
}

export function failures(stats?: Stats): string {
  return stats?.failed
    ? `${figure(stats.failed)} (${figure((stats.failed / stats.turns) * 100)}%)`
    : figure(stats?.failed);
}

/** RecentCells has the turns, the failed turns and some percentiles of the last minute, which may be unknown. */
export function RecentCells({ stats, percentiles }: { stats?: ServiceStats; percentiles: Percentile[] }) {
  return (
    <>
      <td>{figure(stats?.turns)}</td>
      <td class={stats?.failed ? "error" : undefined}>{failures(stats)}</td>
      {percentiles.map((percentile) => (
        <td key={percentile}>{latency(stats, percentile)}</td>
      ))}
    </>
  );
}
