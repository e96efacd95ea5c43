import { url } from "../api";
import { usePoll } from "../live";
import { Bar, Trouble } from "../parts";
import type { Reshard } from "../views";
import { figure, sentence } from "../words";

/** Resharding shows the progress of a type's reshard, or why it needs one. */
export function Resharding({ type }: { type: string }) {
  const { data, problem } = usePoll<Reshard>(url`cluster/types/${type}/reshard`, 1000);
  if (!data || problem) return <Trouble problem={problem} />;
  if (data.state === "idle") return data.advice ? <p class="remark warn">{sentence(data.advice)}</p> : null;
  const progress = `${figure(data.goal)} shards: ${figure(data.finished)} of ${figure(data.splits)} splits are finished.`;
  return (
    <div role="status" aria-label="Reshard">
      <p>
        {data.state === "paused" ? "The reshard is paused on its way to" : "Resharding to"} {progress}
      </p>
      <Bar share={data.finished / data.splits} />
      {data.obstacle && <p class="remark warn">{sentence(data.obstacle)}</p>}
    </div>
  );
}
