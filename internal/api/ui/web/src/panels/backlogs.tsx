import { usePage } from "../cluster";
import { NodeName, Omitted, Panel, Rest, Table, Trouble } from "../parts";
import { figure, micros } from "../words";

const MOST = 50;

/** BacklogsPanel lists the types whose messages wait or are refused, on all nodes or on one. */
export function BacklogsPanel({ node }: { node?: string }) {
  const { data, problem } = usePage().backlogs;
  const isShown = (name: string) => !node || name === node;
  const rows = (data?.types ?? [])
    .filter((row) => isShown(row.node) && (row.backlog > 0 || row.refusalRate > 0))
    .sort((a, b) => b.refusalRate - a.refusalRate || b.backlog - a.backlog);
  const silent = data?.silent.filter(isShown);
  return (
    <Panel title="Backlogs">
      <Trouble problem={problem} />
      <Omitted nodes={silent} />
      {silent?.length === 0 && !rows.length && <p class="dim">No messages are waiting or being refused.</p>}
      {rows.length > 0 && (
        <Table label="Waiting and refused messages" heads={["Type", "Node", "Backlog", "Mean wait", "Refused/s"]}>
          {rows.slice(0, MOST).map((row) => (
            <tr key={`${row.type} ${row.node}`}>
              <td>{row.type}</td>
              <td>
                <NodeName name={row.node} />
              </td>
              <td>{figure(row.backlog)}</td>
              <td>{micros(Math.round(row.waitSeconds * 1e6))}</td>
              <td class={row.refusalRate ? "error" : undefined}>{figure(row.refusalRate)}</td>
            </tr>
          ))}
        </Table>
      )}
      <Rest shown={MOST} total={rows.length} />
    </Panel>
  );
}
