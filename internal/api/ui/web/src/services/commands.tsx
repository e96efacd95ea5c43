import { url } from "../api";
import { usePoll } from "../live";
import { Omitted, Table, Trouble } from "../parts";
import type { CommandStats, Service, ServiceCommands } from "../views";
import { figure } from "../words";
import { failures, latency } from "./figures";

const HEADS = ["Command", "Turns/s", "Last minute", "Failed", "Refused", "Bad message", "Unavailable", "p50", "p99"];

function CommandRow({ stats }: { stats: CommandStats }) {
  const { command, rate, turns, failed, refused, bad, unavailable } = stats;
  return (
    <tr>
      <td class="text">
        <bdi>{command}</bdi>
      </td>
      <td>{rate < 0.1 ? "< 0.1" : figure(rate)}</td>
      <td>{figure(turns)}</td>
      <td class={failed ? "error" : undefined}>{failures(stats)}</td>
      <td>{figure(refused)}</td>
      <td>{figure(bad)}</td>
      <td class={unavailable ? "error" : undefined}>{figure(unavailable)}</td>
      <td>{latency(stats, "p50Seconds")}</td>
      <td>{latency(stats, "p99Seconds")}</td>
    </tr>
  );
}

/** Commands shows the rate, the errors and the latency of each command in the last minute. */
export function Commands({ service: { type, unmeasured } }: { service: Service }) {
  const { data, problem } = usePoll<ServiceCommands>(url`cluster/services/${type}/commands`, 2000);
  if (problem || !data) return <Trouble problem={problem} />;
  return (
    <>
      {data.commands.length > 0 && (
        <Table label={`Commands of ${type}`} heads={HEADS} long>
          {data.commands.map((stats) => (
            <CommandRow key={stats.command} stats={stats} />
          ))}
        </Table>
      )}
      {!data.commands.length && <p class="dim">No host reports a command in the last minute.</p>}
      {/* The card already names the hosts without any figures. */}
      <Omitted nodes={data.unmeasured.filter((node) => !unmeasured?.includes(node))} />
    </>
  );
}
