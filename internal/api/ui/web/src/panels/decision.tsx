import { useLayoutEffect, useRef } from "preact/hooks";
import { usePage } from "../cluster";
import { Bar, Flows, NodeName, Panel, Prose, Steps } from "../parts";
import { go, withQuery } from "../route";
import type { ClusterEvent, Decision } from "../views";
import { clock, figure, shortDigests } from "../words";

export function Grounds({ decision: d }: { decision: Decision }) {
  const { hueOf } = usePage();
  const most = Math.max(1, ...(d.before ?? []).map((share) => share.shards));
  return (
    <dl class="facts">
      <dt>Decided by</dt>
      <dd>
        {d.digest ? (
          <>
            <b>{shortDigests(d.strategy ?? "")}</b> <code class="dim">{shortDigests(d.digest)}</code>
          </>
        ) : d.cause === "operator" ? (
          "an operator"
        ) : (
          "Drover's built-in rules"
        )}
      </dd>
      {d.reason && (
        <>
          <dt>Reason</dt>
          <dd>
            <q>{d.reason}</q>
          </dd>
        </>
      )}
      {d.verdict && d.verdict !== "ok" && (
        <>
          <dt>Verdict</dt>
          <dd>{d.verdict}</dd>
        </>
      )}
      {d.before && (
        <>
          <dt>Shards before</dt>
          <dd class="shares">
            {d.before.map(({ node, shards }) => (
              <div key={node} data-hue={hueOf(node)}>
                <NodeName name={node} />
                <Bar share={shards / most} />
                <span>{figure(shards)}</span>
              </div>
            ))}
          </dd>
        </>
      )}
      {d.record && (
        <>
          <dt>Input</dt>
          <dd>
            <details>
              <summary>
                <code>{shortDigests(d.record)}</code>
              </summary>
              {d.leader ? `Node ${d.leader}` : "The leader at the time"} recorded this call. To replay it, run this on
              that node:
              <pre>drover strategy replay DATA_DIR --record {d.record}</pre>
            </details>
          </dd>
        </>
      )}
    </dl>
  );
}

function AboutEvent({ event: e }: { event: ClusterEvent }) {
  return (
    <>
      <p>
        <b>
          <Prose text={e.text} />
        </b>{" "}
        {e.why}
      </p>
      {e.observed && <Flows flows={e.flows ?? []} most={100} />}
      {e.decision && (
        <>
          <Flows flows={e.flows ?? []} most={100} />
          <Grounds decision={e.decision} />
        </>
      )}
      {e.flows && e.type && (
        <Steps label="Affected shards" type={e.type} steps={e.shards ?? []} total={e.count ?? 0} />
      )}
    </>
  );
}

/** DecisionPanel shows the event that the URL names, beside the map that highlights its shards. */
export function DecisionPanel() {
  const { route, event, history } = usePage();
  const box = useRef<HTMLDialogElement>(null);
  const id = route.query.get("event");
  useLayoutEffect(() => {
    if (!id) return;
    const opener = document.activeElement?.closest("main a") ?? document.querySelector("h1");
    box.current?.focus();
    return () => {
      const focusIsLost = !document.activeElement?.closest("a, button");
      if (focusIsLost && opener instanceof HTMLElement) opener.focus({ preventScroll: true });
    };
  }, [id]);
  if (!id) return null;
  const close = () => go(withQuery(route, "event"));
  const tools = (
    <button type="button" onClick={close}>
      Close
    </button>
  );
  return (
    <dialog
      open
      ref={box}
      class="inspector"
      aria-label="Details"
      tabIndex={-1}
      onKeyDown={(e) => e.key === "Escape" && close()}
    >
      <Panel
        title={event ? `${event.decision ? "Decision" : "Event"} at ${clock(event.time)}` : "Event"}
        tools={tools}
      >
        {event && <AboutEvent event={event} />}
        {!event && (
          <p class="dim">{history.data ? "The timeline does not have this event." : "Waiting for events…"}</p>
        )}
      </Panel>
    </dialog>
  );
}
