import { useState } from "preact/hooks";
import { usePoll } from "../live";
import { Act, Panel, Trouble } from "../parts";
import type { Entity, History, PastState } from "../views";
import { clock } from "../words";
import { revert } from "./actions";
import { Comparison } from "./difference";
import { pathOf } from "./names";
import { Pager, usePaging } from "./parts";
import { StateText } from "./text";
import { indent, parseVerbatim } from "./verbatim";

function SavedState({ entity, past, states }: { entity: Entity; past: PastState; states: PastState[] }) {
  const [open, setOpen] = useState(false);
  const { number, exists, written, release, version, state, omitted } = past;
  const isPresent = number === "0";
  const facts = [written && `${exists ? "written" : "deleted"} at ${clock(written)}`, release && `by ${release}`];
  return (
    <li>
      <div class="row">
        <b>{isPresent ? "Present state" : `State ${number}`}</b>
        <span class="dim">
          {facts.filter(Boolean).join(" ")} {version && `(version ${version})`}
        </span>
        {!exists && <span class="tag">deleted</span>}
        {past.otherEntries && <span class="tag">other entries</span>}
        {!isPresent && exists && (
          <span class="tools">
            <Act action={revert(entity, past)} disabled={past.etag === entity.etag && !past.otherEntries} />
          </span>
        )}
      </div>
      {omitted && <p class="dim">{omitted}</p>}
      {!isPresent && state !== undefined && (
        <details onToggle={(e) => setOpen(e.currentTarget.open)}>
          <summary>Show state {number}</summary>
          {open && <StateText label={`State ${number}`} text={indent(state)} />}
        </details>
      )}
      {!isPresent && <Comparison entity={entity} past={past} states={states} />}
    </li>
  );
}

export function HistoryPanel({ entity }: { entity: Entity }) {
  const paging = usePaging();
  const path = `cluster/${pathOf(entity)}/history${paging.cursor && `?before=${paging.cursor}`}`;
  const revision = `${entity.etag} ${entity.written}`; // a state may have changed, and changed back
  const { data, problem } = usePoll<History>(path, 4000, { parse: parseVerbatim, revision });
  const hasSaved = data?.states.some((past) => past.number !== "0");
  return (
    <Panel title="History">
      <Trouble problem={problem} />
      {data?.retentionSeconds === 0 && (
        <p class="dim">
          Type {entity.type} keeps no history. To turn it on, add <code>history = "24h"</code> to its{" "}
          <code>[[type]]</code> in every node.toml, and restart the nodes one at a time.
        </p>
      )}
      {!!data?.retentionSeconds && !hasSaved && <p class="dim">No earlier state is saved.</p>}
      {hasSaved && (
        <ol class="work" aria-label="Saved states">
          {data?.states.map((past) => (
            <SavedState key={past.number} entity={entity} past={past} states={data.states} />
          ))}
        </ol>
      )}
      <Pager paging={paging} next={data?.next?.toString()} labels={["Newer states", "Older states"]} />
    </Panel>
  );
}
