import { usePage } from "../cluster";
import { EntityLink } from "../entities/parts";
import { usePoll } from "../live";
import { NodeName, Omitted, Panel, ShardLink, Table, Unavailable } from "../parts";
import type { Outliers } from "../views";
import { figure } from "../words";

const TITLE = "Slowest entities in the last minute";
const MOST = 5;
const SLOW = 0.1; // in seconds

const duration = (seconds: number): string =>
  seconds < 1 ? `${Math.round(seconds * 1000)} ms` : `${figure(seconds)} s`;

/** SlowEntities is absent unless a turn was slow. The nodes forget a turn after a minute. */
export function SlowEntities() {
  const { overview } = usePage();
  const { data, problem } = usePoll<Outliers>(overview.admin ? "cluster/load/outliers" : undefined, 2000);
  const rows = data?.slowest.filter((row) => row.turnSeconds >= SLOW).slice(0, MOST) ?? [];
  if (problem) return <Unavailable title={TITLE} problem={problem} />;
  if (!rows.length) return null;
  return (
    <Panel title={TITLE}>
      <Table label="Slow entities" heads={["Entity", "Shard", "Node", "Longest turn"]}>
        {rows.map((row) => (
          <tr key={`${row.type} ${row.escapedId} ${row.node}`}>
            <td class="text">
              <EntityLink entity={row} />
            </td>
            <td>
              {row.type} <ShardLink type={row.type} shard={row.shard} />
            </td>
            <td>
              <NodeName name={row.node} />
            </td>
            <td>{duration(row.turnSeconds)}</td>
          </tr>
        ))}
      </Table>
      <Omitted nodes={data?.silent} />
    </Panel>
  );
}
