import { usePage } from "../cluster";
import { Omitted, Panel, Prose, Table, Unavailable } from "../parts";
import { replicationLines } from "../story";
import { figure } from "../words";

const HEADS = ["Type", "Standbys", "min_replicas", "Under-replicated", "Lower minimum", "Blocked"];

export function ReplicationPanel() {
  const { replication, replicationProblem } = usePage();
  const types = replication?.types.filter((t) => t.standby > 0) ?? [];
  if (replicationProblem) return <Unavailable title="Replication" problem={replicationProblem} />;
  if (!types.length && !replication?.warnings.length) return null;
  const least = replication?.silent?.length ? "at least " : "";
  return (
    <Panel title="Replication">
      <Omitted nodes={replication?.silent} />
      {(replication ? replicationLines(replication) : []).map((warning) => (
        <p key={warning} class="remark warn">
          <Prose text={warning} />
        </p>
      ))}
      <Table label="Shards by replication status" heads={HEADS}>
        {types.map((t) => (
          <tr key={t.type}>
            <td class="text">{t.type}</td>
            <td>{t.standby}</td>
            <td>{t.minReplicas}</td>
            <td>{least + figure(t.underReplicated)}</td>
            <td>{least + figure(t.belowMinReplicas)}</td>
            <td>{least + figure(t.blocked)}</td>
          </tr>
        ))}
      </Table>
    </Panel>
  );
}
