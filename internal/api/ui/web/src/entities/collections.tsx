import { useState } from "preact/hooks";
import { url } from "../api";
import { usePoll } from "../live";
import { Panel, Trouble } from "../parts";
import type { Collection, Entity, EntriesPage } from "../views";
import { bytes, count, sentence } from "../words";
import { pathOf } from "./names";
import { Pager, usePaging } from "./parts";
import { Clipped } from "./text";
import { escapeBidi, parseVerbatim } from "./verbatim";

const PAGE_SIZE = 20;
const LONGEST_KEY = 60;
const LONGEST_VALUE = 500;

function Entries({ entity, name }: { entity: Entity; name: string }) {
  const paging = usePaging();
  const query = url`?collection=${name}&limit=${PAGE_SIZE}&after=${paging.cursor}`;
  const path = `cluster/${pathOf(entity)}/entries${query}`;
  const { data, problem } = usePoll<EntriesPage>(path, 4000, { parse: parseVerbatim });
  return (
    <>
      <Trouble problem={problem} />
      <ol class="log" aria-label={`Entries of ${name}`}>
        {data?.entries.map(({ key, value }) => (
          <li key={key}>
            <code class="dim">
              <Clipped text={escapeBidi(JSON.stringify(key))} most={LONGEST_KEY} />
            </code>
            <code>
              <Clipped text={escapeBidi(value)} most={LONGEST_VALUE} />
            </code>
          </li>
        ))}
      </ol>
      <Pager paging={paging} next={data?.next} labels={["Earlier keys", "Later keys"]} />
    </>
  );
}

function CollectionDetails({ entity, collection }: { entity: Entity; collection: Collection }) {
  const [open, setOpen] = useState(false);
  return (
    <details onToggle={(e) => setOpen(e.currentTarget.open)}>
      <summary>
        {collection.name}: {count(collection.count, "entry", "entries")}, {bytes(collection.bytes)}
      </summary>
      {open && <Entries entity={entity} name={collection.name} />}
    </details>
  );
}

export function CollectionsPanel({ entity }: { entity: Entity }) {
  if (!entity.collections && !entity.busy) return null;
  return (
    <Panel title="Collections">
      {entity.busy && <p class="dim">{sentence(entity.busy)}</p>}
      {entity.collections?.map((collection) => (
        <CollectionDetails key={collection.name} entity={entity} collection={collection} />
      ))}
    </Panel>
  );
}
