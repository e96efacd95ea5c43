import { usePage } from "../cluster";
import { NodeName, Panel, Table, Unavailable } from "../parts";
import type { Violation } from "../views";
import { count, figure } from "../words";

const HEADS = ["Type", "require", "prefer", "On less preferred nodes", "Violations"];

function describe(v: Violation): string {
  const next = v.draining ? "moving away" : "kept until confirmed";
  const held = v.shards + v.standbys > 0 ? [`${figure(v.shards)} owned, ${figure(v.standbys)} standby, ${next}`] : [];
  if (v.stale) held.push(`up to ${count(v.stale, "stale replica")} on its disk`);
  return [...held, ...(v.pins > 0 ? [`${figure(v.pins)} pinned, ignored`] : [])].join("; ");
}

export function RulesPanel() {
  const { data, problem } = usePage().rules;
  if (problem) return <Unavailable title="Placement rules" problem={problem} />;
  const types = data?.types.filter((t) => t.require || t.prefer.length) ?? [];
  if (!types.length) return null;
  return (
    <Panel title="Placement rules">
      <Table label="Placement rules and their violations" heads={HEADS}>
        {types.map((t) => (
          <tr key={t.type}>
            <td>{t.type}</td>
            <td>{t.require || (t.workers ? "any worker" : "any node")}</td>
            <td>{t.prefer.join("; ") || "none"}</td>
            <td>{figure(t.unpreferred)}</td>
            <td class="text">
              {t.violations.length || t.belowCount
                ? t.violations.map((v) => (
                    <div key={v.node}>
                      <NodeName name={v.node} />: {describe(v)}
                    </div>
                  ))
                : "none"}
              {t.belowCount ? <div>{count(t.belowCount, "shard")} below atleast</div> : null}
            </td>
          </tr>
        ))}
      </Table>
    </Panel>
  );
}
