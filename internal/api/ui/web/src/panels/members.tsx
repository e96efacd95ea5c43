import { useState } from "preact/hooks";
import { drain, drainsType, drainType } from "../actions";
import { serves, usePage } from "../cluster";
import { Act, Bar, Health, NodeName, Panel, Rest, Table } from "../parts";
import { figure } from "../words";

const AT_ONCE = 100;

function Share({ of }: { of?: number | null }) {
  return (
    <td>
      {of == null ? (
        "–"
      ) : (
        <>
          <Bar share={of / 1000} alarm /> {Math.round(of / 10)}%
        </>
      )}
    </td>
  );
}

export function MemberList() {
  const page = usePage();
  const [most, setMost] = useState(AT_ONCE);
  const { admin, types } = page.overview;
  const heads = [
    "Node",
    "Health",
    "Voter",
    "Shards",
    "CPU",
    "Memory",
    "Disk",
    "Release",
    ...(admin ? ["Action"] : []),
  ];
  return (
    <Panel title="Members">
      <Table label="Health and load" heads={heads}>
        {page.nodes.slice(0, most).map((node) => (
          <tr key={node.name} data-hue={page.hueOf(node.name)}>
            <td>
              <NodeName name={node.name} />
            </td>
            <td>
              <Health node={node} />
            </td>
            <td>{node.voter ? "yes" : "no"}</td>
            <td>{figure(node.shards)}</td>
            <Share of={node.load?.cpu} />
            <Share of={node.load?.memory} />
            <Share of={node.load?.disk} />
            <td class="dim release" title={node.version}>
              {node.version}
            </td>
            {admin && (
              <td>
                <Act action={drain(page, node)} disabled={!serves(node)} />{" "}
                {page.type && (types.length > 1 || drainsType(node, page.type)) && (
                  <Act action={drainType(node, page.type)} disabled={!serves(node)} />
                )}
              </td>
            )}
          </tr>
        ))}
      </Table>
      <Rest shown={most} total={page.nodes.length}>
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show more
        </button>
      </Rest>
    </Panel>
  );
}
