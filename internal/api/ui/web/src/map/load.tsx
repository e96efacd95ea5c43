// Load on the map: the shares of a node, the choice of colours and their legend.

import { type Cluster, usePage } from "../cluster";
import { EACH_RESOURCE, levelText, RESOURCES, shareOf } from "../load";
import { Bar } from "../parts";
import { go, withQuery } from "../route";
import type { Load, Resource } from "../views";
import { figure, metricValue, sum } from "../words";
import { loadsOf } from "../workers/load";

/** FairShare has a mark in the middle of its bar, at 100%. */
export function FairShare({ load, by }: { load: Load; by: Resource }) {
  const { name, amount } = RESOURCES[by];
  const [used, share] = [load[by], shareOf(load, by)];
  if (used === null || (by === "bytes" && !used && !share?.fair)) return null;
  const percent = share?.fair ? (share.percent ?? undefined) : undefined; // a share that rounds to 0 is only noise
  return (
    <div class={share?.hot ? "fair warn" : "fair"} title={share ? `Fair share: ${amount(share.fair)}` : undefined}>
      <span>
        {name} <b>{amount(used)}</b>
      </span>
      {percent !== undefined && <span class="percent">{figure(percent)}% of fair share</span>}
      <Bar share={(percent ?? 0) / 200} />
    </div>
  );
}

/** Metrics has the values of a type's metrics, by metric and then by node or worker. */
export type Metrics = Map<string, { mean: number; of: Map<string, number> }>;

export function metricsOf({ type, nodes, workers }: Pick<Cluster, "type" | "nodes" | "workers">): Metrics {
  const rows = type?.workers
    ? workers.flatMap((w) =>
        loadsOf(w).map((l) => ({ owner: w.name, name: l.metric, value: l.unknown ? null : l.sum })),
      )
    : nodes.flatMap(
        (n) => n.load?.metrics?.flatMap((m) => (m.type === type?.name ? { ...m, owner: n.name } : [])) ?? [],
      );
  const metrics: Metrics = new Map();
  for (const { owner, name, value } of rows) {
    if (value === null) continue;
    const metric = metrics.get(name) ?? { mean: 0, of: new Map() };
    metric.of.set(owner, (metric.of.get(owner) ?? 0) + value);
    metrics.set(name, metric);
  }
  for (const metric of metrics.values()) metric.mean = sum([...metric.of.values()]) / metric.of.size;
  return metrics;
}

/** MetricBars have a mark in the middle, at the mean. A metric that is 0 everywhere has none. */
export function MetricBars({ metrics, owner }: { metrics: Metrics; owner: string }) {
  const bars = [...metrics].map(([name, { mean, of }]) => {
    const value = of.get(owner);
    return (
      mean > 0 && (
        <div key={name} class="fair" title={`Mean: ${metricValue(mean)}`}>
          <span>
            {name} <b>{value === undefined ? "unknown" : metricValue(value)}</b>
          </span>
          {value !== undefined && <span class="percent">{Math.round((100 * value) / mean)}% of the mean</span>}
          <Bar share={(value ?? 0) / mean / 2} />
        </div>
      )
    );
  });
  return <>{bars}</>;
}

export function Colouring() {
  const { colouring, route, type } = usePage();
  if (type?.workers) return null;
  return (
    <fieldset class="switch" aria-label="Colour shards by">
      {[undefined, ...EACH_RESOURCE].map((by) => (
        <button
          key={by ?? "node"}
          type="button"
          aria-pressed={by === colouring}
          onClick={() => go(withQuery(route, "colour", by))}
        >
          {by ? RESOURCES[by].name : "Node"}
        </button>
      ))}
    </fieldset>
  );
}

export function Scale() {
  const { colouring, levels, load } = usePage();
  if (!colouring) return null;
  if (!levels) {
    const waits = load?.levels || load?.nodes.some((node) => node.rateShare);
    return <p class="legend dim">{waits ? "Loading…" : "Colours by load need a leader that runs this release."}</p>;
  }
  return (
    <ul class="legend dim" aria-label="Colour scale">
      {[0, ...levels.bounds].map((from, level) => (
        <li key={from} data-look="level" style={{ "--level": `var(--level-${level})` }}>
          {levelText(levels, level)}
        </li>
      ))}
    </ul>
  );
}
