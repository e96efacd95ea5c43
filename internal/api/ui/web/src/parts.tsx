// The small parts that several panels use.

import { type ComponentChildren, Fragment } from "preact";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import type { Action } from "./actions";
import type { Problem } from "./api";
import { type ClusterNode, isUnhealthy, usePage } from "./cluster";
import { escapeBidi } from "./entities/verbatim";
import { slugOf, to } from "./route";
import type { Flow, Member, ShardKey, Step } from "./views";
import { figure, sentence } from "./words";

interface Parent {
  children?: ComponentChildren;
}

export function Panel({ title, tools, children }: Parent & { title: string; tools?: ComponentChildren }) {
  const section = useRef<HTMLElement>(null);
  const linked = usePage().route.query.get("show") === slugOf(title);
  useEffect(() => {
    if (!linked) return;
    section.current?.scrollIntoView({ block: "nearest" });
    section.current?.focus({ preventScroll: true });
  }, [linked]);
  return (
    <section ref={section} class={linked ? "panel linked" : "panel"} aria-label={title} tabIndex={-1}>
      <header>
        <h2>{title}</h2>
        {tools}
      </header>
      {children}
    </section>
  );
}

export function Empty({ children }: Parent) {
  return (
    <div class="panel">
      <p class="dim">{children}</p>
    </div>
  );
}

/** Facts lists names with their values, except for those that are absent. */
export function Facts({ of }: { of: Record<string, ComponentChildren> }) {
  const present = Object.entries(of).filter(([, value]) => value || value === 0);
  return (
    <dl class="facts">
      {present.map(([name, value]) => (
        <Fragment key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  );
}

const NAMED = /(\b[Nn]ode [\w.-]*\w|\b[Ss]hard \d+ of [\w.-]*\w)/;

/** Prose links each "node NAME" and "shard N of TYPE" in a text, if the cluster has that node or type. */
export function Prose({ text }: { text: string }) {
  const { nodes, overview } = usePage();
  const pieces = text.split(NAMED).map((piece, i) => {
    const [, name = "", , type] = i % 2 ? piece.split(" ") : [];
    const href = type
      ? overview.types.some((t) => t.name === type) && to.shard(type, Number(name))
      : nodes.some((node) => node.name === name) && to.node(name);
    return href ? (
      <a key={i} class="quiet" href={href}>
        {piece}
      </a>
    ) : (
      piece
    );
  });
  return <>{pieces}</>;
}

export function Trouble({ problem }: { problem?: Problem }) {
  return problem ? (
    <p class="remark warn">
      {sentence(problem.message)} {sentence(problem.hint)}
    </p>
  ) : null;
}

/** Unavailable stands in for a panel whose request has failed. Its absence would say that there is nothing to show. */
export function Unavailable({ title, problem }: { title: string; problem: Problem }) {
  return (
    <Panel title={title}>
      <Trouble problem={problem} />
    </Panel>
  );
}

const HOST_AND_PORT = /^([\w.-]+|\[[0-9a-f:.]+\]):\d+$/i; // a node may say anything of itself

export function dashboardOf({ http }: Member): string | undefined {
  return HOST_AND_PORT.test(http) ? `${location.protocol}//${http}/ui` : undefined;
}

const LONG_NAME = 16; // a longer one may wrap, even in a table

export function NodeName({ name, none = "no owner" }: { name: string; none?: string }) {
  const hue = usePage().hueOf(name);
  return name ? (
    <a class={name.length > LONG_NAME ? "name quiet long" : "name quiet"} data-hue={hue} href={to.node(name)}>
      <bdi>{name}</bdi>
    </a>
  ) : (
    <span class="dim">{none}</span>
  );
}

export function NodeNames({ names, most = 20 }: { names: string[]; most?: number }) {
  return (
    <span class="names">
      {names.slice(0, most).map((name) => (
        <NodeName key={name} name={name} />
      ))}
      {names.length > most && `and ${names.length - most} more`}
      {!names.length && <span class="dim">none</span>}
    </span>
  );
}

/** Omitted names the nodes that a cluster-wide view lacks. */
export function Omitted({ nodes = [] }: { nodes?: string[] }) {
  return nodes.length ? (
    <p class="remark warn">
      Not included, because they did not reply: <NodeNames names={nodes} />
    </p>
  ) : null;
}

const TONES = { up: "good", joining: "busy", draining: "busy", failed: "bad", left: "" };

export function Health({ node }: { node: ClusterNode }) {
  return (
    <>
      {node.leader && <span class="tag">leader</span>}{" "}
      {(!isUnhealthy(node) || node.state === "draining") && (
        <span class={`tag ${TONES[node.state]}`}>{node.loss ? "lost" : node.state}</span>
      )}
      {isUnhealthy(node) && <span class="tag warn">unhealthy</span>}
    </>
  );
}

export function Way({ from, to }: { from: string; to: string }) {
  return (
    <span class="way">
      {from && <NodeName name={from} />}
      <span class="dim" role="img" aria-label="to">
        →
      </span>
      <NodeName name={to} none="no target" />
    </span>
  );
}

export function Flows({ flows, most = 6 }: { flows: Flow[]; most?: number }) {
  return (
    <span class="flows">
      {flows.slice(0, most).map((flow) => (
        <span class="flow" key={`${flow.from} ${flow.to}`}>
          <Way {...flow} /> <b>{figure(flow.count)}</b>
        </span>
      ))}
      {flows.length > most && <span class="dim">and {flows.length - most} more</span>}
    </span>
  );
}

/** Bar draws a share. A text beside it must say the same. */
export function Bar({ share, alarm }: { share: number; alarm?: boolean }) {
  return (
    <span class={alarm && share >= 0.85 ? "bar bad" : "bar"}>
      {share > 0 && <span style={{ width: `${Math.min(share, 1) * 100}%` }} />}
    </span>
  );
}

/** Table scrolls after a few rows or, if it is long, after most of a screen. */
export function Table({ label, heads, long, children }: Parent & { label: string; heads: string[]; long?: boolean }) {
  // A phone shows each cell with its heading, and no columns.
  const table = useRef<HTMLTableElement>(null);
  useLayoutEffect(() => {
    for (const cell of table.current?.querySelectorAll("td") ?? []) {
      const head = escapeBidi(heads[cell.cellIndex] ?? "");
      if (cell.dataset.head !== head) cell.dataset.head = head;
    }
  });
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it
    <section class={long ? "scroll long-table" : "scroll"} tabIndex={0} aria-label={label}>
      <table ref={table}>
        <thead>
          <tr>
            {heads.map((head) => (
              <th key={head}>{head}</th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </section>
  );
}

export function ShardLink({ type, shard }: { type: string; shard: ShardKey }) {
  return (
    <a class="link" aria-label={`Shard ${shard}`} href={to.shard(type, shard)}>
      <bdi>{shard}</bdi>
    </a>
  );
}

export function Steps({ label, type, steps, total }: { label: string; type: string; steps: Step[]; total: number }) {
  const shown = steps.slice(0, 100);
  const reasons = shown.some((step) => step.reason);
  return (
    <>
      <Table label={label} heads={["Shard", "Nodes", ...(reasons ? ["Reason"] : [])]}>
        {shown.map((step, i) => (
          <tr key={i}>
            <td>
              <ShardLink type={type} shard={step.name ?? step.shard} />
            </td>
            <td>
              {step.to ? (
                <Way {...step} />
              ) : (
                step.from && (
                  <>
                    from <NodeName name={step.from} />
                  </>
                )
              )}
            </td>
            {reasons && <td class="text">{step.reason}</td>}
          </tr>
        ))}
      </Table>
      <Rest shown={shown.length} total={total} />
    </>
  );
}

export function Rest({ shown, total, children }: Parent & { shown: number; total: number }) {
  return total > shown ? (
    <p class="dim">
      Showing {shown} of {figure(total)}. {children}
    </p>
  ) : null;
}

/** Act offers an action to those who may take it. */
export function Act({ action, long, disabled }: { action: Action; long?: boolean; disabled?: boolean }) {
  const { overview, offline, propose } = usePage();
  if (!overview.admin) return null;
  return (
    <button type="button" aria-label={action.title} disabled={disabled || offline} onClick={() => propose(action)}>
      {long ? action.title : action.verb}
    </button>
  );
}
