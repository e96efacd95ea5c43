import { useMemo, useState } from "preact/hooks";
import { usePage } from "../cluster";
import { Flows, Panel, Prose, Rest, ShardLink } from "../parts";
import { to } from "../route";
import { addFlows } from "../story";
import type { ClusterEvent } from "../views";
import { clock, count, sentence, sum } from "../words";

const AT_ONCE = 40;
const CHAPTER_PAUSE = 30_000;

/** A chapter is a run of events that tell one thing, such as the many passes after a join. The oldest comes first. */
type Chapter = [ClusterEvent, ...ClusterEvent[]];

/** inOrder puts each summary where its first change happened. The cluster tells it at the end of its period. */
export function inOrder(events: ClusterEvent[]): ClusterEvent[] {
  const all: ClusterEvent[] = [];
  for (const e of events) {
    const before = (other: ClusterEvent) => other.kind === "gap" || Date.parse(other.time) <= Date.parse(e.time);
    all.splice(e.summary ? all.findLastIndex(before) + 1 : all.length, 0, e);
  }
  return all;
}

function continues(chapter: Chapter, e: ClusterEvent): boolean {
  const [first] = chapter;
  if (e.summary) return false;
  if (e.type !== first.type || Date.parse(e.time) - Date.parse((chapter.at(-1) ?? e).time) > CHAPTER_PAUSE)
    return false;
  if (e.kind === "shards_moved") return first.kind === "shards_moving";
  return e.kind === first.kind && e.why === first.why && (!!e.decision || e.text === first.text);
}

function chaptersOf(events: ClusterEvent[]): Chapter[] {
  const chapters: Chapter[] = [];
  let open: Chapter | undefined;
  for (const e of inOrder(events)) {
    // An audit event does not interrupt the moves that its request has started.
    if (e.kind === "audit") chapters.push([e]);
    else if (open && continues(open, e)) open.push(e);
    else {
      open = [e];
      chapters.push(open);
    }
  }
  return chapters.reverse();
}

/** interleave adds the page's own entries by their time, and keeps the order of the cluster's. */
function interleave(chapters: Chapter[], observed: ClusterEvent[]): Chapter[] {
  const rest = observed.map((e): Chapter => [e]);
  const end = (chapter?: Chapter) => Date.parse(chapter?.at(-1)?.time ?? "");
  const all: Chapter[] = [];
  for (const chapter of chapters) {
    while (end(rest.at(-1)) >= end(chapter)) all.push(...rest.splice(-1));
    all.push(chapter);
  }
  return [...all, ...rest.reverse()];
}

/** shardsIn counts a shard once, if the events list it. */
function shardsIn(events: ClusterEvent[]): number {
  const listed = events.flatMap((e) => e.shards ?? []).map((step) => step.shard);
  return sum(events.map((e) => e.count ?? 0)) - listed.length + new Set(listed).size;
}

function titleOf(chapter: Chapter): string {
  const [{ kind, type, text }] = chapter;
  const shards = (of: string) => shardsIn(chapter.filter((e) => e.kind === of));
  if (chapter.length === 1) return text;
  if (kind === "shards_homed") return `Allocated ${count(shards(kind), "shard")} of ${type}.`;
  if (kind !== "shards_moving") return `${text} (${chapter.length} times)`;
  const [, end] = chapter;
  if (chapter.length === 2 && end?.kind === "shards_moved" && end.count === shards(kind)) return end.text;
  const verb = shards("shards_moved") < shards(kind) ? "Started moving" : "Moved";
  return `${verb} ${count(shards(kind), "shard")} of ${type}.`;
}

export function EventLink({ event, text = event.text }: { event: ClusterEvent; text?: string }) {
  return (
    <a class="event" aria-current={usePage().event === event} href={to.event(event)}>
      {text}
    </a>
  );
}

function Decisions({ events }: { events: ClusterEvent[] }) {
  const [most, setMost] = useState(0);
  return (
    <details onToggle={(e) => setMost(e.currentTarget.open ? AT_ONCE : 0)}>
      <summary>{count(events.length, "decision")}</summary>
      {events
        .toReversed()
        .slice(0, most)
        .map((e) => (
          <EventLink key={e.id} event={e} />
        ))}
      <Rest shown={most} total={events.length}>
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show more
        </button>
      </Rest>
    </details>
  );
}

function toneOf(e: ClusterEvent): string {
  if (["node_lost", "workers_lost", "service_down"].includes(e.kind)) return "bad";
  if (["node_joined", "node_healthy", "service_up"].includes(e.kind)) return "good";
  if (e.warning) return "warn";
  return e.decision ? "busy" : "";
}

function Entry({ chapter }: { chapter: Chapter }) {
  const [first] = chapter;
  const { time } = chapter.at(-1) ?? first;
  const { type = "", summary, warning, shards = [] } = first;
  const decisions = chapter.filter((e) => e.decision);
  return (
    <li class={toneOf(first)}>
      <time dateTime={time}>{clock(time)}</time>
      <div>
        {first.flows && decisions.length < 2 ? (
          <EventLink event={first} text={titleOf(chapter)} />
        ) : (
          <b>
            <Prose text={titleOf(chapter)} />
          </b>
        )}
        {first.why && (
          <p class="dim">
            <Prose text={first.why} />
          </p>
        )}
        {summary && warning && shards.length > 0 && (
          <p class="numbers">
            {shards.map((step) => (
              <ShardLink key={step.name ?? step.shard} type={type} shard={step.name ?? step.shard} />
            ))}
          </p>
        )}
        {!decisions.length && (first.observed || summary) && first.flows && <Flows flows={first.flows} />}
        {first.observed && <p class="dim">Observed by this page.</p>}
        {decisions.length > 0 && <Flows flows={addFlows(decisions)} />}
        {decisions.length > 1 && <Decisions events={decisions} />}
      </div>
    </li>
  );
}

const FILTERS: Record<string, (e: ClusterEvent) => boolean> = {
  All: () => true,
  Decisions: (e) => !!e.decision,
  Warnings: (e) => e.warning,
  Audit: (e) => e.kind === "audit",
};

export function Timeline({ atOnce = AT_ONCE, only }: { atOnce?: number; only?(e: ClusterEvent): boolean }) {
  const { events, observed, history, offline } = usePage();
  const [filter, setFilter] = useState("All");
  const [most, setMost] = useState(atOnce);
  const chapters = useMemo(() => interleave(chaptersOf(events), observed), [events, observed]).filter(
    (chapter) => chapter[0].kind === "gap" || (FILTERS[filter]?.(chapter[0]) && (!only || chapter.some(only))),
  );
  const tools = (
    <span class="switch">
      {Object.keys(FILTERS).map((name) => (
        <button key={name} type="button" aria-pressed={name === filter} onClick={() => setFilter(name)}>
          {name}
        </button>
      ))}
    </span>
  );
  return (
    <Panel title="Timeline" tools={tools}>
      {history.problem && !offline && <p class="remark warn">{sentence(history.problem.message)}</p>}
      {history.data && !chapters.length && <p class="dim">No events yet.</p>}
      <ol class="timeline">
        {chapters.slice(0, most).map((chapter) => (
          <Entry key={chapter[0].id} chapter={chapter} />
        ))}
      </ol>
      {chapters.length > most && (
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show earlier events
        </button>
      )}
    </Panel>
  );
}
