import { usePage } from "../cluster";
import { entityOf } from "../entities/names";
import { EntityLink } from "../entities/parts";
import { NodeName, Omitted, Panel, Rest, Table, Trouble } from "../parts";
import type { DeadLetter } from "../views";
import { clock, count } from "../words";

function Recipient({ letter: { path, type, entity, escapedId } }: { letter: DeadLetter }) {
  if (path || !entity) return <>{path || type}</>;
  return (
    <>
      {type} <EntityLink entity={escapedId ? { type, id: entity, escapedId } : entityOf(type, entity)} />
    </>
  );
}

export function Letters() {
  const { data, problem } = usePage().letters;
  return (
    <Panel title="Dead letters">
      <Trouble problem={problem} />
      <Omitted nodes={data?.silent} />
      {data && (
        <p class="dim">
          The nodes have discarded {data.total ? count(data.total, "message") : "no messages"} since they started.
        </p>
      )}
      {!!data?.letters.length && (
        <Table label="Recent dead letters" heads={["Time", "To", "Sent by", "Discarded by", "Reason"]}>
          {data.letters.map((letter, i) => (
            <tr key={`${letter.time} ${i}`}>
              <td>{clock(letter.time)}</td>
              <td class="text">
                <Recipient letter={letter} />
              </td>
              <td>
                <NodeName name={letter.from} none="–" />
              </td>
              <td>
                <NodeName name={letter.node} />
              </td>
              <td class="text">{letter.reason}</td>
            </tr>
          ))}
        </Table>
      )}
      {data && <Rest shown={data.letters.length} total={data.total} />}
    </Panel>
  );
}
