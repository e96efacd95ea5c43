import type { ComponentChildren } from "preact";
import { promote, rollBack } from "../actions";
import { usePage } from "../cluster";
import { Act, Bar, Flows, Panel, Steps, Table } from "../parts";
import { to } from "../route";
import { addFlows } from "../story";
import type { Module, Shadow, Strategy, Use } from "../views";
import { clock, count, figure, micros, sentence, short, shortDigests } from "../words";

const TONES: Record<string, string> = { active: "good", reverted: "warn", missing: "bad" };

function Gauge({ name, use, unit }: { name: string; use: Use; unit(n: number): string }) {
  return (
    <div class="gauge">
      <span>
        {name} {use.last !== null && <span class="dim">last {unit(use.last)}</span>}
      </span>
      {use.p99 === null ? (
        <span class="dim">not measured yet, limit {unit(use.limit)}</span>
      ) : (
        <span>
          <span class="dim">p99</span> <b>{unit(use.p99)}</b> of {unit(use.limit)}
        </span>
      )}
      <Bar share={use.limit ? (use.p99 ?? 0) / use.limit : 0} alarm />
    </div>
  );
}

function ModuleCard({ module, does, children }: { module: Module; does: string; children: ComponentChildren }) {
  const failure = module.lastFailure;
  return (
    <div class="stack">
      <header class="row">
        <h3>
          {shortDigests(module.source)} <span class="dim">{does}</span>
        </h3>
        <span class={`tag ${TONES[module.state] ?? "busy"}`}>{module.state}</span>
        <span class="tools">
          <span class="dim">
            {count(module.calls, "call")}, {figure(module.failures)} failed
          </span>
          <code class="dim">{shortDigests(module.digest)}</code>
          {children}
        </span>
      </header>
      <div class="halves">
        <Gauge name="Fuel" use={module.fuel} unit={short} />
        <Gauge name="Time" use={module.time} unit={micros} />
      </div>
      {failure && (
        <p class="remark warn">
          <b>Last failure ({shortDigests(failure.source)}):</b> {failure.text}{" "}
          {failure.verdict && `(${failure.verdict})`}
        </p>
      )}
    </div>
  );
}

function Differences({ type, shadow }: { type: string; shadow: Shadow }) {
  const { last, differed, compared } = shadow;
  if (!compared) return <p class="dim">No decisions to compare yet.</p>;
  const sides = [
    ["active", "The active strategy"],
    ["shadow", "The shadow"],
  ] as const;
  return (
    <>
      <p>
        <b>
          The shadow disagreed on {figure(differed)} of {count(compared, "decision")}.
        </b>{" "}
        {last && `They last disagreed at ${clock(last.at)}.`}
      </p>
      {last && (
        <div class="halves">
          {sides.map(([side, who]) => (
            <div key={side} class="stack">
              <h4>
                {who} proposed {count(last.counts[side], last.op === "allocate" ? "allocation" : "move")}
              </h4>
              {last[side].length === last.counts[side] && (
                <Flows flows={addFlows([{ flows: last[side].map((step) => ({ ...step, count: 1 })) }])} />
              )}
              {last[side].length > 0 && (
                <Steps label={`${who} of ${type}`} type={type} steps={last[side]} total={last.counts[side]} />
              )}
            </div>
          ))}
        </div>
      )}
    </>
  );
}

const p99Of = ({ p99, limit }: Use, unit: (n: number) => string): string =>
  p99 === null ? "–" : `${unit(p99)} of ${unit(limit)}`;

function OtherTypes({ strategies }: { strategies: Strategy[] }) {
  return (
    <Table
      label="Strategies of other types"
      heads={["Other types", "Strategy", "State", "Failed calls", "Fuel p99", "Time p99", "Goal"]}
      long
    >
      {strategies.map((s) => (
        <tr key={s.type}>
          <td>
            <a href={to.placement(s.type)}>{s.type}</a>
          </td>
          <td class="text">{shortDigests(s.source)}</td>
          <td>
            <span class={`tag ${TONES[s.state] ?? "busy"}`}>{s.state}</span>{" "}
            {s.shadow && <span class="tag busy">shadow</span>}
          </td>
          <td class={s.failures ? "error" : undefined}>{figure(s.failures)}</td>
          <td>{p99Of(s.fuel, short)}</td>
          <td>{p99Of(s.time, micros)}</td>
          <td class="text">{s.goal?.summary ?? "–"}</td>
        </tr>
      ))}
    </Table>
  );
}

function Findings({ strategy }: { strategy: Strategy }) {
  const { type, findings = [], rejected = [] } = strategy;
  const first = rejected[0];
  return (
    <>
      {findings.map(({ name, detail }) => (
        <p key={name} class="remark warn">
          <b>{`The strategy of ${type} has the finding ${name}:`}</b> {detail}.
        </p>
      ))}
      {first && (
        <p class="remark warn">
          <b>{`The changed strategy file of ${type} was rejected on ${count(rejected.length, "node")}.`}</b>
          {` On ${first.node}: ${first.reason}`}
        </p>
      )}
    </>
  );
}

/** Strategies shows the strategy of the page's type in full, and each other one in a row. */
export function Strategies() {
  const { strategies, type } = usePage();
  const { data, problem } = strategies;
  const s = data?.strategies.find((strategy) => strategy.type === type?.name);
  const others = data?.strategies.filter((strategy) => strategy !== s) ?? [];
  return (
    <Panel title="Strategies">
      {problem && <p class="remark warn">{sentence(problem.message)}</p>}
      {!problem && !data && <p class="dim">Waiting for the leader…</p>}
      {data?.strategies.map((strategy) => (
        <Findings key={strategy.type} strategy={strategy} />
      ))}
      {s && (
        <div class="stack">
          <ModuleCard module={s} does={`places ${s.type}`}>
            {s.previous && <Act action={rollBack(s)} />}
          </ModuleCard>
          {s.goal && (
            <p class={s.goal.error || s.goal.violations ? "remark warn" : undefined}>
              <b>Goal:</b> {s.goal.summary}.
            </p>
          )}
          {s.shadow && (
            <div class="stack shadow">
              <ModuleCard module={s.shadow} does="is its shadow">
                <Act action={promote(s, s.shadow)} />
              </ModuleCard>
              <Differences type={s.type} shadow={s.shadow} />
            </div>
          )}
        </div>
      )}
      {others.length > 0 && <OtherTypes strategies={others} />}
    </Panel>
  );
}
