// The parts that the list of entities, an entity's page and the list of stuck work share.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { Act } from "../parts";
import { entityAt, to } from "../route";
import type { EntityName, Work } from "../views";
import { clock, count } from "../words";
import { retry, skip } from "./actions";
import { entityOf, isAddressable, shortId } from "./names";

const TONES = { waiting: "", running: "busy", parked: "bad", skipping: "warn" };

export function EntityLink({ entity }: { entity: EntityName }) {
  return (
    <a class="link" title={entity.escapedId} href={to.entity(entity)}>
      <bdi>{shortId(entity)}</bdi>
    </a>
  );
}

/** Receiver links the TYPE/ID to which a Send goes. */
function Receiver({ work: { to = "", escapedTo } }: { work: Work }) {
  const [, type, id] = /^([^/]+)\/(.+)$/s.exec(escapedTo ?? to) ?? [];
  if (!type || !id) return <bdi>{to}</bdi>;
  return (
    <>
      {type}/<EntityLink entity={escapedTo ? entityAt(type, id) : entityOf(type, id)} />
    </>
  );
}

/** WorkItem is one alarm, Send, effect or answer. Its children precede its name. */
export function WorkItem(props: { entity: EntityName; work: Work; children?: ComponentChildren }) {
  const { entity, work, children } = props;
  const facts = [
    work.tries > 0 && count(work.tries, "failed attempt"),
    work.failingSince && `failing since ${clock(work.failingSince)}`,
    work.due && `${work.tries ? "next attempt" : "due"} at ${clock(work.due)}`,
  ].filter(Boolean);
  return (
    <li>
      <div class="row">
        {children}
        <span>
          <span class="dim">
            {work.kind} {work.number}
          </span>{" "}
          <b>
            <bdi>{work.name}</bdi>
          </b>
          {work.to && (
            <>
              {" "}
              to <Receiver work={work} />
            </>
          )}
        </span>
        <span class={`tag ${TONES[work.status]}`}>{work.status}</span>
        {isAddressable(entity) && (
          <span class="tools">
            {work.tries > 0 && <Act action={retry(entity, work)} />}
            <Act action={skip(entity, work)} />
          </span>
        )}
      </div>
      {work.error && <p class="error">{work.error}</p>}
      {facts.length > 0 && <p class="dim">{facts.join(", ")}</p>}
      {work.message && work.message !== "null" && <code class="dim">{work.message}</code>}
    </li>
  );
}

export interface Paging {
  /** The cursor of the page that is shown. That of the first page is empty. */
  cursor: string;
  forward(cursor: string): void;
  back(): void;
}

export function usePaging(): Paging {
  const [cursors, setCursors] = useState<string[]>([]);
  return {
    cursor: cursors.at(-1) ?? "",
    forward: (cursor) => setCursors([...cursors, cursor]),
    back: () => setCursors(cursors.slice(0, -1)),
  };
}

export function Pager({ paging, next, labels }: { paging: Paging; next?: string; labels: [string, string] }) {
  if (!paging.cursor && !next) return null;
  return (
    <div class="tools">
      <button type="button" disabled={!paging.cursor} onClick={paging.back}>
        {labels[0]}
      </button>
      <button type="button" disabled={!next} onClick={() => next && paging.forward(next)}>
        {labels[1]}
      </button>
    </div>
  );
}
