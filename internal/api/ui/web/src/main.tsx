import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Action, pause } from "./actions";
import { token } from "./api";
import { type Choice, PageContext, useCluster } from "./cluster";
import { EntityList } from "./entities/list";
import { StuckWork } from "./entities/stuck";
import { usePoll } from "./live";
import { MapPanel } from "./map/panel";
import { BackupsPanel } from "./panels/backups";
import { ColocationPanel } from "./panels/colocation";
import { Confirm } from "./panels/confirm";
import { Copies } from "./panels/copies";
import { Hottest } from "./panels/hottest";
import { Inspector } from "./panels/inspector";
import { Letters } from "./panels/letters";
import { MemberList } from "./panels/members";
import { ReplicationPanel } from "./panels/replication";
import { RulesPanel } from "./panels/rules";
import { SignIn } from "./panels/signin";
import { Strategies } from "./panels/strategies";
import { Summary } from "./panels/summary";
import { Timeline } from "./panels/timeline";
import { Act } from "./parts";
import { Services } from "./services/panel";
import type { Overview } from "./views";

function Dashboard({ overview, offline }: { overview: Overview; offline: boolean }) {
  const [choice, setChoice] = useState<Choice>({});
  const [action, propose] = useState<Action | undefined>(undefined);
  const cluster = useCluster(overview, choice.type ?? "");
  const choose = (next: Choice) => setChoice((old) => ({ ...next, type: next.type ?? old.type }));
  useEffect(() => {
    document.title = `${overview.cluster} · ${overview.node} · Drover`;
  }, [overview]);

  return (
    <PageContext.Provider value={{ ...cluster, offline, choice, choose, propose }}>
      <header class="top">
        <h1>Drover</h1>
        <p class="dim">
          Cluster <b>{overview.cluster}</b>, viewed from node <b>{overview.node}</b>
        </p>
        <span class={offline ? "tag bad" : "tag good"}>{offline ? "disconnected" : "live"}</span>
        <span class="tools">
          {!overview.admin && <span class="tag">read-only</span>}
          {cluster.members && <Act action={pause(cluster.members.paused)} long />}
          {token.get() && (
            <button type="button" onClick={() => token.set("")}>
              Sign out
            </button>
          )}
        </span>
      </header>
      {cluster.members && (
        <main class={offline ? "board old" : "board"}>
          <div class="first">
            <Summary />
            <MapPanel />
            <Copies />
            <Services />
            <StuckWork />
            <Hottest />
          </div>
          <div class="side">
            <Inspector />
            <Timeline />
          </div>
          <div class="rest">
            <EntityList />
            <Strategies />
            <ReplicationPanel />
            <RulesPanel />
            <ColocationPanel />
            <BackupsPanel />
            <MemberList />
            <Letters />
          </div>
        </main>
      )}
      {action && <Confirm action={action} onClose={() => propose(undefined)} />}
    </PageContext.Provider>
  );
}

function App() {
  const { data, problem } = usePoll<Overview>("cluster", 1000, { patience: 5000 });
  if (problem?.status === 401) return <SignIn />;
  if (data) return <Dashboard overview={data} offline={!!problem} />;
  return (
    <main class="gate">
      <h1>Drover</h1>
      <p role="status">{problem?.message ?? "Connecting to the node…"}</p>
    </main>
  );
}

render(<App />, document.body);
