import { useMemo, useState } from "preact/hooks";
import { usePage } from "../cluster";
import { matches, TextInput, useQuery } from "../input";
import { Bar, NodeName, NodeNames, Panel, Rest, Table, Trouble } from "../parts";
import type { Worker, WorkerLoad, WorkerType } from "../views";
import { clock, count, figure } from "../words";
import { HardLimits, sumOf, sumText } from "./load";
import { metricNames, remarksOf, transitionsOf, WorkerHealth } from "./state";

const AT_ONCE = 50;

export const tagsOf = ({ tags = {} }: Pick<Worker, "tags">): string[] => Object.entries(tags).map((t) => t.join("="));

function Losses({ count: lost, since, missing, latest }: NonNullable<WorkerType["losses"]>) {
  const names = [...new Set(latest.map(({ name }) => name))];
  return (
    <p class={missing ? "remark warn" : "dim"}>
      {count(lost, "worker")} lost since {clock(since)}, {figure(missing)} not replaced. The latest:{" "}
      <NodeNames names={names} />
    </p>
  );
}

function Sum({ load, top }: { load?: WorkerLoad; top: number }) {
  return (
    <>
      <Bar share={(load?.sum ?? 0) / top} /> {load ? sumText(load) : "unknown"}
    </>
  );
}

export function WorkerList() {
  const { type, workerType, workers, hueOf } = usePage();
  const [filter, setFilter] = useQuery("workers");
  const [most, setMost] = useState(AT_ONCE);
  const metrics = useMemo(
    () =>
      metricNames(workers).map((name) => ({ name, top: Math.max(...workers.map((w) => sumOf(w, name)?.sum ?? 0)) })),
    [workers],
  );
  const found = useMemo(
    () => workers.filter((w) => matches(filter, [w.name, w.zone, w.address, ...tagsOf(w)])),
    [workers, filter],
  );
  if (!type?.workers) return null;
  const all = workerType.data?.types[0];
  const limited = workers.some((w) => w.limits);
  const tools = (workers.length > 12 || filter) && (
    <span class="tools">
      <TextInput label="Name, zone or tag" value={filter} change={setFilter} />
    </span>
  );
  return (
    <Panel title="Workers" tools={tools}>
      <Trouble problem={workerType.problem} />
      {all && (
        <p class="dim">
          {count(all.count, "worker")} with {count(all.shards - all.unowned, "shard")}; {figure(all.unhealthy)}{" "}
          unhealthy, {figure(all.overdue)} overdue.
        </p>
      )}
      {all?.losses && <Losses {...all.losses} />}
      {all && filter && !found.length && <p class="dim">No worker matches.</p>}
      {found.length > 0 && (
        <Table
          label="Health and load of workers"
          heads={["Worker", "Health", "Shards", ...metrics.map((m) => m.name), ...(limited ? ["Hard limits"] : [])]}
        >
          {found.slice(0, most).map((w) => (
            <tr key={`${w.name} ${w.incarnation}`} data-hue={hueOf(w.name)}>
              <td>
                <NodeName name={w.name} /> <span class="dim">{w.zone}</span>
              </td>
              <td class="text">
                <WorkerHealth worker={w} /> {remarksOf(w).join(" ")} <span class="dim">{transitionsOf(w)}</span>
              </td>
              <td>{figure(w.shards)}</td>
              {metrics.map(({ name, top }) => (
                <td key={name}>
                  <Sum load={sumOf(w, name)} top={top} />
                </td>
              ))}
              {limited && (
                <td>
                  <HardLimits limits={w.limits ?? []} />
                </td>
              )}
            </tr>
          ))}
        </Table>
      )}
      <Rest shown={most} total={found.length}>
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show more
        </button>
      </Rest>
    </Panel>
  );
}
