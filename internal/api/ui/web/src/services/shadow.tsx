import { url } from "../api";
import { usePage } from "../cluster";
import { entityOf } from "../entities/names";
import { EntityLink } from "../entities/parts";
import { usePoll } from "../live";
import { Act, Bar, NodeName, Table, Trouble } from "../parts";
import type { Difference, Service, ServiceShadow } from "../views";
import { clock, count, figure } from "../words";
import { promote, removeShadow } from "./actions";
import { codeName } from "./code";

const Value = ({ json }: { json: string }) => (json ? <code>{json}</code> : <span class="dim">absent</span>);

function Differences({ type }: { type: string }) {
  const { admin } = usePage().overview;
  const path = admin ? url`cluster/services/${type}/differences` : undefined;
  const { data, problem } = usePoll<{ differences: Difference[] }>(path, 2000);
  if (!admin) return <p class="dim">The admin token also shows the latest differences.</p>;
  if (problem || !data?.differences.length) return <Trouble problem={problem} />;
  return (
    <Table label={`Differences of ${type}`} heads={["Time", "Entity", "Command", "Differs at", "Active", "Shadow"]}>
      {data.differences.map((d, i) => (
        <tr key={`${d.time} ${d.node} ${i}`}>
          <td>
            {clock(d.time)} <NodeName name={d.node} />
          </td>
          <td class="text">
            <EntityLink entity={entityOf(type, d.id)} />
          </td>
          <td class="text">
            <bdi>{d.command}</bdi> <code class="dim">{d.message}</code>
          </td>
          {[d.path, d.active, d.shadow].map((text, column) => (
            <td key={column} class="text">
              <Value json={text} />
            </td>
          ))}
        </tr>
      ))}
    </Table>
  );
}

export function ShadowCard({ service, shadow }: { service: Service; shadow: ServiceShadow }) {
  const { compared, different, skipped, newerState, errors, lastError } = shadow;
  const worstFirst = shadow.commands.toSorted((a, b) => b.different - a.different);
  return (
    <div class="stack shadow">
      <header class="row">
        <h3>
          <span class="dim">Its shadow is</span> {codeName(shadow)}
          <span class="dim">, state version {shadow.version || "unknown"}</span>
        </h3>
        <span class="tools">
          <Act action={removeShadow(service, shadow)} />
          <Act action={promote(service, shadow)} />
        </span>
      </header>
      <p>
        <b>
          {compared
            ? `The shadow differed on ${figure(different)} of ${count(compared, "turn")}.`
            : "No turns have been compared yet."}
        </b>{" "}
        <span class="dim">
          {figure(skipped)} skipped, {figure(errors)} with errors.
          {newerState ? ` It cannot read the newer state version of ${count(newerState, "skipped turn")}.` : ""}
        </span>
      </p>
      {lastError && (
        <p class="remark warn">
          <b>Last error:</b> {lastError}
        </p>
      )}
      {compared > 0 && (
        <Table label={`Compared commands of ${service.type}`} heads={["Command", "Compared", "Different"]}>
          {worstFirst.map((row) => (
            <tr key={row.command}>
              <td class="text">{row.command}</td>
              <td>{figure(row.compared)}</td>
              <td>
                <Bar share={row.different / row.compared} /> {figure(row.different)}
              </td>
            </tr>
          ))}
        </Table>
      )}
      {different > 0 && <Differences type={service.type} />}
    </div>
  );
}
