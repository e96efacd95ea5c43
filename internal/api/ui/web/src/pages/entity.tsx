import { useState } from "preact/hooks";
import { url } from "../api";
import { usePage } from "../cluster";
import { CollectionsPanel } from "../entities/collections";
import { HistoryPanel } from "../entities/history";
import { fullId, isAddressable, isDurable, pathOf, shortId } from "../entities/names";
import { Pager, usePaging, WorkItem } from "../entities/parts";
import { StatePanel } from "../entities/state";
import { Clipped } from "../entities/text";
import { parseVerbatim } from "../entities/verbatim";
import { usePoll } from "../live";
import { Bar, Empty, Facts, NodeName, Panel, Rest, ShardLink, Trouble } from "../parts";
import { to } from "../route";
import type { Entity, EntityName, Explanation, LogPage, ShardedType, Work } from "../views";
import { bytes, clock } from "../words";
import { Layout } from "./layout";

const EVERY = 2000;
const AT_ONCE = 20;
const LONGEST_ENTRY = 500;
const MAX_SERVICE_STATE = 2 ** 20; // contract.MaxState
const MAX_GO_STATE = 8 * 2 ** 20; // durable.maxState

function WorkList({ title, entity, work }: { title: string; entity: Entity; work: Work[] }) {
  const [most, setMost] = useState(AT_ONCE);
  return (
    <>
      <h3>
        {title} {!work.length && <span class="dim">none</span>}
      </h3>
      {work.length > 0 && (
        <ul class="work" aria-label={title}>
          {work.slice(0, most).map((item) => (
            <WorkItem key={item.number} entity={entity} work={item} />
          ))}
        </ul>
      )}
      <Rest shown={most} total={work.length}>
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show more
        </button>
      </Rest>
    </>
  );
}

function Log({ name }: { name: EntityName }) {
  const paging = usePaging();
  const path = `${pathOf(name)}/log?limit=${AT_ONCE}&before=${paging.cursor || "end"}`;
  const { data, problem } = usePoll<LogPage>(path, EVERY, { parse: parseVerbatim });
  const oldest = data?.entries[0]?.position;
  return (
    <Panel title="Log">
      {data && !oldest && <p class="dim">It has no entries.</p>}
      <Trouble problem={problem} />
      {oldest && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it
        <section class="scroll tall" tabIndex={0} aria-label="Log entries">
          <ol class="log">
            {data?.entries.toReversed().map(({ position, value }) => (
              <li key={position}>
                <code class="dim">{position}</code>
                <code>
                  <Clipped text={value} most={LONGEST_ENTRY} />
                </code>
              </li>
            ))}
          </ol>
        </section>
      )}
      <Pager paging={paging} next={oldest === data?.first ? undefined : oldest} labels={["Newer", "Older"]} />
    </Panel>
  );
}

function Size({ entity: { type, stateBytes } }: { entity: Entity }) {
  const services = usePage().services.data?.services;
  if (!services) return <>{bytes(stateBytes)}</>;
  const limit = services.some((service) => service.type === type) ? MAX_SERVICE_STATE : MAX_GO_STATE;
  return (
    <>
      <Bar share={Math.min(stateBytes / limit, 1)} /> {bytes(stateBytes)} of {bytes(limit)}
    </>
  );
}

function Details({ name, entity }: { name: EntityName; entity?: Entity }) {
  const { type } = name;
  const located = usePoll<{ shard: number }>(url`cluster/shards/${type}/locate?entity=` + name.escapedId, 10_000);
  const shard = located.data?.shard;
  const explain = shard === undefined ? undefined : url`cluster/shards/${type}/${shard}/explain`;
  const placed = usePoll<Explanation>(explain, 2 * EVERY).data;
  return (
    <Panel title="Details">
      <Trouble problem={located.problem} />
      <Facts
        of={{
          ID: <code class="id">{fullId(name)}</code>,
          "In a URL": fullId(name) !== name.escapedId && <code>{name.escapedId}</code>,
          Shard: shard !== undefined && <ShardLink type={type} shard={shard} />,
          Node: placed && <NodeName name={placed.node} />,
          "Stored size": entity?.exists && <Size entity={entity} />,
          Version: entity?.version,
          Written: entity?.written && clock(entity.written),
          "Written by": entity?.release,
          Etag: entity?.etag && <code>{entity.etag}</code>,
        }}
      />
    </Panel>
  );
}

function PendingWork({ entity }: { entity: Entity }) {
  return (
    <Panel title="Pending work">
      <WorkList title="Alarms" entity={entity} work={entity.work.filter((work) => work.kind === "alarm")} />
      <WorkList title="Open work" entity={entity} work={entity.work.filter((work) => work.kind !== "alarm")} />
      <Rest shown={entity.work.length} total={entity.open}>
        The node lists no more alarms and open work.
      </Rest>
    </Panel>
  );
}

/** obstacleOf says why the page cannot show an entity's state. */
function obstacleOf(type: ShardedType, name: EntityName, admin: boolean): string | undefined {
  if (type.workers) return `${type.name} is a worker type, so it has no entities.`;
  if (type.proxy) return `The state of ${type.name} is in your servers, so Drover has none to show.`;
  if (!isDurable(type)) return `Entities of ${type.name} are not persisted, so they have no stored state to show.`;
  if (!admin) return "The admin token shows an entity's state and history, and can change them.";
  if (isAddressable(name)) return undefined;
  return `A browser cannot request this ID. Run “drover entity inspect ${type.name} ${name.id}” instead.`;
}

export function EntityPage({ type, name }: { type: ShardedType; name: EntityName }) {
  const obstacle = obstacleOf(type, name, usePage().overview.admin);
  const path = obstacle ? undefined : `cluster/${pathOf(name)}`;
  const { data: entity, problem } = usePoll<Entity>(path, EVERY, { parse: parseVerbatim });
  const tools = isDurable(type) && (
    <a class="tools" href={to.entities(type.name)}>
      All entities of {type.name}
    </a>
  );
  const side = (
    <>
      <Details name={name} entity={entity} />
      {entity && <PendingWork entity={entity} />}
    </>
  );
  return (
    <Layout title={`Entity ${shortId(name)} of ${type.name}`} tools={tools} side={side}>
      <Trouble problem={problem} />
      {!problem && !entity && <Empty>{obstacle ?? "Waiting for the entity…"}</Empty>}
      {entity && (
        <>
          <StatePanel entity={entity} />
          <CollectionsPanel entity={entity} />
          <HistoryPanel entity={entity} />
          <Log name={name} />
        </>
      )}
    </Layout>
  );
}
