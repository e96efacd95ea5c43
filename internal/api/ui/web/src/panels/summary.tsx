import { useState } from "preact/hooks";
import { serves, usePage } from "../cluster";
import { EACH_RESOURCE, RESOURCES, shareOf } from "../load";
import { NodeName, Prose, Rest } from "../parts";
import { noticesOf } from "../story";
import { figure, sum } from "../words";
import { unreported } from "../workers/notices";

const MOST_NOTICES = 8;

function Notices() {
  const notices = noticesOf(usePage());
  const [most, setMost] = useState(MOST_NOTICES);
  return (
    <>
      {notices.slice(0, most).map(({ tone, title, lines, command, next, links }) => (
        <div key={title} class={`notice ${tone}`}>
          <h2>
            <Prose text={title} />
          </h2>
          {lines.map((line) => (
            <p key={line}>
              <Prose text={line} />
            </p>
          ))}
          {command && <pre>{command}</pre>}
          {next && (
            <p>
              <b>Next step:</b> {next}
            </p>
          )}
          {links && (
            <div class="row">
              {links.map(({ text, href }) => (
                <a key={href} class="link" href={href}>
                  {text}
                </a>
              ))}
            </div>
          )}
        </div>
      ))}
      <Rest shown={most} total={notices.length}>
        <button type="button" onClick={() => setMost(Number.POSITIVE_INFINITY)}>
          Show all
        </button>
      </Rest>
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
  const page = usePage();
  const { nodes, offline, led, overview, load } = page;
  const whole = !unreported(page).length;
  const loads = nodes.flatMap((node) => node.load ?? []);
  const total = (key: "entities" | "rate" | "connections" | "failedRequests") =>
    figure(loads.length ? sum(loads.map((load) => load[key] ?? 0)) : null);
  const { types } = overview;
  const ofWorkers = load?.workers ?? [];
  const onWorkers = ofWorkers.map((t) => t.shards - t.unowned - (t.unserved ?? 0));
  const shards = [...nodes.filter(serves).map((node) => node.shards), ...onWorkers];
  const figures = {
    "Nodes up": `${nodes.filter(serves).length} of ${nodes.filter((node) => node.state !== "left").length}`,
    ...(types.some((type) => type.workers) && { Workers: figure(whole ? sum(ofWorkers.map((t) => t.count)) : null) }),
    "Shards served": figure(led && whole ? sum(shards) : null),
    ...(types.some((type) => type.proxy) && {
      Connections: total("connections"),
      "Failed requests, 1 min": total("failedRequests"),
    }),
    ...((!types.length || types.some((type) => !type.workers)) && {
      "Entities in memory": total("entities"),
      "Messages/s": total("rate"),
      "Hot node": <HottestNode />,
    }),
  };
  return (
    <section class="panel summary" aria-label="Summary">
      <div class="stack" aria-live="polite">
        {offline ? <p class="dim">The cluster's current state is unknown.</p> : <Notices />}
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
