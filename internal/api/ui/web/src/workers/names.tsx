// The shards of a named type. Their numbers mean nothing to users, so they have a list and no map.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { url } from "../api";
import { TextInput, useQuery } from "../input";
import { current, usePoll } from "../live";
import { NodeName, Panel, ShardLink, Table, Trouble } from "../parts";
import type { NamedShard, NamedShards } from "../views";
import { count, sentence } from "../words";
import { shardLoadText } from "./load";

const AT_ONCE = 50;

/** NAME_TONES has the states of a named shard. */
export const NAME_TONES: Record<string, string> = {
  running: "good",
  starting: "busy",
  moving: "busy",
  stopping: "busy",
  waiting: "warn",
  paused: "",
};

const noteOf = ({ blocked, failedOn, failure }: NamedShard): string =>
  [blocked && sentence(blocked), failedOn && `Last failure on ${failedOn}: ${failure}`].filter(Boolean).join(" ");

/** NameList lists all names of a type, or those of one worker. */
export function NameList({ type, owner = "", tools }: { type: string; owner?: string; tools?: ComponentChildren }) {
  const [search, setSearch] = useQuery(`search.${type}`);
  const [state, setState] = useQuery(`state.${type}`);
  const [cursor, setCursor] = useState({ query: "", after: "" });
  const query = url`owner=${owner}&search=${search.trim()}` + (state && url`&state=${state}`);
  const after = cursor.query === query ? cursor.after : "";
  const path = url`shards/${type}?data=0&limit=${AT_ONCE}&after=${after}&` + query;
  const { data, problem } = current(usePoll<NamedShards>(path, 2000));
  const metrics = data?.metrics ?? [];
  const filters = (
    <span class="tools">
      {tools}
      <select aria-label="State" value={state} onChange={(e) => setState(e.currentTarget.value)}>
        <option value="">any state</option>
        {Object.keys(NAME_TONES).map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <TextInput label="Name contains" value={search} change={setSearch} />
    </span>
  );
  return (
    <Panel title={`Shards of ${type}`} tools={filters}>
      <Trouble problem={problem} />
      {!!data?.shards.length && (
        <Table label={`Names of ${type}`} heads={["Name", "State", "Worker", "Rule", ...metrics, "Note"]} long>
          {data.shards.map((s) => (
            <tr key={s.name}>
              <td class="text">
                <ShardLink type={type} shard={s.name} />
              </td>
              <td>
                <span class={`tag ${NAME_TONES[s.state]}`}>{s.state}</span>{" "}
                {s.pinned && <span class="tag">pinned to {s.pinned}</span>}
              </td>
              <td>
                <NodeName name={s.owner ?? ""} none="none" />
              </td>
              <td class="text">{s.require}</td>
              {metrics.map((metric) => (
                <td key={metric}>{shardLoadText(s, metric)}</td>
              ))}
              <td class="text">{noteOf(s)}</td>
            </tr>
          ))}
        </Table>
      )}
      {data && (
        <p class="dim">
          Showing {data.shards.length} of the type's {count(data.total ?? 0, "name")}.{" "}
          {after && (
            <button type="button" onClick={() => setCursor({ query, after: "" })}>
              First page
            </button>
          )}{" "}
          {data.next && (
            <button type="button" onClick={() => setCursor({ query, after: data.next ?? "" })}>
              Next page
            </button>
          )}
        </p>
      )}
    </Panel>
  );
}
