import { drainWorker } from "../actions";
import { Act, Facts, Panel } from "../parts";
import type { Worker } from "../views";
import { figure } from "../words";
import { tagsOf } from "./list";
import { remarksOf, WorkerHealth } from "./state";

export function WorkerDetails({ type, worker }: { type: string; worker: Worker }) {
  const tools = (
    <span class="tools">
      <WorkerHealth worker={worker} />
      {(worker.state === "up" || worker.state === "draining") && <Act action={drainWorker(type, worker)} />}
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
            ...Object.fromEntries(
              Object.entries(worker.metrics ?? {}).map(([name, n]) => [`Load ${name}`, figure(n)]),
            ),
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
