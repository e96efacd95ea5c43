import { useState } from "preact/hooks";
import { url } from "../api";
import { TextInput } from "../input";
import { usePoll } from "../live";
import { Panel, Trouble, Unavailable } from "../parts";
import { count, sentence } from "../words";
import { entityOf } from "./names";
import { EntityLink, Pager, usePaging } from "./parts";
import { Clipped } from "./text";
import { parseVerbatim } from "./verbatim";

const PAGE_SIZE = 20;
const EVERY = 15_000;
const LONGEST = 500;

interface Index {
  name: string;
  definition: string;
  fields: string[];
  shards: number;
  built: number;
  error?: string;
}

interface Matches {
  results: { id: string; escapedId?: string; key?: string; fields: string }[];
  next?: string;
}

/** A text is JSON if it can be, and otherwise a string. It is passed on as typed, so large integers stay exact. */
function asJSON(text: string): string {
  try {
    JSON.parse(text);
    return text;
  } catch {
    return text && JSON.stringify(text);
  }
}

function Results({ type, path }: { type: string; path: string }) {
  const paging = usePaging();
  const { data, problem } = usePoll<Matches>(path + url`&after=${paging.cursor}`, EVERY, { parse: parseVerbatim });
  return (
    <>
      <Trouble problem={problem} />
      {data?.results.length === 0 && <p class="dim">Nothing matches.</p>}
      <ol class="log" aria-label="Matches">
        {data?.results.map(({ id, escapedId, key, fields }, i) => (
          <li key={i}>
            <EntityLink entity={escapedId ? { type, id, escapedId } : entityOf(type, id)} />
            <code>
              <Clipped text={`${key ? JSON.stringify(key) : ""} ${fields === "{}" ? "" : fields}`} most={LONGEST} />
            </code>
          </li>
        ))}
      </ol>
      <Pager paging={paging} next={data?.next} labels={["Previous matches", "Next matches"]} />
    </>
  );
}

function Search({ type, index, prefix }: { type: string; index: Index; prefix: string }) {
  const [texts, setTexts] = useState(new Map<string, string>());
  const [search, setSearch] = useState({ number: 0, query: "" });
  const free = index.fields.findIndex((field) => !texts.get(field));
  const [fixed, next] = [free < 0 ? index.fields : index.fields.slice(0, free), index.fields[free]];
  const bounds = next ? [`${next} from`, `${next} before`] : [];
  const submit = (event: Event) => {
    event.preventDefault();
    const values = (labels: string[]) => labels.map((label) => asJSON(texts.get(label) ?? ""));
    const [from = "", before = ""] = values(bounds);
    setSearch({ number: search.number + 1, query: url`equal=${`[${values(fixed)}]`}&from=${from}&before=${before}` });
  };
  const path = url`indexes/${type}/${index.name}?limit=${PAGE_SIZE}&prefix=${prefix}&` + search.query;
  return (
    <>
      <form class="row" onSubmit={submit}>
        {[...index.fields.slice(0, fixed.length + 1), ...bounds].map((label) => (
          <TextInput
            key={label}
            label={label}
            value={texts.get(label) ?? ""}
            change={(text) => setTexts(new Map(texts).set(label, text))}
          />
        ))}
        <button type="submit">Find</button>
      </form>
      {search.number > 0 && <Results key={`${search.number} ${prefix}`} type={type} path={path} />}
    </>
  );
}

export function FindPanel({ type, prefix }: { type: string; prefix: string }) {
  const { data, problem } = usePoll<{ indexes: Index[] }>(url`cluster/types/${type}/indexes`, EVERY);
  const [chosen, choose] = useState("");
  const index = data?.indexes.find(({ name }) => name === chosen) ?? data?.indexes[0];
  if (!index) return problem ? <Unavailable title="Find by an index" problem={problem} /> : null;
  const tools = (
    <select aria-label="Index" value={index.name} onChange={(e) => choose(e.currentTarget.value)}>
      {data?.indexes.map(({ name }) => (
        <option key={name} value={name}>
          {name}
        </option>
      ))}
    </select>
  );
  return (
    <Panel title="Find by an index" tools={tools}>
      <Trouble problem={problem} />
      {index.error && <p class="remark warn">{sentence(index.error)}</p>}
      {index.built < index.shards && (
        <p class="dim">It is not ready in {count(index.shards - index.built, "shard")}.</p>
      )}
      <Search key={`${type} ${index.name} ${index.definition}`} type={type} index={index} prefix={prefix} />
    </Panel>
  );
}
