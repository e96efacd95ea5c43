import { useState } from "preact/hooks";
import { drain, drainsType, drainType } from "../actions";
import { url } from "../api";
import { type ClusterNode, serves, usePage } from "../cluster";
import { withoutRepeats } from "../health";
import { current, usePoll } from "../live";
import { EACH_RESOURCE } from "../load";
import { FairShare } from "../map/load";
import { BacklogsPanel } from "../panels/backlogs";
import { Share } from "../panels/members";
import { Timeline } from "../panels/timeline";
import { Act, dashboardOf, Empty, Facts, Health, Panel, Prose, Rest, ShardLink, Trouble } from "../parts";
import { to } from "../route";
import type { ClusterEvent, ShardedType, ShardMap, Workers } from "../views";
import { count, figure, sentence } from "../words";
import { LostDetails, WorkerDetails } from "../workers/details";
import { tagsOf } from "../workers/list";
import { NameList } from "../workers/names";
import { Layout, NotFound } from "./layout";

const AT_ONCE = 200;

function NodeHealth({ node }: { node: ClusterNode }) {
  const page = usePage();
  const { health } = page;
  const reported = health.data?.nodes.find((row) => row.node === node.name);
  const readiness = reported && withoutRepeats(reported, page);
  const remarks = [
    ...(node.loss?.why ? [node.loss.why] : []),
    ...(node.conditions ?? []).map((condition) => condition.message),
    ...[...(readiness?.waitsFor ?? []), ...(readiness?.warnings ?? [])].filter(
      (text) => !text.startsWith("this node is unhealthy: "),
    ),
  ];
  const { load } = node;
  return (
    <Panel title="Health">
      <Trouble problem={health.problem} />
      {health.data && !readiness && <p class="remark warn">It does not report whether it is ready.</p>}
      {readiness && !remarks.length && <p>It is ready, and has no warnings.</p>}
      {remarks.map((text) => (
        <p key={text} class="remark warn">
          <Prose text={sentence(text)} />
        </p>
      ))}
      {load && (
        <div class="halves">
          <Facts
            of={{
              CPU: <Share of={load.cpu} />,
              Memory: <Share of={load.memory} />,
              Disk: <Share of={load.disk} />,
              "Entities in memory": figure(load.entities),
              "Proxied connections": load.connections && figure(load.connections),
              ...Object.fromEntries(
                (load.metrics ?? []).map((m) => [
                  `${m.type}: ${m.name}`,
                  m.value === null ? "unknown" : figure(m.value),
                ]),
              ),
            }}
          />
          <div class="stack">
            {EACH_RESOURCE.map((by) => (
              <FairShare key={by} load={load} by={by} />
            ))}
          </div>
        </div>
      )}
    </Panel>
  );
}

/** OwnedShards lists those of a node or, without one, of a worker. */
function OwnedShards({ name, node, type }: { name: string; node?: ClusterNode; type: ShardedType }) {
  const { overview } = usePage();
  const { data: map, problem } = usePoll<ShardMap>(url`cluster/map?type=${type.name}`, 3000);
  const [most, setMost] = useState(AT_ONCE);
  const shards = map?.homes.flatMap((home, shard) => (map.nodes[home] === name ? [shard] : [])) ?? [];
  const draining = node && drainsType(node, type);
  return (
    <>
      <header class="row">
        <h3>
          <a href={to.placement(type.name)}>{type.name}</a>{" "}
          {map && <span class="dim">{map.nodes.includes(name) ? count(shards.length, "shard") : "not hosted"}</span>}
        </h3>
        {draining && <span class="tag busy">draining</span>}
        {node && (draining || (overview.types.length > 1 && map?.nodes.includes(name))) && (
          <span class="tools">
            <Act action={drainType(node, type)} disabled={!serves(node)} />
          </span>
        )}
      </header>
      <Trouble problem={problem} />
      {shards.length > 0 && (
        <p class="numbers">
          {shards.slice(0, most).map((shard) => (
            <ShardLink key={shard} type={type.name} shard={shard} />
          ))}
        </p>
      )}
      <Rest shown={most} total={shards.length}>
        <button type="button" onClick={() => setMost(most + AT_ONCE)}>
          Show more
        </button>
      </Rest>
    </>
  );
}

/** NodePage shows all that has a name: a node, and a worker of any type. */
export function NodePage({ name }: { name: string }) {
  const page = usePage();
  const node = page.nodes.find((node) => node.name === name);
  const workerTypes = page.overview.types.filter((type) => type.workers);
  const { data, problem } = current(
    usePoll<Workers>(workerTypes.length ? url`cluster/workers?name=${name}` : undefined, 2000),
  );
  const workers = workerTypes.flatMap((type) => {
    const view = data?.types.find((t) => t.type === type.name);
    const processes = view?.workers ?? [];
    const lost = view?.losses?.latest.find((w) => w.name === name);
    const past = lost ? [<LostDetails key={`${type.name} lost`} type={type.name} lost={lost} />] : [];
    if (!processes.length) return past;
    return [
      ...past,
      ...processes.map((w) => <WorkerDetails key={`${type.name} ${w.incarnation}`} type={type.name} worker={w} />),
      type.named ? (
        <NameList key={type.name} type={type.name} owner={name} />
      ) : (
        <Panel key={type.name} title={`Shards of ${type.name}`}>
          <OwnedShards name={name} type={type} />
        </Panel>
      ),
    ];
  });
  const concerns = (e: ClusterEvent) =>
    e.node === name ||
    !!e.workers?.includes(name) ||
    !!(e.flows ?? e.shards)?.some((way) => way.from === name || way.to === name);
  if (!node && !workerTypes.length) return <NotFound>The cluster has no node “{name}”.</NotFound>;
  if (!node) {
    return (
      <Layout title={`Worker ${name}`} side={<Timeline only={concerns} />}>
        <Trouble problem={problem} />
        {data && !workers.length && <Empty>The cluster has no node or worker “{name}” now.</Empty>}
        {workers}
      </Layout>
    );
  }
  const tags = tagsOf(node);
  const dashboard = serves(node) && name !== page.overview.node && dashboardOf(node);
  const tools = (
    <>
      <Health node={node} />
      <span class="tools">
        <Act action={drain(page, node)} disabled={!serves(node)} long />
      </span>
    </>
  );
  return (
    <Layout title={`Node ${name}`} tools={tools} side={<Timeline only={concerns} />}>
      <NodeHealth node={node} />
      <Panel title="Details">
        <div class="halves">
          <Facts
            of={{
              Zone: node.zone || "none",
              Tags: tags.join(", ") || "none",
              Roles: node.roles.join(", "),
              Voter: node.voter ? "yes" : "no",
            }}
          />
          <Facts
            of={{
              Release: node.version,
              Transport: node.address,
              HTTP: dashboard ? <a href={dashboard}>{node.http}</a> : node.http,
              Standbys: page.replication?.nodes.find((row) => row.node === name)?.standbys,
            }}
          />
        </div>
      </Panel>
      <Panel title="Shards">
        {page.overview.types.map(
          (type) => !type.workers && <OwnedShards key={type.name} name={name} node={node} type={type} />,
        )}
      </Panel>
      <Trouble problem={problem} />
      {workers}
      {serves(node) && <BacklogsPanel node={name} />}
    </Layout>
  );
}
