import { usePage } from "../cluster";
import { Panel, Table, Trouble } from "../parts";
import type { Backup, Schedule } from "../views";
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

function ScheduleStatus({ schedule }: { schedule: Schedule }) {
  const scope = schedule.types ? ` for ${schedule.types.join(", ")}` : "";
  return (
    <>
      <p class="dim">
        Every {schedule.every?.replace(/(?<=[hm])(0[ms])+$/, "")} to <code>{schedule.to}</code>
        {scope}
      </p>
      <Table label={`The latest scheduled backups${scope}`} heads={["Outcome", "Began", "Backup or error"]}>
        <Outcome label="Last success" backup={schedule.lastSuccess} />
        <Outcome label="Last failure" backup={schedule.lastFailure} />
      </Table>
    </>
  );
}

export function BackupsPanel() {
  const { data, problem } = usePage().backups;
  return (
    <Panel title="Backups">
      <Trouble problem={problem} />
      {!data && !problem && <p class="dim">Waiting for the leader…</p>}
      {data && !data.to && !data.typeSchedules?.length && (
        <p class="dim">
          No backups are scheduled. Set <code>to</code> under <code>[backup]</code> in node.toml.
        </p>
      )}
      {data?.warnings.map((warning) => (
        <p key={warning} class="remark warn">
          {sentence(warning)}
        </p>
      ))}
      {data?.to && <ScheduleStatus schedule={data} />}
      {data?.typeSchedules?.map((schedule) => (
        <ScheduleStatus key={schedule.types?.join()} schedule={schedule} />
      ))}
    </Panel>
  );
}
