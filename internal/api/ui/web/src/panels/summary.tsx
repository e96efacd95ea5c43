import { serves, usePage } from "../cluster";
import { EACH_RESOURCE, RESOURCES, shareOf } from "../load";
import { dashboardOf, NodeName, Rest } from "../parts";
import { noticesOf } from "../story";
import { figure, sum } from "../words";

const MOST_NOTICES = 5;

/** goTo scrolls to the part of the page that has a label, and gives it the focus. */
function goTo(label: string) {
  const part = document.querySelector<HTMLElement>(`section[aria-label="${CSS.escape(label)}"]`);
  part?.scrollIntoView();
  part?.focus({ preventScroll: true });
}

function Offline() {
  const { overview, nodes } = usePage();
  const others = nodes.filter((node) => node.name !== overview.node && serves(node) && dashboardOf(node));
  return (
    <div class="notice bad">
      <h2>Node {overview.node}, which serves this page, is not responding.</h2>
      <p>
        Showing the last known state while reconnecting.{" "}
        {others.length > 0 && "Switch to another node for the current state."}
      </p>
      <p class="flows">
        {others.slice(0, 6).map((node) => (
          <a key={node.name} class="primary" href={dashboardOf(node)}>
            Switch to node {node.name}
          </a>
        ))}
      </p>
    </div>
  );
}

function Notices() {
  const page = usePage();
  const notices = noticesOf(page);
  return (
    <>
      {notices.slice(0, MOST_NOTICES).map(({ tone, title, lines, command, decision, links }) => (
        <div key={title} class={`notice ${tone}`}>
          <h2>{title}</h2>
          {lines.map((line) => (
            <p key={line}>{line}</p>
          ))}
          {command && <pre>{command}</pre>}
          {links && (
            <div class="row">
              {links.map(({ text, to }) => (
                <button key={to} type="button" class="link" onClick={() => goTo(to)}>
                  {text}
                </button>
              ))}
            </div>
          )}
          {decision && (
            <button type="button" class="link" onClick={() => page.choose({ type: decision.type, event: decision })}>
              Show the decision
            </button>
          )}
        </div>
      ))}
      <Rest shown={MOST_NOTICES} total={notices.length} />
    </>
  );
}

/** HottestNode is the node that most exceeds its fair share, of those that are hot. */
function HottestNode() {
  const shares = usePage().nodes.flatMap(({ name, load }) =>
    EACH_RESOURCE.map((by) => ({ name, by, ...shareOf(load, by) })),
  );
  const [worst] = shares.filter((share) => share.hot).sort((a, b) => (b.percent ?? 0) - (a.percent ?? 0));
  if (!worst) return <>{shares.some((share) => share.hot === false) ? "none" : "–"}</>;
  return (
    <>
      <NodeName name={worst.name} />{" "}
      <span class="tag warn">
        {RESOURCES[worst.by].name} {figure(worst.percent)}%
      </span>
    </>
  );
}

export function Summary() {
  const { nodes, offline } = usePage();
  const loads = nodes.flatMap((node) => node.load ?? []);
  const total = (key: "entities" | "rate") => figure(loads.length ? sum(loads.map((load) => load[key] ?? 0)) : null);
  const figures = {
    "Nodes up": `${nodes.filter(serves).length} of ${nodes.filter((node) => node.state !== "left").length}`,
    "Shards served": figure(sum(nodes.filter(serves).map((node) => node.shards))),
    "Entities in memory": total("entities"),
    "Messages/s": total("rate"),
    "Hot node": <HottestNode />,
  };
  return (
    <section class="panel summary" aria-label="Summary">
      <div class="stack" aria-live="polite">
        {offline ? <Offline /> : <Notices />}
      </div>
      <dl class="figures">
        {Object.entries(figures).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}
