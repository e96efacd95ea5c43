// The load of workers and of their shards. A value is measured, declared or unknown, which is not 0.

import { usePage } from "../cluster";
import { Bar, NodeName, Panel, ShardLink, Table } from "../parts";
import type { HardLimit, ShardFigures, Worker, WorkerLoad } from "../views";
import { figure, metricValue } from "../words";

/** own ignores what every object inherits, since a metric may be called "constructor". */
const own = (values: Record<string, number> | undefined, metric: string): number | undefined =>
  values && Object.hasOwn(values, metric) ? values[metric] : undefined;

export function shardLoadText({ measured, load }: ShardFigures, metric: string): string {
  const [value, declared] = [own(measured, metric), own(load, metric)];
  if (declared === undefined) return value === undefined ? "unknown" : metricValue(value);
  return value === undefined
    ? `${metricValue(declared)} declared`
    : `${metricValue(value)} (${metricValue(declared)} declared)`;
}

/** loadsOf returns a worker's sums. A leader of an older release has only those that are wholly measured. */
export const loadsOf = (w: Worker): WorkerLoad[] =>
  w.load ?? Object.entries(w.metrics ?? {}).map(([metric, sum]) => ({ metric, sum }));

export const sumOf = (w: Worker, metric: string): WorkerLoad | undefined =>
  loadsOf(w).find((l) => l.metric === metric);

export function sumText({ sum, declared, unknown }: Omit<WorkerLoad, "metric">): string {
  if (unknown && !sum && !declared) return "unknown";
  const notes = [declared && `${figure(declared)} declared`, unknown && `${figure(unknown)} unknown`].filter(Boolean);
  return metricValue(sum) + (notes.length ? ` (${notes.join(", ")})` : "");
}

export function HardLimits({ limits }: { limits: HardLimit[] }) {
  return (
    <>
      {limits.map(({ of, used, unknown, most }) => (
        <div key={`${of} ${most} ${used}`}>
          <Bar share={used / most} alarm /> {of.replace("#", "")}{" "}
          {`${sumText({ sum: used, unknown })} of ${figure(most)} `}
          {used > most && <span class="tag bad">exceeded</span>}
        </div>
      ))}
    </>
  );
}

export function HottestOfWorkers() {
  const { workerType, hueOf } = usePage();
  const { type = "", hottest = [] } = workerType.data?.types[0] ?? {};
  if (!hottest.length) return null;
  return (
    <Panel title="Hottest shards">
      {[...new Set(hottest.map((s) => s.metric))].map((metric) => (
        <Table
          key={metric}
          label={`Shards with the most ${metric}`}
          heads={["Shard", "Worker", metric, "Of the type"]}
        >
          {hottest
            .filter((s) => s.metric === metric)
            .map((s) => (
              <tr key={s.name ?? s.shard} data-hue={hueOf(s.node)}>
                <td class="text">
                  <ShardLink type={type} shard={s.name ?? s.shard} />
                </td>
                <td>
                  <NodeName name={s.node} none="none" />
                </td>
                <td>
                  {metricValue(s.value)} {s.declared && <span class="dim">declared</span>}
                </td>
                <td>
                  <Bar share={s.percent / 100} /> {figure(s.percent)}%
                </td>
              </tr>
            ))}
        </Table>
      ))}
    </Panel>
  );
}
