import { drainWorker } from "../actions";
import { usePage } from "../cluster";
import { Act, Facts, Flows, Panel } from "../parts";
import { addFlows } from "../story";
import type { LostWorker, Worker } from "../views";
import { clock, count, figure } from "../words";
import { tagsOf } from "./list";
import { HardLimits, loadsOf, sumText } from "./load";
import { remarksOf, WorkerHealth } from "./state";

const SUMMARY_PERIOD = 10_000;

/** LostDetails tells of the latest loss of a worker with this name, and where its shards have gone. */
export function LostDetails({ type, lost: { name, time, zone, shards } }: { type: string; lost: LostWorker }) {
  // A summary has the time of its first change, which may concern another worker.
  const since = Date.parse(time) - SUMMARY_PERIOD;
  const later = usePage().events.filter(
    (e) => e.type === type && e.kind === "shards_homed" && Date.parse(e.time) >= since,
  );
  const flows = addFlows(later).filter((flow) => flow.from === name);
  return (
    <Panel title={`Lost worker of ${type}`}>
      <p class="remark warn">
        Its lease expired at {clock(time)}, so it had crashed, stalled or been cut off. It had {count(shards, "shard")}
        {zone && `, and was in zone ${zone}`}.
      </p>
      {flows.length > 0 && (
        <>
          <p class="dim">Shards that have moved to new owners:</p>
          <Flows flows={flows} most={100} />
        </>
      )}
    </Panel>
  );
}

export function WorkerDetails({ type, worker }: { type: string; worker: Worker }) {
  const tools = (
    <span class="tools">
      <WorkerHealth worker={worker} />
      {(worker.drained || (worker.state === "up" && !worker.forbidden)) && <Act action={drainWorker(type, worker)} />}
    </span>
  );
  return (
    <Panel title={`Worker of ${type}`} tools={tools}>
      {remarksOf(worker).map((text) => (
        <p key={text} class="remark warn">
          {text}
        </p>
      ))}
      <div class="halves">
        <Facts
          of={{
            Shards: figure(worker.shards),
            Starting: worker.starting || undefined,
            Stopping: worker.stopping || undefined,
            Preparing: worker.preparing,
            "Last call": `${figure(worker.lastCallMs / 1000)} s ago`,
            ...Object.fromEntries(loadsOf(worker).map((l) => [`Load ${l.metric}`, sumText(l)])),
            "Hard limits": worker.limits && <HardLimits limits={worker.limits} />,
          }}
        />
        <Facts
          of={{
            Address: worker.address,
            Zone: worker.zone || "none",
            Tags: tagsOf(worker).join(", ") || "none",
            Capacity: figure(worker.capacity),
          }}
        />
      </div>
    </Panel>
  );
}
