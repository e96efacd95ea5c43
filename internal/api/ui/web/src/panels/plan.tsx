// The result of a plan, and the overview's single points of failure.

import { url } from "../api";
import { usePage } from "../cluster";
import { escapeBidi } from "../entities/verbatim";
import { Facts, NodeName, Panel, Prose, Table } from "../parts";
import { to } from "../route";
import type { Plan, PlanShards, PlanSpread, PlanUsage, ShardList } from "../views";
import { bytes, count, figure, firstLines, list, sentence } from "../words";

const VERDICTS = {
  safe: { tone: "good", title: "This is safe." },
  degraded: { tone: "warn", title: "The cluster would be degraded." },
  unknown: { tone: "warn", title: "The plan cannot tell whether this is safe." },
  unsafe: { tone: "bad", title: "This is unsafe." },
};

const PROBLEMS: [keyof PlanShards, string][] = [
  ["down", "down"],
  ["blocked", "blocked"],
  ["underReplicated", "under-replicated"],
  ["fewerZones", "in fewer zones"],
  ["againstRule", "against a rule"],
];

const USAGE: [keyof PlanUsage, string, (n: number) => string][] = [
  ["shards", "Shards", figure],
  ["standbys", "Standbys", figure],
  ["rate", "Messages/s", figure],
  ["bytes", "Bytes", bytes],
];

const change = (now: string, after: string): string => (now === after ? now : `${now} → ${after}`);

function shardsText({ count: n, first = [], names }: ShardList): string {
  const labels = names?.map((name) => escapeBidi(JSON.stringify(name))) ?? first.map((shard) => `#${shard}`);
  return n ? `${figure(n)} (${labels.slice(0, 3).join(", ")}${n > 3 ? ", …" : ""})` : "0";
}

const spreadText = ({ fewest, most }: PlanSpread): string =>
  fewest === most ? figure(most) : `${figure(fewest)} to ${figure(most)}`;

function sizingText({ nodes, zones, nodeRate, reason }: NonNullable<Plan["fewest"]>): string {
  const spread = list(zones.map((z) => `${z.nodes} in ${z.zone || "no zone"}`));
  const limit = nodeRate ? `, at up to ${figure(nodeRate)} messages/s each` : "";
  return `${nodes ? `${nodes} (${spread})${limit}` : "None found"}. ${sentence(reason)}`;
}

export function PlanResult({ plan }: { plan: Plan }) {
  const { tone, title } = VERDICTS[plan.verdict];
  const problems = plan.types
    .flatMap((t) =>
      PROBLEMS.map(([key, name]) => ({ type: t.type, name, lists: [t.now[key], t.atOnce[key], t.recovered[key]] })),
    )
    .filter(({ lists }) => lists.some((l) => l.count));
  const time = plan.seconds < 120 ? count(plan.seconds, "second") : count(Math.round(plan.seconds / 60), "minute");
  return (
    <>
      <Panel title="Verdict">
        <div class={`notice ${tone}`} role="status">
          <h2>{title}</h2>
          {firstLines(
            plan.findings.map((f) => sentence(f.message)),
            20,
          ).map((line) => (
            <p key={line}>
              <Prose text={line} />
            </p>
          ))}
        </div>
        <Facts
          of={{
            "Voters up": `${plan.votersUp} of ${plan.voters}`,
            Cost: plan.quorum && `${count(plan.moves, "handoff")}, ${bytes(plan.copyBytes)} to copy, about ${time}`,
            "Node limit": plan.nodeRate > 0 && `${figure(plan.nodeRate)} messages/s at capacity 100`,
            "Fewest nodes": plan.fewest && sizingText(plan.fewest),
          }}
        />
        {plan.notes.map((note) => (
          <p key={note} class="remark warn">
            {sentence(note)}
          </p>
        ))}
      </Panel>
      {problems.length > 0 && (
        <Panel title="Shards">
          <Table label="Affected shards" heads={["Type", "Shards", "Now", "At once", "After recovery"]}>
            {problems.map(({ type, name, lists }) => (
              <tr key={`${type} ${name}`}>
                <td>{type}</td>
                <td>{name}</td>
                {lists.map((shards, i) => (
                  <td key={i}>{shardsText(shards)}</td>
                ))}
              </tr>
            ))}
          </Table>
        </Panel>
      )}
      {plan.workers && (
        <Panel title="Workers">
          <Table label="Workers after recovery" heads={["Type", "Workers", "Shards on each"]}>
            {plan.workers.map(({ type, now, after }) => (
              <tr key={type}>
                <td>{type}</td>
                <td>{change(figure(now.workers), figure(after.workers))}</td>
                <td>{change(spreadText(now), spreadText(after))}</td>
              </tr>
            ))}
          </Table>
        </Panel>
      )}
      <Panel title="Nodes">
        <Table label="Nodes after recovery" heads={["Node", "Zone", "Change", ...USAGE.map(([, head]) => head)]}>
          {plan.nodes.map((node, i) => (
            <tr key={i}>
              <td>{node.change === "added" ? node.name : <NodeName name={node.name} />}</td>
              <td>{node.zone || "–"}</td>
              <td>{node.change ?? "–"}</td>
              {USAGE.map(([key, , format]) => (
                <td key={key}>{change(format(node.now[key]), format(node.after[key]))}</td>
              ))}
            </tr>
          ))}
        </Table>
      </Panel>
    </>
  );
}

/** SinglePoints has its own panel, because a cluster that has some can still be healthy. */
export function SinglePoints() {
  const points = usePage().members?.singlePoints ?? [];
  const [first] = points;
  if (!first) return null;
  const lines = points.map(({ type, nodes, zones }) => {
    const names = list([...zones.map((zone) => `zone ${zone}`), ...nodes.map((node) => `node ${node}`)]);
    return `Losing any one of these would stop ${type ? `writes to ${type}` : "the cluster"}: ${names}.`;
  });
  const href = to.plan + url`?lose=${first.nodes[0] ?? `zone=${first.zones[0]}`}`;
  return (
    <Panel
      title="Single points of failure"
      tools={
        <a class="link" href={href}>
          Plan for a loss
        </a>
      }
    >
      {firstLines(lines).map((line) => (
        <p key={line} class="remark warn">
          {line}
        </p>
      ))}
    </Panel>
  );
}
