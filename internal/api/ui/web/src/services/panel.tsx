import { usePage } from "../cluster";
import { Act, NodeName, NodeNames, Omitted, Rest, Table } from "../parts";
import { to } from "../route";
import type { Code, Service, ServiceHost, ServiceStats } from "../views";
import { clock, figure, sentence } from "../words";
import { rollBack } from "./actions";
import { codeName, downHosts, type HostState, isFailing, locationOf, stateOf } from "./code";
import { Commands } from "./commands";
import { failures, latency, RecentCells } from "./figures";
import { ShadowCard } from "./shadow";
import { Trends } from "./trends";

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

function StatsRow({ period, stats, live }: { period: string; stats: ServiceStats; live?: boolean }) {
  const { turns, failed, bad, unavailable, failedCalls, failedEffects } = stats;
  const mark = (n: number) => (live && n ? "error" : undefined);
  return (
    <tr>
      <td>{period}</td>
      <td>{figure(turns)}</td>
      <td class={mark(failed)}>{failures(stats)}</td>
      <td>{figure(bad)}</td>
      <td class={mark(unavailable)}>{figure(unavailable)}</td>
      <td class={mark(failedCalls)}>{figure(failedCalls)}</td>
      <td class={mark(failedEffects)}>{figure(failedEffects)}</td>
      <td>{latency(stats, "p50Seconds")}</td>
      <td>{latency(stats, "p99Seconds")}</td>
    </tr>
  );
}

function ErrorsAndLatency({ service: { type, recent, total, unmeasured } }: { service: Service }) {
  const heads = ["Turns", "Failed", "Bad message", "Unavailable", "Failed calls", "Failed effects", "Call p50", "p99"];
  return (
    <>
      {recent && total && (
        <Table label={`Errors and latency of ${type}`} heads={[unmeasured ? "Some hosts" : "All hosts", ...heads]}>
          <StatsRow period="Last minute" stats={recent} live />
          <StatsRow period="Since startup" stats={total} />
        </Table>
      )}
      <Omitted nodes={unmeasured} />
    </>
  );
}

/** releaseOn leaves out the location that the card's title already has. */
const releaseOn = (running: Code, active: Code): string =>
  (locationOf(running) === locationOf(active) && running.release) || codeName(running);

function HostRow({ host, active }: { host: ServiceHost; active: Code }) {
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
      <RecentCells stats={host.recent} percentiles={["p99Seconds"]} />
    </tr>
  );
}

export function Status({ service }: { service: Service }) {
  const { services } = usePage();
  const down = downHosts(service).length;
  const up = service.nodes.filter((host) => !["down", "unknown"].includes(stateOf(host))).length;
  const all = service.nodes.length;
  if (services.problem) return <span class="tag warn">unknown</span>;
  if (down) return <span class="tag bad">{`down on ${down} of ${all}`}</span>;
  if (!up) return <span class="tag bad">{all ? "no reply" : "no host"}</span>;
  if (isFailing(service)) return <span class="tag bad">failing</span>;
  return <span class={up === all ? "tag good" : "tag warn"}>{`up on ${up} of ${all}`}</span>;
}

function origin({ cause, changed, probation }: Service, { version }: Code): string {
  const when = changed ? ` at ${clock(changed)}` : "";
  const automatic = probation ? " It may still be rolled back automatically." : "";
  return `State version ${version || "unknown"}. ${CAUSES[cause]}${when}.${automatic}`;
}

export function ServiceCard({ service }: { service: Service }) {
  const { type, active, previous, shadow, failure, rollbackError, previousError, nodes } = service;
  const drifted = nodes.filter((host) => host.drift).map((host) => host.node);
  const troubledFirst = nodes.toSorted((a, b) => Number(!a.error) - Number(!b.error));
  return (
    <section class="panel service" aria-label={`Service ${type}`}>
      <header class="row">
        <h2>
          <a class="quiet" href={to.services(type)}>
            {type}
          </a>{" "}
          <span class="dim">runs</span> {codeName(active)}
        </h2>
        <Status service={service} />
        <span class="tools">
          {previous && <Act action={rollBack(service, previous)} disabled={!!previousError} />}
        </span>
      </header>
      <p class="dim">
        {origin(service, active)}{" "}
        {previous ? `Before that, it ran ${codeName(previous)}.` : "There is no code to roll back to."}
      </p>
      {previous && previousError && (
        <p class="remark warn">
          <b>A rollback is not possible now.</b> {sentence(previousError)}
        </p>
      )}
      {failure && (
        <p class="remark warn">
          <b>Rolled back automatically.</b> {sentence(failure)}
        </p>
      )}
      {service.unreadable && (
        <p class="remark bad">
          <b>The code cannot read {service.unreadable} of the states.</b> Deploy the newer code again, or revert them.
        </p>
      )}
      {rollbackError && (
        <p class="remark bad">
          <b>The automatic rollback has failed.</b> {sentence(rollbackError)}
        </p>
      )}
      {nodes.every((host) => stateOf(host) === "unknown") ? (
        <p class="remark bad">
          {nodes.length ? "No host replies" : "No host is up"}, so its errors and latency are unknown.{" "}
          <a href={to.operations}>Check the nodes</a>.
        </p>
      ) : (
        <ErrorsAndLatency service={service} />
      )}
      {service.recent && <Trends service={service} />}
      {service.recent && <Commands service={service} />}
      {nodes.length > 0 && (
        <Table
          label={`Hosts of ${type}`}
          heads={["Host", "Health", "Release", "Turns, last minute", "Failed", "Call p99"]}
        >
          {troubledFirst.slice(0, MOST_HOSTS).map((host) => (
            <HostRow key={host.node} host={host} active={active} />
          ))}
        </Table>
      )}
      <Rest shown={MOST_HOSTS} total={nodes.length} />
      {drifted.length > 0 && (
        <p class="dim">
          The cluster's code overrides other code in the node.toml of <NodeNames names={drifted} />.
        </p>
      )}
      {shadow && <ShadowCard service={service} shadow={shadow} />}
    </section>
  );
}
