import { useMemo } from "preact/hooks";
import { isUnhealthy, usePage } from "../cluster";
import { matches, TextInput, useQuery } from "../input";
import { EACH_RESOURCE, isHot } from "../load";
import { Flows, Health, NodeName, Panel, Rest, Trouble } from "../parts";
import { go, to } from "../route";
import { heirs } from "../story";
import type { ShardMap } from "../views";
import { byName, count, figure, sentence } from "../words";
import { NameList } from "../workers/names";
import { WorkerHealth } from "../workers/state";
import { Field, PenCanvas } from "./field";
import { Colouring, FairShare, MetricBars, type Metrics, metricsOf, Scale } from "./load";
import { Resharding } from "./reshard";
import { penKey, type Scene, sceneOf } from "./scene";

const MOST_NODES = 48;

/** NodeCard shows a node or a worker. */
function NodeCard({ name, scene, metrics }: { name: string; scene: Scene; metrics: Metrics }) {
  const { nodes, workers, events, type, overview } = usePage();
  const node = nodes.find((node) => !type?.workers && node.name === name);
  const worker = workers.find((worker) => worker.name === name);
  const kind = type?.workers ? "worker" : "node";
  const pen = scene.pens.get(penKey(name));
  const standbys = scene.pens.get(penKey(name, true));
  const own = pen?.own ?? 0;
  const coming = (pen?.shards.length ?? 0) - own;
  const waiting = useMemo(
    () => pen?.shards.slice(0, pen.own).filter((shard) => scene.waiting.has(shard)).length ?? 0,
    [pen, scene],
  );
  const pinned = useMemo(() => [...scene.pinned].filter((shard) => scene.homes[shard] === name).length, [name, scene]);
  const flows = node ? heirs(events, node, type?.name).flows : [];
  const load = node?.load;
  const troubled = node ? isUnhealthy(node) : worker?.unhealthy || worker?.overdue;
  const state = troubled ? "unhealthy" : ((node ?? worker)?.state ?? (type?.workers ? "up" : "left"));
  return (
    <article
      class={`node ${state} ${isHot(load) ? "hot" : ""}`}
      aria-label={`${type?.workers ? "Worker" : "Node"} ${name}`}
    >
      <header class="row">
        <h4>
          <NodeName name={name} />
        </h4>
        <span class="tools">
          {isHot(load) && <span class="tag warn">hot</span>}
          {worker && <WorkerHealth worker={worker} />}
          {node ? <Health node={node} /> : !type?.workers && <span class="tag">offline</span>}
        </span>
      </header>
      {node?.conditions?.map(({ cause, type, message }) => (
        <p key={`${cause} ${type}`} class="remark warn">
          {sentence(message)}
        </p>
      ))}
      <p class="dim">
        <b class="large">{figure(own)}</b> {own === 1 ? "shard" : "shards"}
        {waiting > 0 && `, ${waiting === own ? "all" : figure(waiting)} ${type?.workers ? "starting" : "waiting"}`}
        {coming > 0 && `, ${figure(coming)} incoming`}
        {pinned > 0 && `, ${figure(pinned)} pinned`}
      </p>
      <MetricBars metrics={metrics} owner={name} />
      {load && overview.types.length > 1 && <p class="caption dim">Load of all types on this node</p>}
      {load && EACH_RESOURCE.map((by) => <FairShare key={by} load={load} by={by} />)}
      {pen && <PenCanvas pen={pen} label={`Shards of ${kind} ${name}`} />}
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
  const { type, nodes: allNodes, workers, standbys, migrations, pins } = usePage();
  const metrics = useMemo(() => metricsOf({ type, nodes: allNodes, workers }), [type, allNodes, workers]);
  const nodes = type?.workers ? [] : allNodes;
  const [filter, setFilter] = useQuery("owners");
  const scene = useMemo(() => sceneOf(map, standbys, migrations, pins?.shards), [map, standbys, migrations, pins]);

  const zoneOf = new Map([...nodes, ...workers].map((node) => [node.name, node.zone]));
  const troubled = nodes
    .filter((node) => node.state === "failed" || node.state === "joining" || isUnhealthy(node))
    .map((node) => node.name);
  const hot = nodes.filter((node) => isHot(node.load) && map.nodes.includes(node.name)).map((node) => node.name);
  const all = [...new Set([...troubled, ...hot, ...workers.map((worker) => worker.name), ...map.nodes])];
  const found = all.filter((name) => matches(filter, [name, zoneOf.get(name) ?? ""]));
  const zones = new Map<string, string[]>();
  for (const name of found.slice(0, MOST_NODES).sort(byName)) {
    const zone = zoneOf.get(name) ?? "";
    zones.set(zone, [...(zones.get(zone) ?? []), name]);
  }
  const homeless = scene.pens.get(penKey(""));
  const unused = type?.onDemand && map.nodes.length > 0;
  const kind = type?.workers ? "Worker" : "Node";

  return (
    <>
      {(all.length > 12 || filter) && <TextInput label={`${kind} or zone`} value={filter} change={setFilter} />}
      <Rest shown={MOST_NODES} total={found.length}>
        Filter by {kind.toLowerCase()} or zone to see the others.
      </Rest>
      <Field scene={scene} layout={JSON.stringify([...zones])}>
        {[...zones]
          .sort(([a], [b]) => byName(a, b))
          .map(([zone, names]) => (
            <div key={zone} class="zone" style={{ "--nodes": names.length }}>
              <h3>{zone ? `Zone ${zone}` : "No zone"}</h3>
              <div>
                {names.map((name) => (
                  <NodeCard key={name} name={name} scene={scene} metrics={metrics} />
                ))}
              </div>
            </div>
          ))}
        {!!homeless?.own && (
          <div class="homeless">
            <h3>
              {unused ? count(homeless.own, "unused shard") : `${count(homeless.own, "shard")} without an owner`}
            </h3>
            {unused && <p class="dim">Each gets an owner with its first {type.proxy ? "request" : "message"}.</p>}
            <PenCanvas pen={homeless} label="Shards without an owner" />
          </div>
        )}
      </Field>
    </>
  );
}

const LEGEND = {
  served: "served",
  came: "moved from another owner",
  moving: "moving",
  waiting: "waiting",
  standby: "standby",
};

export function MapPanel() {
  const { overview, type, map, mapProblem, pins, levels, led } = usePage();
  if (!type) return null;
  const types = overview.types.length > 1 && (
    <select aria-label="Type" value={type.name} onChange={(e) => go(to.placement(e.currentTarget.value))}>
      {overview.types.map(({ name }) => (
        <option key={name} value={name}>
          {name}
        </option>
      ))}
    </select>
  );
  if (type.named) return <NameList key={type.name} type={type.name} tools={types} />;
  const tools = (
    <form
      class="tools"
      onSubmit={(e) => {
        e.preventDefault();
        go(to.shard(type.name, Number(new FormData(e.currentTarget).get("shard"))));
      }}
    >
      <Colouring />
      {types}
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
      <Trouble problem={mapProblem} />
      {map && !mapProblem && <Zones key={map.type} map={map} />}
      {pins && (
        <p class="dim">
          {count(pins.count, "shard is", "shards are")} pinned. A dot marks{" "}
          {pins.count > pins.shards.length ? `the first ${figure(pins.shards.length)}` : "each"}.
        </p>
      )}
      <Scale />
      <p class="legend dim">
        {Object.entries(type.workers ? { ...LEGEND, waiting: "starting" } : LEGEND)
          .filter(([look]) => !(type.workers ? ["standby", "came"] : levels ? ["served", "came"] : []).includes(look))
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
