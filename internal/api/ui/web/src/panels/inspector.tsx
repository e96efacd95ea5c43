import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { move, pin, unpin } from "../actions";
import { url } from "../api";
import { usePage } from "../cluster";
import { AboutEntity } from "../entities/entity";
import { shortId } from "../entities/names";
import { usePoll } from "../live";
import { Act, Bar, Flows, NodeName, Panel, ShardLink, Steps } from "../parts";
import type { ClusterEvent, Decision, Explanation, ShardedType } from "../views";
import { clock, figure, list, sentence, shortDigests } from "../words";
import { EventLink } from "./timeline";

const CAUSES: Record<string, string> = {
  "": "It has not received a message yet.",
  contact: "It was allocated when a message arrived for it.",
  eager: "Its type allocates all shards at startup.",
  membership: "Its previous owner is gone.",
  drain: "Its previous owner was drained.",
  split: "A reshard has created it on its parent's node.",
  health: "Its previous owner was unhealthy.",
  prefer: "Its type prefers that node.",
  colocate: "It has followed its leading shard.",
  rebalance: "The strategy moved it.",
  operator: "An operator placed it there.",
  store: "That node has its persisted state.",
  standby: "Its standby took over.",
  aborted: "Its migration was aborted.",
  stopped: "Its last owner stopped.",
  lapsed: "The lease of its last owner expired.",
  superseded: "Its last owner restarted.",
  timeout: "Its handoff timed out.",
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
          "Drover's built-in rules"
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
              {d.leader ? `Node ${d.leader}` : "The leader at the time"} recorded this call. To replay it, run this on
              that node:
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
      {e.observed && <Flows flows={e.flows ?? []} most={100} />}
      {e.decision && (
        <>
          <Flows flows={e.flows ?? []} most={100} />
          <Grounds decision={e.decision} />
        </>
      )}
      {e.flows && <Steps label="Affected shards" type={e.type} steps={e.shards ?? []} total={e.count ?? 0} />}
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
  if (state === "waiting") return `It is waiting for ${node}, which has its state on disk.`;
  if (state === "moving") return `It is moving away from ${node}.`;
  return node ? `It is owned by ${node}.` : "It has no owner.";
}

/** partOf says what an event has done to one of its shards. */
function partOf(e: ClusterEvent, shard: number): string {
  const { from, to } = e.shards?.find((step) => step.shard === shard) ?? {};
  const texts: Record<string, string> = {
    shards_homed: `It was allocated to ${to}.`,
    shards_moving: `It started moving from ${from}.`,
    shards_moved: to ? `It moved to ${to}.` : `It left ${from}.`,
    shards_freed: `It was deallocated from ${from}.`,
    shards_waiting: `It started waiting for ${from}.`,
  };
  return texts[e.kind] ?? e.text;
}

function AboutShard({ type, shard }: ShardProps) {
  const { events, standbys } = usePage();
  const { data: now, problem } = usePoll<Explanation>(url`cluster/shards/${type.name}/${shard}/explain`, 1000);
  const replicas = standbys.get(shard) ?? [];
  const past = events.filter((e) => e.type === type.name && e.shards?.some((step) => step.shard === shard));
  const decided = now?.record ? events.findLast((e) => e.decision?.record === now.record)?.decision : undefined;
  return (
    <>
      {problem && <p class="remark warn">{sentence(problem.message)}</p>}
      {!problem && !now && <p class="dim">Waiting for the leader…</p>}
      {now && (
        <>
          <p>
            <b>{whereabouts(now)}</b> {CAUSES[now.cause] ?? sentence(now.cause)}
            {now.pinned && ` It is pinned to ${now.pinned}.`}
            {replicas.length > 0 &&
              ` Its ${replicas.length > 1 ? "standbys are" : "standby is"} on ${list(replicas)}.`}
            {(now.minReplicas ?? 1) > 1 && ` A write is acknowledged once it is on ${now.minReplicas} disks.`}
          </p>
          {now.follows && (
            <p class={now.apart ? "remark warn" : undefined}>
              It follows shard <ShardLink {...now.follows} /> of {now.follows.type}. {now.apart && sentence(now.apart)}
            </p>
          )}
          {now.cause && <Grounds decision={{ ...decided, ...now }} />}
          {now.deferred && (
            <p class="remark warn">
              <b>A move is deferred.</b> {sentence(now.deferred)}
            </p>
          )}
          {now.lastRebalance && (
            <p>
              <span class="dim">The strategy's reason for its latest plan, which may have moved nothing:</span>{" "}
              <q>{now.lastRebalance}</q>
            </p>
          )}
          <ShardActions type={type} shard={shard} now={now} />
        </>
      )}
      {past.length > 0 && (
        <ol class="timeline past" aria-label="Recent events">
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

  const { event, shard, entity } = choice;
  if (!type || (!event && !entity && shard === undefined)) return null;
  const close = () => {
    if (opener.current instanceof HTMLElement) opener.current.focus();
    choose({});
  };
  let title = `Shard ${shard} of ${type.name}`;
  if (event) title = `${event.decision ? "Decision" : "Event"} at ${clock(event.time)}`;
  if (entity) title = `Entity ${shortId(entity)} of ${entity.type}`;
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
        {entity && <AboutEntity key={`${entity.type} ${entity.escapedId}`} name={entity} />}
        {shard !== undefined && <AboutShard key={title} type={type} shard={shard} />}
      </Panel>
    </dialog>
  );
}
