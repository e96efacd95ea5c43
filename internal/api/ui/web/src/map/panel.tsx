import { useMemo, useState } from "preact/hooks";
import { isUnhealthy, usePage } from "../cluster";
import { TextInput } from "../input";
import { EACH_RESOURCE, isHot } from "../load";
import { Flows, Health, NodeName, Panel, Rest } from "../parts";
import { go, to } from "../route";
import { heirs } from "../story";
import type { ShardMap } from "../views";
import { byName, count, figure, sentence } from "../words";
import { Field, PenCanvas } from "./field";
import { Colouring, FairShare, Scale } from "./load";
import { Resharding } from "./reshard";
import { penKey, type Scene, sceneOf } from "./scene";

const MOST_NODES = 48;

function NodeCard({ name, scene }: { name: string; scene: Scene }) {
  const { nodes, events, type, overview } = usePage();
  const node = nodes.find((node) => node.name === name);
  const pen = scene.pens.get(penKey(name));
  const standbys = scene.pens.get(penKey(name, true));
  const own = pen?.own ?? 0;
  const coming = (pen?.shards.length ?? 0) - own;
  const waiting = useMemo(() => pen?.shards.filter((shard) => scene.waiting.has(shard)).length ?? 0, [pen, scene]);
  const flows = node ? heirs(events, node, type?.name).flows : [];
  const load = node?.load;
  const state = node && isUnhealthy(node) ? "unhealthy" : (node?.state ?? "left");
  return (
    <article class={`node ${state} ${isHot(load) ? "hot" : ""}`} aria-label={`Node ${name}`}>
      <header class="row">
        <h4>
          <NodeName name={name} />
        </h4>
        <span class="tools">
          {isHot(load) && <span class="tag warn">hot</span>}
          {node ? <Health node={node} /> : <span class="tag">offline</span>}
        </span>
      </header>
      {node?.conditions?.map(({ cause, type, message }) => (
        <p key={`${cause} ${type}`} class="remark warn">
          {sentence(message)}
        </p>
      ))}
      <p class="dim">
        <b class="large">{figure(own)}</b> {own === 1 ? "shard" : "shards"}
        {waiting > 0 && `, ${waiting === own ? "all" : figure(waiting)} waiting`}
        {coming > 0 && `, ${figure(coming)} incoming`}
      </p>
      {load && overview.types.length > 1 && <p class="caption dim">Load of all types on this node</p>}
      {load && EACH_RESOURCE.map((by) => <FairShare key={by} load={load} by={by} />)}
      {pen && <PenCanvas pen={pen} label={`Shards of node ${name}`} />}
      {flows.length > 0 && (
        <>
          <p class="dim">Its shards moved to new owners:</p>
          <Flows flows={flows} />
        </>
      )}
      {standbys && (
        <>
          <p class="dim">{count(standbys.own, "standby")}</p>
          <PenCanvas pen={standbys} label={`Standbys on node ${name}`} />
        </>
      )}
      {load && (
        <footer class="dim">
          {count(load.entities ?? 0, "entity", "entities")}
          {overview.types.length > 1 && " of all types"}
        </footer>
      )}
    </article>
  );
}

function Zones({ map }: { map: ShardMap }) {
  const { nodes, standbys, migrations } = usePage();
  const [filter, setFilter] = useState("");
  const scene = useMemo(() => sceneOf(map, standbys, migrations), [map, standbys, migrations]);

  const zoneOf = new Map(nodes.map((node) => [node.name, node.zone]));
  const troubled = nodes
    .filter((node) => node.state === "failed" || node.state === "joining" || isUnhealthy(node))
    .map((node) => node.name);
  const hot = nodes.filter((node) => isHot(node.load) && map.nodes.includes(node.name)).map((node) => node.name);
  const all = [...new Set([...troubled, ...hot, ...map.nodes])];
  const found = all.filter((name) => name.includes(filter) || zoneOf.get(name)?.includes(filter));
  const zones = new Map<string, string[]>();
  for (const name of found.slice(0, MOST_NODES).sort(byName)) {
    const zone = zoneOf.get(name) ?? "";
    zones.set(zone, [...(zones.get(zone) ?? []), name]);
  }
  const homeless = scene.pens.get(penKey(""));

  return (
    <>
      {(all.length > 12 || filter) && <TextInput label="Node or zone" value={filter} change={setFilter} />}
      <Rest shown={MOST_NODES} total={found.length}>
        Filter by node or zone to see the others.
      </Rest>
      <Field scene={scene} layout={JSON.stringify([...zones])}>
        {[...zones]
          .sort(([a], [b]) => byName(a, b))
          .map(([zone, names]) => (
            <div key={zone} class="zone" style={{ "--nodes": names.length }}>
              <h3>{zone ? `Zone ${zone}` : "No zone"}</h3>
              <div>
                {names.map((name) => (
                  <NodeCard key={name} name={name} scene={scene} />
                ))}
              </div>
            </div>
          ))}
        {!!homeless?.own && (
          <div class="homeless">
            <h3>{count(homeless.own, "shard")} without an owner</h3>
            <PenCanvas pen={homeless} label="Shards without an owner" />
          </div>
        )}
      </Field>
    </>
  );
}

const LEGEND = {
  served: "served",
  came: "moved from another node",
  moving: "moving",
  waiting: "waiting",
  standby: "standby",
};

export function MapPanel() {
  const { overview, type, map, levels, led } = usePage();
  if (!type) return null;
  const tools = (
    <form
      class="tools"
      onSubmit={(e) => {
        e.preventDefault();
        go(to.shard(type.name, Number(new FormData(e.currentTarget).get("shard"))));
      }}
    >
      <Colouring />
      {overview.types.length > 1 && (
        <select aria-label="Type" value={type.name} onChange={(e) => go(to.placement(e.currentTarget.value))}>
          {overview.types.map(({ name }) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
      )}
      <input
        name="shard"
        type="number"
        min={0}
        max={(map?.homes.length || 1) - 1}
        required
        aria-label="Find shard"
        placeholder="Find shard"
      />
    </form>
  );
  return (
    <Panel title={`Shards of ${type.name}`} tools={tools}>
      <Resharding type={type.name} />
      {map && <Zones key={map.type} map={map} />}
      <Scale />
      <p class="legend dim">
        {Object.entries(LEGEND)
          .filter(([look]) => !levels || !["served", "came"].includes(look))
          .map(([look, text]) => (
            <span key={look} data-look={look} aria-hidden="true">
              {look === "served" && !led ? "last known owner" : text}
            </span>
          ))}
        <span id="map-help" class="tools">
          For details, click a shard, or use the arrow keys and Enter.
        </span>
      </p>
    </Panel>
  );
}
