import { usePage } from "../cluster";
import { Panel, Table, Trouble } from "../parts";
import type { Backup } from "../views";
import { clock, sentence } from "../words";

function Outcome({ label, backup }: { label: string; backup: Backup | undefined }) {
  return (
    <tr>
      <td>{label}</td>
      <td>{backup ? clock(backup.began) : "none"}</td>
      <td class="text">{backup?.error ?? backup?.path}</td>
    </tr>
  );
}

export function BackupsPanel() {
  const { data, problem } = usePage().backups;
  return (
    <Panel title="Backups">
      <Trouble problem={problem} />
      {!data && !problem && <p class="dim">Waiting for the leader…</p>}
      {data && !data.to && (
        <p class="dim">
          No backups are scheduled. Set <code>to</code> under <code>[backup]</code> in node.toml.
        </p>
      )}
      {data?.warnings.map((warning) => (
        <p key={warning} class="remark warn">
          {sentence(warning)}
        </p>
      ))}
      {data?.to && (
        <>
          <p class="dim">
            Every {data.every?.replace(/(?<=[hm])(0[ms])+$/, "")} to <code>{data.to}</code>
          </p>
          <Table label="The latest scheduled backups" heads={["Outcome", "Began", "Backup or error"]}>
            <Outcome label="Last success" backup={data.lastSuccess} />
            <Outcome label="Last failure" backup={data.lastFailure} />
          </Table>
        </>
      )}
    </Panel>
  );
}
