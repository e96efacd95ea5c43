import { useState } from "preact/hooks";
import { drain } from "../actions";
import { type ClusterNode, isUnhealthy, serves, usePage } from "../cluster";
import { Act, Bar, Health, NodeName, Panel, Prose, Rest, Table } from "../parts";
import { figure, sentence } from "../words";

const AT_ONCE = 100;
const BRIEF = 6;

/** Share draws a number of thousandths. */
export function Share({ of }: { of?: number | null }) {
  if (of == null) return <>–</>;
  return (
    <>
      <Bar share={of / 1000} alarm /> {Math.round(of / 10)}%
    </>
  );
}

const urgency = (node: ClusterNode): number =>
  node.state === "left" ? 0 : node.state === "up" && !isUnhealthy(node) ? 1 : 2;

/** A brief MemberList has fewer columns, and the nodes that need attention first. */
export function MemberList({ brief }: { brief?: boolean }) {
  const page = usePage();
  const [most, setMost] = useState(brief ? BRIEF : AT_ONCE);
  const acts = page.overview.admin && !brief;
  const nodes = brief ? page.nodes.toSorted((a, b) => urgency(b) - urgency(a)) : page.nodes;
  const heads = ["Node", "Health", "Shards", "CPU", "Memory", "Disk"];
  if (!brief) heads.push("Voter", "Release");
  if (acts) heads.push("Action");
  return (
    <Panel title="Nodes">
      {!brief &&
        page.members?.warnings.map((warning) => (
          <p key={warning} class="remark warn">
            <Prose text={sentence(warning)} />
          </p>
        ))}
      <Table label="Health and load" heads={heads}>
        {nodes.slice(0, most).map((node) => (
          <tr key={node.name} data-hue={page.hueOf(node.name)}>
            <td>
              <NodeName name={node.name} />
            </td>
            <td>
              <Health node={node} />
            </td>
            <td>{figure(node.shards)}</td>
            {(["cpu", "memory", "disk"] as const).map((key) => (
              <td key={key}>
                <Share of={node.load?.[key]} />
              </td>
            ))}
            {!brief && (
              <>
                <td>{node.voter ? "yes" : "no"}</td>
                <td class="dim release" title={node.version}>
                  {node.version}
                </td>
              </>
            )}
            {acts && (
              <td>
                <Act action={drain(page, node)} disabled={!serves(node)} />
              </td>
            )}
          </tr>
        ))}
      </Table>
      <Rest shown={most} total={nodes.length}>
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show more
        </button>
      </Rest>
    </Panel>
  );
}
