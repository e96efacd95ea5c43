import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { move, pin, unpin } from "../actions";
import { url } from "../api";
import { usePage } from "../cluster";
import { usePoll } from "../live";
import { Act, Bar, Flows, NodeName, Panel, Steps } from "../parts";
import type { ClusterEvent, Decision, Explanation, ShardedType } from "../views";
import { clock, figure, sentence, shortDigests } from "../words";
import { EventLink } from "./timeline";

const CAUSES: Record<string, string> = {
  "": "Nobody has sent it a message yet.",
  contact: "A message came for it while it had no home.",
  eager: "Its type places all shards at the start.",
  membership: "Its former home is gone.",
  drain: "Its former home was drained.",
  rebalance: "The strategy has moved it.",
  operator: "An operator has put it there.",
  store: "Its stored state is there.",
  standby: "Its standby has taken over.",
  aborted: "Its move was given up.",
  stopped: "Its last home has stopped.",
  lapsed: "The lease of its last home has run out.",
  superseded: "Its last home was started anew.",
  timeout: "Its handoff has taken too long.",
};

function Grounds({ decision: d }: { decision: Decision }) {
  const { hueOf } = usePage();
  const most = Math.max(1, ...(d.before ?? []).map((share) => share.shards));
  return (
    <dl class="facts">
      <dt>Decided by</dt>
      <dd>
        {d.digest ? (
          <>
            <b>{shortDigests(d.strategy ?? "")}</b> <code class="dim">{shortDigests(d.digest)}</code>
          </>
        ) : d.cause === "operator" ? (
          "an operator"
        ) : (
          "Drover's own rules"
        )}
      </dd>
      {d.reason && (
        <>
          <dt>Reason</dt>
          <dd>
            <q>{d.reason}</q>
          </dd>
        </>
      )}
      {d.verdict && d.verdict !== "ok" && (
        <>
          <dt>Verdict</dt>
          <dd>{d.verdict}</dd>
        </>
      )}
      {d.before && (
        <>
          <dt>Shards before</dt>
          <dd class="shares">
            {d.before.map(({ node, shards }) => (
              <div key={node} data-hue={hueOf(node)}>
                <NodeName name={node} />
                <Bar share={shards / most} />
                <span>{figure(shards)}</span>
              </div>
            ))}
          </dd>
        </>
      )}
      {d.record && (
        <>
          <dt>Input</dt>
          <dd>
            <details>
              <summary>
                <code>{shortDigests(d.record)}</code>
              </summary>
              {d.leader ? `Node ${d.leader}` : "The leader of that time"} has recorded it. Ask again there:
              <pre>drover strategy replay DATA_DIR --record {d.record}</pre>
            </details>
          </dd>
        </>
      )}
    </dl>
  );
}

function AboutEvent({ event: e }: { event: ClusterEvent }) {
  return (
    <>
      <p>
        <b>{e.text}</b> {e.why}
      </p>
      {e.decision && (
        <>
          <Flows flows={e.flows ?? []} most={100} />
          <Grounds decision={e.decision} />
        </>
      )}
      {e.flows && <Steps label="Its shards" type={e.type} steps={e.shards ?? []} total={e.count ?? 0} />}
    </>
  );
}

interface ShardProps {
  type: ShardedType;
  shard: number;
}

function ShardActions({ type, shard, now }: ShardProps & { now: Explanation }) {
  const { nodes, map, overview } = usePage();
  const [wanted, setWanted] = useState(now.node);
  const hosts = nodes.filter((node) => node.state === "up" && map?.nodes.includes(node.name)).map((node) => node.name);
  const to = hosts.includes(wanted) ? wanted : hosts[0];
  if (!overview.admin || !to) return null;
  return (
    <div class="row">
      <label for="target">To node</label>
      <select id="target" value={to} onChange={(e) => setWanted(e.currentTarget.value)}>
        {hosts.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <Act action={move(type, shard, now.node, to)} disabled={to === now.node || now.state !== "homed"} />
      <Act action={pin(type, shard, now.node, to)} disabled={to === now.pinned} />
      {now.pinned && <Act action={unpin(type, shard)} />}
    </div>
  );
}

function whereabouts({ state, node }: Explanation): string {
  if (state === "waiting") return `It waits for ${node}, whose disk has its state.`;
  if (state === "moving") return `It is moving away from ${node}.`;
  return node ? `It lives on ${node}.` : "It has no home.";
}

/** partOf says what an event has done to one of its shards. */
function partOf(e: ClusterEvent, shard: number): string {
  const { from, to } = e.shards?.find((step) => step.shard === shard) ?? {};
  const texts: Record<string, string> = {
    shards_homed: `It got a home on ${to}.`,
    shards_moving: `It set out from ${from}.`,
    shards_moved: to ? `It arrived on ${to}.` : `It left ${from}.`,
    shards_freed: `It lost its home on ${from}.`,
    shards_waiting: `It began to wait for ${from}.`,
  };
  return texts[e.kind] ?? e.text;
}

function AboutShard({ type, shard }: ShardProps) {
  const { events, standbys } = usePage();
  const { data: now, problem } = usePoll<Explanation>(url`cluster/shards/${type.name}/${shard}/explain`, 1000);
  const past = events.filter((e) => e.type === type.name && e.shards?.some((step) => step.shard === shard));
  const decided = now?.record ? events.findLast((e) => e.decision?.record === now.record)?.decision : undefined;
  return (
    <>
      {problem && <p class="remark warn">{sentence(problem.message)}</p>}
      {!problem && !now && <p class="dim">The page waits for the leader.</p>}
      {now && (
        <>
          <p>
            <b>{whereabouts(now)}</b> {CAUSES[now.cause] ?? sentence(now.cause)}
            {now.pinned && ` It is pinned to ${now.pinned}.`}
            {standbys.has(shard) && ` Its standby is on ${standbys.get(shard)}.`}
          </p>
          {now.cause && <Grounds decision={{ ...decided, ...now }} />}
          <ShardActions type={type} shard={shard} now={now} />
        </>
      )}
      {past.length > 0 && (
        <ol class="timeline past" aria-label="Its latest events">
          {past
            .slice(-5)
            .reverse()
            .map((e) => (
              <li key={e.id}>
                <time dateTime={e.time}>{clock(e.time)}</time>
                <div>
                  <EventLink event={e} text={partOf(e, shard)} />
                </div>
              </li>
            ))}
        </ol>
      )}
    </>
  );
}

/** Inspector tells the story of what the user has chosen. It takes the focus, and gives it back when it closes. */
export function Inspector() {
  const { choice, choose, type } = usePage();
  const box = useRef<HTMLDialogElement>(null);
  const opener = useRef<Element | null>(null);
  useLayoutEffect(() => {
    const active = document.activeElement;
    if (active !== document.body && !box.current?.contains(active)) opener.current = active;
    box.current?.focus();
  }, [choice]);

  const { event, shard } = choice;
  if (!type || (!event && shard === undefined)) return null;
  const close = () => {
    if (opener.current instanceof HTMLElement) opener.current.focus();
    choose({});
  };
  const title = event
    ? `${event.decision ? "Decision" : "Event"} of ${clock(event.time)}`
    : `Shard ${shard} of ${type.name}`;
  return (
    <dialog
      open
      ref={box}
      class="inspector"
      aria-label="Details"
      tabIndex={-1}
      onKeyDown={(e) => e.key === "Escape" && close()}
    >
      <Panel
        title={title}
        tools={
          <button type="button" onClick={close}>
            Close
          </button>
        }
      >
        {event && <AboutEvent event={event} />}
        {shard !== undefined && <AboutShard key={title} type={type} shard={shard} />}
      </Panel>
    </dialog>
  );
}
