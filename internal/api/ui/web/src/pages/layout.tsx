// The frame of every page.

import type { ComponentChildren } from "preact";
import { useLayoutEffect } from "preact/hooks";
import type { Problem } from "../api";
import { serves, usePage } from "../cluster";
import { escapeBidi } from "../entities/verbatim";
import { dashboardOf } from "../parts";
import { to } from "../route";
import { WITHOUT_LEADER } from "../story";
import { sentence } from "../words";

function Offline() {
  const { overview, nodes } = usePage();
  const others = nodes.filter((node) => node.name !== overview.node && serves(node) && dashboardOf(node));
  return (
    <section class="panel" aria-label="Connection">
      <div class="notice bad" role="alert">
        <h2>Node {overview.node}, which serves this page, is not responding.</h2>
        <p>
          Showing the last known state while reconnecting.{" "}
          {others.length > 0 && "Switch to another node for the current state."}
        </p>
        <p class="flows">
          {others.slice(0, 6).map((node) => (
            <a key={node.name} class="primary" href={dashboardOf(node) + location.hash}>
              Switch to node {node.name}
            </a>
          ))}
        </p>
      </div>
    </section>
  );
}

function Leaderless() {
  return (
    <section class="panel" aria-label="Leader">
      <div class="notice bad" role="alert">
        <h2>Node {usePage().overview.node} cannot find a leader.</h2>
        <p>
          {WITHOUT_LEADER} This page shows the last known state. <a href={to.overview}>Go to the overview</a>.
        </p>
      </div>
    </section>
  );
}

function Stale({ problem }: { problem: Problem }) {
  return (
    <section class="panel" aria-label="Connection">
      <div class="notice bad" role="alert">
        <h2>The list of nodes is out of date.</h2>
        <p>{sentence(problem.message)} This page shows their last known state.</p>
      </div>
    </section>
  );
}

interface LayoutProps {
  title: string;
  /** Follows the heading. */
  tools?: ComponentChildren;
  /** The narrow column. */
  side?: ComponentChildren;
  children?: ComponentChildren;
}

export function Layout({ title, tools, side, children }: LayoutProps) {
  const { overview, offline, leaderless, route, members, membersProblem } = usePage();
  const outdated = offline || (leaderless && route.page !== "overview"); // the overview has its own notice
  useLayoutEffect(() => {
    document.title = escapeBidi(`${title} · ${overview.cluster} · Drover`);
  }, [title, overview.cluster]);
  return (
    <main class="page">
      {outdated && (offline ? <Offline /> : <Leaderless />)}
      {!outdated && members && membersProblem && <Stale problem={membersProblem} />}
      <header class="row">
        <h1 tabIndex={-1}>{title}</h1>
        {tools}
      </header>
      <div class={outdated ? "board old" : "board"}>
        <div>{children}</div>
        {side && <div class="side">{side}</div>}
      </div>
    </main>
  );
}

export function NotFound({ children }: { children: ComponentChildren }) {
  return (
    <Layout title="Page not found">
      <p>
        {children} <a href={to.overview}>Go to the overview</a>.
      </p>
    </Layout>
  );
}
