import { usePage } from "../cluster";
import { Act, dashboardOf, NodeName, Panel, Rest, Table, Trouble } from "../parts";
import type { Code, Service, ServiceHost } from "../views";
import { clock, figure, list, micros, sentence } from "../words";
import { rollBack } from "./actions";
import { codeName, downHosts, type HostState, locationOf, stateOf } from "./code";
import { serviceLabel } from "./notices";
import { ShadowCard } from "./shadow";
import { type Counts, isFailing } from "./traffic";

const MOST_HOSTS = 100;

const TONES: Record<HostState, string> = {
  up: "good",
  down: "bad",
  unknown: "warn",
  switching: "busy",
  "shadow failed": "warn",
};

const CAUSES = {
  file: "Named in node.toml",
  swap: "Swapped in",
  promote: "Promoted",
  rollback: "Restored by a rollback",
};

/** quantile gives the bound of the histogram's bucket that holds it. */
function quantile({ buckets }: Counts, q: number): string {
  const all = buckets.at(-1)?.calls;
  if (!all) return "–";
  const i = buckets.findIndex((bucket) => bucket.calls >= all * q);
  const bound = (at: number) => micros(Math.round((buckets[at]?.seconds ?? 0) * 1e6));
  return i === buckets.length - 1 ? `> ${bound(i - 1)}` : `≤ ${bound(i)}`;
}

function CountsRow({ period, counts, live }: { period: string; counts: Counts; live?: boolean }) {
  const { turns, failed, bad, unavailable, failedCalls, failedEffects } = counts;
  const mark = (n: number) => (live && n ? "error" : undefined);
  return (
    <tr>
      <td>{period}</td>
      <td>{figure(turns)}</td>
      <td class={mark(failed)}>
        {figure(failed)} {failed > 0 && `(${figure((failed / turns) * 100)}%)`}
      </td>
      <td>{figure(bad)}</td>
      <td class={mark(unavailable)}>{figure(unavailable)}</td>
      <td class={mark(failedCalls)}>{figure(failedCalls)}</td>
      <td class={mark(failedEffects)}>{figure(failedEffects)}</td>
      <td>{quantile(counts, 0.5)}</td>
      <td>{quantile(counts, 0.99)}</td>
    </tr>
  );
}

function ErrorsAndLatency({ service: { type, nodes } }: { service: Service }) {
  const { traffic, overview } = usePage();
  if (!nodes.some((host) => host.node === overview.node)) {
    return <p class="dim">Node {overview.node} does not host it. For errors and latency, open a host's dashboard.</p>;
  }
  const { total, recent } = traffic.types.get(type) ?? {};
  if (!total) return <Trouble problem={traffic.problem} />;
  const heads = ["Turns", "Failed", "Bad message", "Unavailable", "Failed calls", "Failed effects", "Call p50", "p99"];
  return (
    <Table label={`Errors and latency of ${type}`} heads={[`On node ${overview.node}`, ...heads]}>
      {recent ? (
        <CountsRow period={`Last ${Math.round(recent.seconds)} s`} counts={recent} live />
      ) : (
        <tr>
          <td class="dim" colSpan={heads.length + 1}>
            Measuring this release…
          </td>
        </tr>
      )}
      <CountsRow period="Since startup" counts={total} />
    </Table>
  );
}

/** releaseOn leaves out the location that the card's title already has. */
const releaseOn = (running: Code, active: Code): string =>
  (locationOf(running) === locationOf(active) && running.release) || codeName(running);

function HostRow({ host, active }: { host: ServiceHost; active: Code }) {
  const { nodes, overview } = usePage();
  const member = nodes.find((node) => node.name === host.node);
  const link = member && host.node !== overview.node && dashboardOf(member);
  const state = stateOf(host);
  return (
    <tr>
      <td>
        <NodeName name={host.node} />
      </td>
      <td class={host.error && "text"}>
        <span class={`tag ${TONES[state]}`}>{state}</span> {host.error}
      </td>
      <td class="text">{host.running ? releaseOn(host.running, active) : "–"}</td>
      <td>
        {link ? (
          <a class="link" href={link}>
            Open on {host.node}
          </a>
        ) : (
          <span class="dim">{host.node === overview.node ? "This node" : "–"}</span>
        )}
      </td>
    </tr>
  );
}

function Status({ service }: { service: Service }) {
  const failing = isFailing(usePage().traffic.types.get(service.type)?.recent);
  const down = downHosts(service).length;
  const up = service.nodes.filter((host) => !["down", "unknown"].includes(stateOf(host))).length;
  const all = service.nodes.length;
  if (down) return <span class="tag bad">{`down on ${down} of ${all}`}</span>;
  if (failing) return <span class="tag bad">failing</span>;
  return <span class={up === all ? "tag good" : "tag warn"}>{`up on ${up} of ${all}`}</span>;
}

function origin({ cause, changed, probation }: Service, { version }: Code): string {
  const when = changed ? ` at ${clock(changed)}` : "";
  const automatic = probation ? " It may still be rolled back automatically." : "";
  return `State version ${version || "unknown"}. ${CAUSES[cause]}${when}.${automatic}`;
}

function ServiceCard({ service }: { service: Service }) {
  const { type, active, previous, shadow, failure, nodes } = service;
  const drifted = nodes.filter((host) => host.drift).map((host) => host.node);
  const troubledFirst = nodes.toSorted((a, b) => Number(!a.error) - Number(!b.error));
  return (
    <section class="stack service" aria-label={serviceLabel(type)} tabIndex={-1}>
      <header class="row">
        <h3>
          {type} <span class="dim">runs</span> {codeName(active)}
        </h3>
        <Status service={service} />
        <span class="tools">{previous && <Act action={rollBack(service, previous)} />}</span>
      </header>
      <p class="dim">
        {origin(service, active)}{" "}
        {previous ? `Before that, it ran ${codeName(previous)}.` : "There is no code to roll back to."}
      </p>
      {failure && (
        <p class="remark warn">
          <b>Rolled back automatically.</b> {sentence(failure)}
        </p>
      )}
      <ErrorsAndLatency service={service} />
      <Table label={`Hosts of ${type}`} heads={["Host", "Health", "Release", "Errors and latency"]}>
        {troubledFirst.slice(0, MOST_HOSTS).map((host) => (
          <HostRow key={host.node} host={host} active={active} />
        ))}
      </Table>
      <Rest shown={MOST_HOSTS} total={nodes.length} />
      {drifted.length > 0 && (
        <p class="dim">The cluster's code overrides other code in the node.toml of {list(drifted)}.</p>
      )}
      {shadow && <ShadowCard service={service} shadow={shadow} />}
    </section>
  );
}

export function Services() {
  const { data, problem } = usePage().services;
  if (!data?.services.length && !problem) return null;
  return (
    <Panel title="Services">
      <Trouble problem={problem} />
      {data?.services.map((service) => (
        <ServiceCard key={service.type} service={service} />
      ))}
    </Panel>
  );
}
