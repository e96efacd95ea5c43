import { useLayoutEffect, useState } from "preact/hooks";
import { url } from "../api";
import { usePage } from "../cluster";
import { TextInput } from "../input";
import { usePoll } from "../live";
import { Empty, Panel, Trouble } from "../parts";
import { go, to, withQuery } from "../route";
import type { EntityIds } from "../views";
import { count } from "../words";
import { FindPanel } from "./find";
import { entityOf, isDurable } from "./names";
import { EntityLink, Pager, usePaging } from "./parts";

const AT_ONCE = 50;
const EVERY = 15_000; // a listing may visit every shard

function Ids({ type, prefix }: { type: string; prefix: string }) {
  const paging = usePaging();
  const { data, problem } = usePoll<EntityIds>(
    url`entities/${type}?partial=1&limit=${AT_ONCE}&prefix=${prefix}&after=${paging.cursor}`,
    EVERY,
  );
  const entities = [
    ...(data?.ids ?? []).map((id) => entityOf(type, id)),
    ...(data?.escapedIds ?? []).map((escapedId) => ({ type, id: escapedId, escapedId })),
  ];
  const partial = data?.next || data?.skipped || paging.cursor;
  const none = prefix ? "No entity with a stored state has this prefix." : `No entity of ${type} has a stored state.`;
  return (
    <>
      <Trouble problem={problem} />
      {!problem && !data && <p class="dim">Listing entities…</p>}
      {data?.skipped && <p class="remark warn">This page omits {count(data.skipped.length, "unavailable shard")}.</p>}
      {data && !entities.length && <p class="dim">{partial ? "This page is empty." : none}</p>}
      {entities.length > 0 && (
        <ul class="ids" aria-label="Entity IDs">
          {entities.map((entity) => (
            <li key={entity.escapedId}>
              <EntityLink entity={entity} />
            </li>
          ))}
        </ul>
      )}
      <Pager paging={paging} next={data?.next} labels={["Previous entities", "Next entities"]} />
    </>
  );
}

export function EntityList() {
  const { overview, route } = usePage();
  const prefix = route.query.get("prefix") ?? "";
  const [text, setText] = useState(prefix);
  const [searches, setSearches] = useState(0);
  useLayoutEffect(() => setText(prefix), [prefix]);
  const types = overview.types.filter(isDurable).map((t) => t.name);
  const type = ("type" in route && route.type) || types[0];
  if (!type) return null;
  if (!overview.admin) return <Empty>The admin token shows entities and their stuck work.</Empty>;
  const tools = (
    <form
      class="row"
      onSubmit={(event) => {
        event.preventDefault();
        if (text === prefix) setSearches(searches + 1);
        else go(withQuery(route, "prefix", text));
      }}
    >
      <select aria-label="Entity type" value={type} onChange={(e) => go(to.entities(e.currentTarget.value))}>
        {types.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <TextInput label="ID or prefix" value={text} change={setText} />
      <button type="submit">Search</button>
      <button type="button" disabled={!text} onClick={() => go(to.entity(entityOf(type, text)))}>
        Open this ID
      </button>
    </form>
  );
  return (
    <>
      <Panel title={`Entities of ${type}`} tools={tools}>
        <Ids key={`${searches} ${prefix}`} type={type} prefix={prefix} />
      </Panel>
      <FindPanel type={type} prefix={prefix} />
    </>
  );
}
