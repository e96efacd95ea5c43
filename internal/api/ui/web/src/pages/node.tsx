import { useState } from "preact/hooks";
import { drain, drainsType, drainType } from "../actions";
import { url } from "../api";
import { type ClusterNode, serves, usePage } from "../cluster";
import { usePoll } from "../live";
import { EACH_RESOURCE } from "../load";
import { FairShare } from "../map/load";
import { BacklogsPanel } from "../panels/backlogs";
import { Share } from "../panels/members";
import { Timeline } from "../panels/timeline";
import { Act, dashboardOf, Facts, Health, Panel, Prose, Rest, ShardLink, Trouble } from "../parts";
import { to } from "../route";
import type { ClusterEvent, ShardedType, ShardMap } from "../views";
import { count, figure, sentence } from "../words";
import { Layout, NotFound } from "./layout";

const AT_ONCE = 200;

function NodeHealth({ node }: { node: ClusterNode }) {
  const { health } = usePage();
  const readiness = health.data?.nodes.find((row) => row.node === node.name);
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

function OwnedShards({ node, type }: { node: ClusterNode; type: ShardedType }) {
  const { overview } = usePage();
  const { data: map, problem } = usePoll<ShardMap>(url`cluster/map?type=${type.name}`, 3000);
  const [most, setMost] = useState(AT_ONCE);
  const shards = map?.homes.flatMap((home, shard) => (map.nodes[home] === node.name ? [shard] : [])) ?? [];
  const draining = drainsType(node, type);
  return (
    <>
      <header class="row">
        <h3>
          <a href={to.placement(type.name)}>{type.name}</a>{" "}
          {map && (
            <span class="dim">{map.nodes.includes(node.name) ? count(shards.length, "shard") : "not hosted"}</span>
          )}
        </h3>
        {draining && <span class="tag busy">draining</span>}
        {(draining || (overview.types.length > 1 && map?.nodes.includes(node.name))) && (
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

export function NodePage({ name }: { name: string }) {
  const page = usePage();
  const node = page.nodes.find((node) => node.name === name);
  if (!node) return <NotFound>The cluster has no node “{name}”.</NotFound>;
  const tags = Object.entries(node.tags ?? {}).map(([key, value]) => `${key}=${value}`);
  const dashboard = serves(node) && name !== page.overview.node && dashboardOf(node);
  const concerns = (e: ClusterEvent) => e.node === name || !!e.flows?.some((f) => f.from === name || f.to === name);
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
        {page.overview.types.map((type) => (
          <OwnedShards key={type.name} node={node} type={type} />
        ))}
      </Panel>
      {serves(node) && <BacklogsPanel node={name} />}
    </Layout>
  );
}
