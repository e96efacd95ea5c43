import { useState } from "preact/hooks";
import { move, pin, shardPath, unpin } from "../actions";
import { url } from "../api";
import { usePage } from "../cluster";
import { isDurable } from "../entities/names";
import { usePoll } from "../live";
import { shardText } from "../load";
import { Grounds } from "../panels/decision";
import { EventLink, inOrder } from "../panels/timeline";
import { Act, Facts, NodeName, NodeNames, Panel, Prose, ShardLink, Trouble } from "../parts";
import { to } from "../route";
import type { ClusterEvent, ClusterLoad, Explanation, Resource, ShardedType, ShardKey } from "../views";
import { byName, clock, sentence } from "../words";
import { HardLimits, shardLoadText, sumText } from "../workers/load";
import { NAME_TONES } from "../workers/names";
import { causesOf } from "../workers/notices";
import { Layout } from "./layout";

const MOST_EVENTS = 20;

const STATES: Record<string, [text: string, tone: string]> = {
  homed: ["allocated", "good"],
  moving: ["moving", "busy"],
  waiting: ["waiting", "warn"],
  unassigned: ["unallocated", ""],
};

const TROUBLES: Record<string, [text: string, tone: string]> = {
  deadly: ["kills its workers", "bad"],
  failing: ["failing", "bad"],
  unowned: ["waiting", "warn"],
  down: ["down", "bad"],
  slow: ["slow", "warn"],
};

function tagOf(now: Explanation): [text?: string, tone?: string] {
  if (now.trouble) return TROUBLES[now.trouble] ?? [];
  return now.status ? [now.status, NAME_TONES[now.status]] : (STATES[now.state] ?? []);
}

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
  failover: "The short lease of its last owner was revoked.",
  superseded: "Its last owner restarted.",
  edited: "An operator put or paused its name.",
  put: "Its name was put or resumed.",
  failed: "It failed on its last worker.",
  room: "A shard that fewer workers may run needed its place.",
  timeout: "Its handoff timed out.",
};

const WORKER_CAUSES: Record<string, string> = {
  "": "No worker has had it yet.",
  membership: "Its previous owner is gone, or has stopped it.",
};

interface ShardProps {
  type: ShardedType;
  shard: ShardKey;
}

function ShardActions({ type, shard, now }: ShardProps & { now: Explanation }) {
  const { nodes, map, overview } = usePage();
  const [wanted, setWanted] = useState(now.node);
  const up = nodes.filter((node) => node.state === "up").map((node) => node.name);
  const hosts = map?.nodes.filter((name) => type.workers || up.includes(name)).sort(byName) ?? [];
  const target = hosts.includes(wanted) ? wanted : hosts[0];
  if (!overview.admin || !target) return null;
  return (
    <div class="row">
      <label for="target">To {type.workers ? "worker" : "node"}</label>
      <select id="target" value={target} onChange={(e) => setWanted(e.currentTarget.value)}>
        {hosts.map((name) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <Act action={move(type, shard, now.node, target)} disabled={target === now.node || now.state !== "homed"} />
      <Act action={pin(type, shard, now.node, target)} disabled={target === now.pinned} />
      {now.pinned && <Act action={unpin(type, shard)} />}
    </div>
  );
}

/** partOf says what an event has done to one of its shards. */
function partOf(e: ClusterEvent, shard: ShardKey, owner: string): string {
  const { from, to } = e.shards?.find((step) => (step.name ?? step.shard) === shard) ?? {};
  const texts: Record<string, string> = {
    shards_homed: `It was allocated to ${owner} ${to}.`,
    shards_moving: `It started moving from ${owner} ${from}.`,
    shards_moved: to ? `It moved to ${owner} ${to}.` : `It left ${owner} ${from}.`,
    shards_freed: `It was deallocated from ${owner} ${from}.`,
    shards_waiting: `It started waiting for ${owner} ${from}.`,
  };
  return texts[e.kind] ?? e.text;
}

function ShardEvents({ type, shard }: ShardProps) {
  const { events, history } = usePage();
  const past = inOrder(events).filter(
    (e) => e.type === type.name && e.shards?.some((step) => (step.name ?? step.shard) === shard),
  );
  return (
    <Panel title="Events">
      <Trouble problem={history.problem} />
      {history.data && !past.length && <p class="dim">No recent event lists this shard.</p>}
      <ol class="timeline">
        {past
          .slice(-MOST_EVENTS)
          .reverse()
          .map((e) => (
            <li key={e.id}>
              <time dateTime={e.time}>{clock(e.time)}</time>
              <div>
                <EventLink event={e} text={partOf(e, shard, type.workers ? "worker" : "node")} />
              </div>
            </li>
          ))}
      </ol>
    </Panel>
  );
}

function ShardLoad({ type, shard, by }: ShardProps & { by: Resource }) {
  const { data, problem } = usePoll<ClusterLoad>(url`cluster/load?type=${type.name}&levels=${by}`, 3000);
  return <>{data?.levels && !problem ? shardText(data, data.levels, Number(shard)) : "–"}</>;
}

function Explained({ type, shard, now }: ShardProps & { now: Explanation }) {
  const { events, map } = usePage();
  const decided = now.record ? events.findLast((e) => e.decision?.record === now.record)?.decision : undefined;
  const target = map?.moving.find((step) => step.shard === shard)?.to;
  const waits =
    now.state === "waiting" && !type.workers && `it is waiting for node ${now.node}, which has its state on disk`;
  const remarks = [
    waits,
    ...causesOf(now),
    now.violation,
    now.apart,
    now.deferred && `a move is deferred: ${now.deferred}`,
  ];
  return (
    <>
      <Panel title="Details">
        <div class="halves">
          <Facts
            of={{
              Owner: <NodeName name={now.node} none="none" />,
              "Moving to": target && <NodeName name={target} />,
              "Pinned to": now.pinned && <NodeName name={now.pinned} />,
              Rule: now.require,
              Standbys: !type.workers && <NodeNames names={now.standbys ?? []} />,
              "Writes need": (now.minReplicas ?? 1) > 1 && `${now.minReplicas} replicas`,
              Follows: now.follows && (
                <>
                  {now.follows.type} <ShardLink {...now.follows} />
                </>
              ),
            }}
          />
          <Facts
            of={{
              Traffic: now.node && !type.workers && <ShardLoad type={type} shard={shard} by="rate" />,
              Size: now.node && isDurable(type) && <ShardLoad type={type} shard={shard} by="bytes" />,
              ...Object.fromEntries((now.metrics ?? []).map((m) => [`Load ${m}`, shardLoadText(now, m)])),
              ...Object.fromEntries((now.workerLoad ?? []).map((l) => [`Worker's ${l.metric}`, sumText(l)])),
              "Worker's limits": now.workerLimits && <HardLimits limits={now.workerLimits} />,
              Epoch: now.epoch,
              "Last move": now.source,
            }}
          />
        </div>
        <ShardActions type={type} shard={shard} now={now} />
      </Panel>
      <Panel title={now.node ? "Why it is there" : "Why it has no owner"}>
        <p>
          <b>{(type.workers && WORKER_CAUSES[now.cause]) || (CAUSES[now.cause] ?? sentence(now.cause))}</b>
        </p>
        {remarks.map(
          (text) =>
            text && (
              <p key={text} class="remark warn">
                <Prose text={sentence(text)} />
              </p>
            ),
        )}
        {now.cause && <Grounds decision={{ ...decided, ...now }} />}
        {now.lastRebalance && (
          <p>
            <span class="dim">The strategy's reason for its latest plan, which may have moved nothing:</span>{" "}
            <q>{now.lastRebalance}</q>
          </p>
        )}
      </Panel>
    </>
  );
}

export function ShardPage({ type, shard }: ShardProps) {
  const { data: now, problem } = usePoll<Explanation>(shardPath(type, shard, "explain"), 1000);
  const [state, tone] = now ? (problem ? ["unknown", "warn"] : tagOf(now)) : [];
  const tools = (
    <>
      {state && <span class={`tag ${tone}`}>{state}</span>}
      {now?.pinned && <span class="tag">pinned</span>}
      <a class="tools" href={to.placement(type.name)}>
        All shards of {type.name}
      </a>
    </>
  );
  return (
    <Layout title={`Shard ${shard} of ${type.name}`} tools={tools} side={<ShardEvents type={type} shard={shard} />}>
      <Trouble problem={problem} />
      {!problem && !now && <p class="dim">Waiting for the leader…</p>}
      {now && <Explained type={type} shard={shard} now={now} />}
    </Layout>
  );
}
