// The page that predicts the effect of a failure or a change.

import { useEffect, useState } from "preact/hooks";
import { type Problem, problemOf, request } from "../api";
import { usePage } from "../cluster";
import { TextField } from "../input";
import { PlanResult } from "../panels/plan";
import { Empty, Panel, Trouble } from "../parts";
import type { Plan } from "../views";
import { Layout } from "./layout";

const TIMEOUT = 130_000; // a little more than the node's own

/** requestOf returns the body of POST /cluster/plan. An empty field changes nothing. */
function requestOf(form: FormData): object {
  const text = (name: string): string => String(form.get(name) ?? "").trim();
  const number = (name: string): number => Number(text(name));
  const listOf = <T,>(name: string, item: T): T[] => (text(name) ? [item] : []);
  const type = text("type");
  return {
    workers: text("workers"),
    lose: listOf("lose", text("lose")),
    drain: listOf("drain", text("drain")),
    add: listOf("add", { count: number("add"), zone: text("zone") }),
    set: ["require", "prefer"].flatMap((rule) => listOf(rule, { name: `type.${type}.${rule}`, value: text(rule) })),
    strategies: listOf("strategy", { type, strategy: text("strategy") }),
    reshards: listOf("shards", { type, shards: number("shards") }),
    loadFactor: number("factor"),
    nodeRate: number("rate"),
    fewestNodes: form.has("fewest"),
  };
}

/** PlanForm calls onPlan without a body after each edit, because the last plan no longer describes the form. */
function PlanForm({ onPlan }: { onPlan: (body?: object) => void }) {
  const { overview, offline, route } = usePage();
  const workerTypes = overview.types.filter((type) => type.workers);
  const lose = route.query.get("lose");
  useEffect(() => onPlan(), [lose]);
  return (
    <form
      class="stack"
      onInput={() => onPlan()}
      onSubmit={(event) => {
        event.preventDefault();
        onPlan(requestOf(new FormData(event.currentTarget)));
      }}
    >
      <div class="fields">
        {workerTypes.length > 0 && (
          <label>
            Lose, drain and add
            <select name="workers">
              <option value="">nodes and workers</option>
              {workerTypes.map(({ name }) => (
                <option key={name} value={name}>
                  only workers of {name}
                </option>
              ))}
            </select>
          </label>
        )}
        <TextField label="Lose nodes" name="lose" placeholder="a,b or zone=z1" initial={lose} />
        <TextField label="Drain nodes" name="drain" placeholder="a,b or zone=z1" />
        <label>
          Add nodes <input name="add" type="number" min={1} max={1000} />
        </label>
        <TextField label="Zone of added nodes" name="zone" placeholder="the smallest" />
        <label>
          Load factor <input name="factor" type="number" min={0.001} max={1000} step="any" placeholder="1" />
        </label>
        <label>
          Node limit, messages/s <input name="rate" type="number" min={1} placeholder="estimated" />
        </label>
      </div>
      <div class="fields">
        <label>
          Type
          <select name="type">
            {overview.types.map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <TextField label="Require" name="require" placeholder="unchanged" />
        <TextField label="Prefer" name="prefer" placeholder="unchanged" />
        <TextField label="Strategy" name="strategy" placeholder="builtin:NAME or shadow" />
        <label>
          Reshard to <input name="shards" type="number" min={1} placeholder="unchanged" />
        </label>
      </div>
      <div class="row">
        <button type="submit" class="primary" disabled={offline}>
          Show the plan
        </button>
        <label>
          <input name="fewest" type="checkbox" /> Find the fewest nodes that survive the loss of any zone
        </label>
      </div>
    </form>
  );
}

export function PlanPage() {
  const { overview } = usePage();
  const [body, setBody] = useState<object | undefined>(undefined);
  const [reply, setReply] = useState<{ plan?: Plan; problem?: Problem }>({});
  useEffect(() => {
    setReply({});
    if (!body) return;
    const superseded = new AbortController();
    const signal = AbortSignal.any([superseded.signal, AbortSignal.timeout(TIMEOUT)]);
    const headers = { "Content-Type": "application/json" };
    request("cluster/plan", { method: "POST", headers, body: JSON.stringify(body), signal })
      .then((response) => response.json())
      .then((plan) => superseded.signal.aborted || setReply({ plan }))
      .catch((error) => superseded.signal.aborted || setReply({ problem: problemOf(error) }));
    return () => superseded.abort();
  }, [body]);
  if (!overview.admin)
    return (
      <Layout title="Plan">
        <Empty>Plans need the admin token.</Empty>
      </Layout>
    );
  return (
    <Layout title="Plan">
      <Panel title="Changes">
        <p class="dim">A plan runs on a copy of the cluster's state, and changes nothing.</p>
        <PlanForm onPlan={setBody} />
        <Trouble problem={reply.problem} />
      </Panel>
      {body && !reply.plan && !reply.problem && <Empty>Planning…</Empty>}
      {body && reply.plan && <PlanResult plan={reply.plan} />}
    </Layout>
  );
}
