import { usePoll } from "../live";
import { Panel, Table } from "../parts";
import type { Backup, Backups } from "../views";

function Outcome({ label, backup }: { label: string; backup: Backup | undefined }) {
  return (
    <tr>
      <td>{label}</td>
      <td>{backup ? new Date(backup.began).toLocaleString() : "none"}</td>
      <td>{backup?.error ?? backup?.path}</td>
    </tr>
  );
}

export function BackupsPanel() {
  const backups = usePoll<Backups>("cluster/backups", 5000).data;
  if (!backups?.to) return null;
  return (
    <Panel title="Scheduled backups">
      {backups.warnings.map((warning) => (
        <p key={warning} role="alert">
          <span class="tag bad">attention</span> {warning}
        </p>
      ))}
      <Table label="The latest scheduled backups" heads={["Outcome", "Began", "Backup or error"]}>
        <Outcome label="Last success" backup={backups.lastSuccess} />
        <Outcome label="Last failure" backup={backups.lastFailure} />
      </Table>
    </Panel>
  );
}
