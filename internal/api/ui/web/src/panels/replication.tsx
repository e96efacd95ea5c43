import { usePage } from "../cluster";
import { Panel, Prose, Table } from "../parts";
import { replicationLines } from "../story";
import { figure } from "../words";

const HEADS = ["Type", "Standbys", "min_replicas", "Under-replicated", "Lower minimum", "Blocked"];

export function ReplicationPanel() {
  const { replication } = usePage();
  const types = replication?.types.filter((t) => t.standby > 0) ?? [];
  if (!types.length && !replication?.warnings.length) return null;
  return (
    <Panel title="Replication">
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
            <td>{figure(t.underReplicated)}</td>
            <td>{figure(t.belowMinReplicas)}</td>
            <td>{figure(t.blocked)}</td>
          </tr>
        ))}
      </Table>
    </Panel>
  );
}
