import { render } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Action } from "./actions";
import { token } from "./api";
import { escapeBidiInAllText } from "./bidi";
import { PageContext, useCluster, usePage } from "./cluster";
import { usePoll } from "./live";
import { EntityPage } from "./pages/entity";
import { Layout, NotFound } from "./pages/layout";
import { NodePage } from "./pages/node";
import { PlanPage } from "./pages/plan";
import { EntitiesPage, OperationsPage, OverviewPage, PlacementPage, ServicesPage } from "./pages/sections";
import { ShardPage } from "./pages/shard";
import { Confirm } from "./panels/confirm";
import { SignIn } from "./panels/signin";
import { NodeName, Trouble } from "./parts";
import { type Route, to, useRoute } from "./route";
import type { Overview } from "./views";

const SECTIONS: { title: string; href: string; pages: Route["page"][] }[] = [
  { title: "Overview", href: to.overview, pages: ["overview"] },
  { title: "Placement", href: to.placement(), pages: ["placement", "shard"] },
  { title: "Services", href: to.services(), pages: ["services"] },
  { title: "Entities", href: to.entities(), pages: ["entities", "entity"] },
  { title: "Operations", href: to.operations, pages: ["operations", "node"] },
  { title: "Plan", href: to.plan, pages: ["plan"] },
];

function Header() {
  const { overview, offline, leaderless, route } = usePage();
  const trouble = offline ? "disconnected" : leaderless ? "no leader" : undefined;
  return (
    <header class="top">
      <span class="brand">Drover</span>
      <nav aria-label="Pages">
        {SECTIONS.map(({ title, href, pages }) => (
          <a key={href} href={href} aria-current={pages.includes(route.page) ? "page" : undefined}>
            {title}
          </a>
        ))}
      </nav>
      <div class="tools">
        <p class="dim">
          Cluster <b>{overview.cluster}</b>, viewed from node <NodeName name={overview.node} />
        </p>
        <span class={trouble ? "tag bad" : "tag good"}>{trouble ?? "live"}</span>
        {!overview.admin && <span class="tag">read-only</span>}
        {token.get() && (
          <button type="button" onClick={token.forget}>
            Sign out
          </button>
        )}
      </div>
    </header>
  );
}

function CurrentPage() {
  const { route, type, members, membersProblem } = usePage();
  if (!members)
    return membersProblem ? (
      <Layout title="Waiting for the node">{<Trouble problem={membersProblem} />}</Layout>
    ) : null;
  if ("type" in route && route.type && !type) return <NotFound>The cluster has no type “{route.type}”.</NotFound>;
  switch (route.page) {
    case "overview":
      return <OverviewPage />;
    case "placement":
      return <PlacementPage />;
    case "services":
      return <ServicesPage only={route.type} />;
    case "entities":
      return <EntitiesPage />;
    case "operations":
      return <OperationsPage />;
    case "plan":
      return <PlanPage />;
    case "node":
      return <NodePage name={route.name} />;
    case "shard":
      return type && <ShardPage type={type} shard={route.shard} />;
    case "entity":
      return type && <EntityPage type={type} name={route.entity} />;
    case "unknown":
      return <NotFound>The dashboard has no page at this URL.</NotFound>;
  }
}

function Dashboard({ overview, offline }: { overview: Overview; offline: boolean }) {
  const route = useRoute();
  const cluster = useCluster(overview, route);
  const [action, propose] = useState<Action | undefined>(undefined);

  // Another page starts at its top, as after a page load, and without the dialog of the one before.
  const shownPath = useRef(route.path);
  useLayoutEffect(() => {
    if (shownPath.current === route.path) return;
    shownPath.current = route.path;
    propose(undefined);
    scrollTo(0, 0);
    if (!document.activeElement?.closest("main")) document.querySelector("h1")?.focus({ preventScroll: true });
  }, [route.path]);

  return (
    <PageContext.Provider value={{ ...cluster, offline, route, propose }}>
      <Header />
      <CurrentPage key={route.path} />
      {action && <Confirm action={action} onClose={() => propose(undefined)} />}
    </PageContext.Provider>
  );
}

function App() {
  const { data, problem } = usePoll<Overview>("cluster", 1000, { patience: 5000 });
  if (problem?.status === 401) return <SignIn refusal="The node rejected this token." />;
  if (problem?.status === 403 && token.get()) return <SignIn refusal="This token does not allow the dashboard." />;
  if (data) return <Dashboard overview={data} offline={!!problem} />;
  return (
    <main class="gate">
      <h1 class="brand">Drover</h1>
      <p role="status">{problem?.message ?? "Connecting to the node…"}</p>
    </main>
  );
}

escapeBidiInAllText();
render(<App />, document.body);
