// One entity in the inspector.

import { useMemo, useState } from "preact/hooks";
import { usePoll } from "../live";
import { Rest, Trouble } from "../parts";
import type { Entity, EntityName, LogPage, Work } from "../views";
import { bytes } from "../words";
import { fullId, isAddressable, pathOf, shortId } from "./names";
import { Pager, usePaging, WorkItem } from "./parts";
import { indent, parseVerbatim } from "./verbatim";

const EVERY = 2000;
const AT_ONCE = 20;
const LONGEST_STATE = 20_000;
const LONGEST_ENTRY = 500;

const BLOCK = /(?:[^\n]*\n|[^\n]+$){1,500}/g;

/** Blocks splits a text between lines, so that the browser lays out only those in view. */
function Blocks({ text }: { text: string }) {
  return useMemo(
    () => (
      <>
        {text.match(BLOCK)?.map((lines, i) => (
          <span key={i} class="lines">
            {lines}
          </span>
        ))}
      </>
    ),
    [text],
  );
}

/** Clipped shows the beginning of a long text, and the rest on request. */
function Clipped({ text, most }: { text: string; most: number }) {
  const [whole, setWhole] = useState(false);
  if (text.length <= most) return <>{text}</>;
  if (whole) return <Blocks text={text} />;
  return (
    <>
      {text.slice(0, most)}…{" "}
      <button type="button" class="link" onClick={() => setWhole(true)}>
        Show all
      </button>
    </>
  );
}

function State({ entity }: { entity: Entity }) {
  const { state, stateText } = entity;
  const text = useMemo(() => (state === undefined ? stateText : indent(state)), [state, stateText]);
  return (
    <>
      <h3>State {entity.exists && <span class="dim">{bytes(entity.stateBytes)} stored</span>}</h3>
      {entity.unreadable && <p class="remark bad">It rejects all commands: {entity.unreadable}</p>}
      {!entity.exists && <p class="dim">It has no stored state.</p>}
      {entity.exists && text && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it
        <section class="scroll tall" tabIndex={0} aria-label="State">
          <pre>
            <Clipped text={text} most={LONGEST_STATE} />
          </pre>
        </section>
      )}
      {entity.exists && state === undefined && stateText && (
        <p class="dim">The state is too large or is not JSON. This is its beginning, in CBOR diagnostic notation.</p>
      )}
    </>
  );
}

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
    <>
      <h3>Log {data && <span class="dim">{oldest ? "newest first" : "no entries"}</span>}</h3>
      <Trouble problem={problem} />
      {oldest && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it
        <section class="scroll tall" tabIndex={0} aria-label="Log">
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
    </>
  );
}

export function AboutEntity({ name }: { name: EntityName }) {
  const path = isAddressable(name) ? `cluster/${pathOf(name)}` : undefined;
  const { data: entity, problem } = usePoll<Entity>(path, EVERY, { parse: parseVerbatim });
  if (!path) {
    return (
      <p class="remark warn">
        A browser cannot request this ID. Run <code>drover entity inspect {`${name.type} ${name.id}`}</code> instead.
      </p>
    );
  }
  const alarms = entity?.work.filter((work) => work.kind === "alarm") ?? [];
  return (
    <>
      {fullId(name) !== shortId(name) && <code>{fullId(name)}</code>}
      <Trouble problem={problem} />
      {!problem && !entity && <p class="dim">Waiting for the entity…</p>}
      {entity && (
        <>
          <State entity={entity} />
          <WorkList title="Alarms" entity={entity} work={alarms} />
          <WorkList title="Open work" entity={entity} work={entity.work.filter((work) => work.kind !== "alarm")} />
          <Rest shown={entity.work.length} total={entity.open}>
            The node lists no more alarms and open work.
          </Rest>
          <Log name={name} />
        </>
      )}
    </>
  );
}
