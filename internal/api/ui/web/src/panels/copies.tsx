import { usePage } from "../cluster";
import { progressOf } from "../map/scene";
import { Bar, Panel, Rest, ShardLink, Table, Unavailable, Way } from "../parts";
import { bytes } from "../words";

const MOST = 50;

export function Copies() {
  const { migrations: all, migrationsProblem, hueOf } = usePage();
  // A handoff without state is over at once, and would only make the page jump.
  const migrations = all.filter((m) => m.phase !== "switching" || m.total > 0 || m.note);
  if (migrationsProblem) return <Unavailable title="Migrations" problem={migrationsProblem} />;
  if (!migrations.length) return null;
  const activeFirst = migrations.toSorted((a, b) => Number(a.phase === "waiting") - Number(b.phase === "waiting"));
  return (
    <Panel title="Migrations">
      <Table label="State transfers" heads={["Shard", "Nodes", "Purpose", "Phase", "Copied", "Rate"]}>
        {activeFirst.slice(0, MOST).map((m) => (
          <tr key={`${m.type} ${m.shard} ${m.to}`}>
            <td>
              {m.type} <ShardLink type={m.type} shard={m.shard} />
            </td>
            <td>
              <Way {...m} />
            </td>
            <td>{m.purpose}</td>
            <td class="text">
              <span class="tag busy">{m.phase}</span> {m.note}
            </td>
            <td data-hue={hueOf(m.to)}>
              <Bar share={progressOf(m)} /> {bytes(m.bytes)} of {bytes(m.total)}
            </td>
            <td>
              {m.rate > 0 ? `${bytes(m.rate)}/s` : "–"}
              {m.secondsLeft !== null && `, ${Math.ceil(m.secondsLeft)} s left`}
            </td>
          </tr>
        ))}
      </Table>
      <Rest shown={MOST} total={migrations.length} />
    </Panel>
  );
}
