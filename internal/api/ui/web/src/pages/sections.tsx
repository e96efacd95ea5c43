// The five pages of the navigation bar.

import { pause } from "../actions";
import { usePage } from "../cluster";
import { EntityList } from "../entities/list";
import { isDurable } from "../entities/names";
import { StuckWork } from "../entities/stuck";
import { MapPanel } from "../map/panel";
import { BacklogsPanel } from "../panels/backlogs";
import { BackupsPanel } from "../panels/backups";
import { ColocationPanel } from "../panels/colocation";
import { Copies } from "../panels/copies";
import { DecisionPanel } from "../panels/decision";
import { Hottest } from "../panels/hottest";
import { Letters } from "../panels/letters";
import { MemberList } from "../panels/members";
import { SinglePoints } from "../panels/plan";
import { ReplicationPanel } from "../panels/replication";
import { RulesPanel } from "../panels/rules";
import { SlowEntities } from "../panels/slowest";
import { Strategies } from "../panels/strategies";
import { Summary } from "../panels/summary";
import { Timeline } from "../panels/timeline";
import { Act, Empty, Trouble } from "../parts";
import { to } from "../route";
import { troubledFirst } from "../services/code";
import { ServiceCard } from "../services/panel";
import { ServiceTable, SlowestServices } from "../services/table";
import { WorkerList } from "../workers/list";
import { HottestOfWorkers } from "../workers/load";
import { Layout, NotFound } from "./layout";

export function OverviewPage() {
  return (
    <Layout title="Overview" side={<Timeline atOnce={6} />}>
      <Summary />
      <SinglePoints />
      <SlowEntities />
      <MemberList brief />
      <SlowestServices />
    </Layout>
  );
}

export function PlacementPage() {
  const { type, members } = usePage();
  const tools = (
    <span class="tools">
      {members?.paused && <span class="tag busy">rebalancing is paused</span>}
      <Act action={pause(!!members?.paused)} long />
    </span>
  );
  const side = (
    <>
      <DecisionPanel />
      <Timeline />
    </>
  );
  return (
    <Layout title="Placement" tools={tools} side={side}>
      {!type && <Empty>The cluster has no sharded types. Add a [[type]] to node.toml.</Empty>}
      <WorkerList />
      {type?.workers && <HottestOfWorkers />}
      <MapPanel />
      <Copies />
      {!type?.workers && <Hottest />}
      <Strategies />
      <RulesPanel />
      <ColocationPanel />
    </Layout>
  );
}

export function ServicesPage({ only }: { only?: string }) {
  const { services, led } = usePage();
  const { data, problem } = services;
  const shown = data?.services.filter((service) => !only || service.type === only);
  if (only && shown?.length === 0) return <NotFound>The type “{only}” is not a service.</NotFound>;
  const all = only && (
    <a class="tools" href={to.services()}>
      All services
    </a>
  );
  return (
    <Layout title={only ? `Service ${only}` : "Services"} tools={all}>
      <Trouble problem={problem} />
      {led && !data && !problem && <Empty>Waiting for the hosts…</Empty>}
      {shown?.length === 0 && (
        <Empty>
          No type is a service. To write one, run <code>drover service new</code>.
        </Empty>
      )}
      {shown && shown.length > 1 ? (
        <ServiceTable title="Last minute" services={troubledFirst(shown)} />
      ) : (
        shown?.map((service) => <ServiceCard key={service.type} service={service} />)
      )}
    </Layout>
  );
}

export function EntitiesPage() {
  const { overview } = usePage();
  return (
    <Layout title="Entities">
      {!overview.types.some(isDurable) && <Empty>No type stores the state of its entities.</Empty>}
      <EntityList />
      <StuckWork />
    </Layout>
  );
}

export function OperationsPage() {
  return (
    <Layout title="Operations" side={<Timeline />}>
      <MemberList />
      <Copies />
      <ReplicationPanel />
      <BacklogsPanel />
      <BackupsPanel />
      <Letters />
    </Layout>
  );
}
