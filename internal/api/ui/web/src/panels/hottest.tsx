import { usePage } from "../cluster";
import { EntityLink } from "../entities/parts";
import { usePoll } from "../live";
import { EACH_RESOURCE, loadOf, RESOURCES } from "../load";
import { Bar, NodeName, Panel, ShardLink, Table, Trouble, Unavailable } from "../parts";
import type { EntityLoad, Resource } from "../views";
import { figure } from "../words";

const MOST = 5;
const LEAST = 0.05; // less would be shown as 0
const TITLES = { rate: "Busiest shards", bytes: "Largest shards" };
const NONE = {
  rate: "No shard reports any traffic.",
  bytes: "No shard reports any stored state.",
};

function Ranking({ by }: { by: Resource }) {
  const { load, hueOf } = usePage();
  const { name, amount, ranking } = RESOURCES[by];
  const rows = load?.[ranking].filter((row) => loadOf(row, by) >= LEAST).slice(0, MOST) ?? [];
  const [first] = rows;
  if (!first) return <p class="dim">{NONE[by]}</p>;
  return (
    <Table label={TITLES[by]} heads={[TITLES[by], "Node", name]}>
      {rows.map((row) => (
        <tr key={`${row.type} ${row.shard} ${row.node}`} data-hue={hueOf(row.node)}>
          <td>
            {row.type} <ShardLink type={row.type} shard={row.shard} />
          </td>
          <td>
            <NodeName name={row.node} />
          </td>
          <td>
            <Bar share={loadOf(row, by) / loadOf(first, by)} /> {amount(loadOf(row, by))}
            {Object.entries(row.metrics ?? {}).map(([metric, value]) => (
              <div key={metric} class="dim">
                {metric} {figure(value)}
              </div>
            ))}
          </td>
        </tr>
      ))}
    </Table>
  );
}

function Entities() {
  const { overview, hueOf } = usePage();
  const { data, problem } = usePoll<{ entities: EntityLoad[] }>(
    overview.admin ? "cluster/load/entities" : undefined,
    1500,
  );
  if (!overview.admin) return <p class="dim">The admin token also shows the busiest entities.</p>;
  const rows = data?.entities.slice(0, MOST) ?? [];
  const [first] = rows;
  if (!first || problem) return <Trouble problem={problem} />;
  return (
    <Table label="Busiest entities" heads={["Busiest entities", "Shard", "Node", RESOURCES.rate.name]}>
      {rows.map((row) => (
        <tr key={`${row.type} ${row.escapedId} ${row.node}`} data-hue={hueOf(row.node)}>
          <td class="text">
            <EntityLink entity={row} />
          </td>
          <td>
            {row.type} <ShardLink type={row.type} shard={row.shard} />
          </td>
          <td>
            <NodeName name={row.node} />
          </td>
          <td>
            <Bar share={row.rate / first.rate} /> {RESOURCES.rate.amount(row.rate)}
          </td>
        </tr>
      ))}
    </Table>
  );
}

export function Hottest() {
  const { load, loadProblem } = usePage();
  if (loadProblem) return <Unavailable title="Hottest shards" problem={loadProblem} />;
  if (!load) return null;
  return (
    <Panel title="Hottest shards">
      <div class="halves">
        {EACH_RESOURCE.map((by) => (
          <Ranking key={by} by={by} />
        ))}
      </div>
      <Entities />
    </Panel>
  );
}
