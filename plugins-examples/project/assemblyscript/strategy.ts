// my-strategy is a strategy for Drover: shards live on the nodes that are loaded least, in one zone where the configuration names it.
import {
  Config, ConfigKey, Costs, Description, FREE, Goal, NONE, Node, Placement, Plan, Snapshot, Strategy, Text, register,
} from "./drover";
export {
  drover_abi_v1, drover_allocate, drover_buffer, drover_configure, drover_describe, drover_goal, drover_rebalance,
} from "./drover";

// What [type.config] of node.toml may hold.
class Settings {
  zone: Text;
  maxMoves: u64;

  constructor(config: Config) {
    this.zone = config.text("zone", "");
    this.maxMoves = config.uint("max_moves", 3);
  }
}

const ELSEWHERE: u64 = 1 << 60; // more than any load within the zone

// METRIC is what load counts. Name one that your servers report, such as "tick_us", or a proxy's "sent", and each shard
// counts by that figure: an average one as 100 shards. If it is empty, each counts as one.
const METRIC: string = "";

// load is the rule, and what to edit: how loaded a node is with so many shards. A shard goes where that is least, and moves only to less than it leaves: as long as
// more shards are never less load, moves come to an end.
function load(node: Node, shards: u32, set: Settings): u64 {
  const load = <u64>shards * 1_000_000 / max<u64>(node.weight, 1);
  return set.zone.len && !node.zone.same(set.zone) ? load + ELSEWHERE : load;
}

// To bound its fuel, a rebalance compares so many shards for a move, and gives up after so many nodes without one.
const MAX_TRIES = 256, MAX_STUCK = 8;

class MyStrategy extends Strategy {
  describe(): Description {
    return new Description("my-strategy", "1", "Shards live on the nodes that are loaded least, in one zone if need be.", [
      new ConfigKey("zone", "string", "zone to live in as long as it has a node; empty for any", 0, ""),
      new ConfigKey("max_moves", "uint", "most moves of one rebalance; 0 moves nothing", 3),
    ]);
  }

  // configure refuses a bad configuration when the strategy is loaded.
  configure(config: Config): string | null {
    new Settings(config);
    return config.error;
  }

  // stateGoal tells the tests and the cluster which placement load leads to. They cannot see a mistake in load
  // itself: check that with a scenario, or add violations that do not call it.
  stateGoal(s: Snapshot, goal: Goal): string | null {
    goal.measure = "shards";
    goal.metric = METRIC;
    goal.shares = s.shares<Settings>(load, new Settings(s.config), METRIC);
    return s.config.error;
  }

  // allocate finds a home for each of some shards.
  allocate(s: Snapshot, homes: StaticArray<u32>): string | null {
    const set = new Settings(s.config), p = new Placement(s);
    const others = s.otherShards(p); // they break ties, so that small types spread out
    const costs = new Costs(s, p, METRIC), held = costs.held;
    const next = new StaticArray<u64>(s.nodes.length); // how loaded each candidate would be with one shard more
    for (let i = 0; i < s.candidates.length; i++) {
      const c = s.candidates[i];
      next[c] = load(s.nodes[c], held[c] + costs.average, set);
    }
    for (let i = 0; i < homes.length; i++) {
      let node = p.keptAt(s.shards.at(i)); // one that is pinned, or waits for a node that is away, is not ours to place
      if (node == FREE) {
        node = NONE;
        for (let k = 0, least = u64.MAX_VALUE; k < s.candidates.length; k++) {
          const c = unchecked(s.candidates[k]), its = unchecked(next[c]); // a candidate is a node: drover.ts has checked it
          if (its > least) continue;
          if (its == least && (node == NONE || unchecked(others[c] >= others[node]))) continue;
          node = c;
          least = its;
        }
      }
      homes[i] = node;
      if (node == NONE) continue;
      held[node] += costs.of(s.shards.at(i));
      next[node] = load(s.nodes[node], held[node] + costs.average, set);
    }
    return s.config.error;
  }

  // rebalance moves shards from the node that is loaded most to the one that is loaded least.
  // The host balances standbys, unless this calls plan.moveStandby or plan.keepStandbys.
  // To remember something, set plan.memo: the next call finds it in s.memo.
  rebalance(s: Snapshot, plan: Plan): string | null {
    const set = new Settings(s.config), p = new Placement(s);
    const others = s.otherShards(p); // they break ties, so that small types spread out
    const costs = new Costs(s, p, METRIC), held = costs.held;
    if (s.mixedVersions()) {
      plan.reason = "an upgrade is under way";
      return s.config.error;
    }
    // The shards of each node that may move, lowest first: first[node], then next[shard].
    const first = new StaticArray<u32>(s.nodes.length).fill(NONE), next = new StaticArray<u32>(s.owners.count);
    for (let shard = s.owners.count; shard--;) {
      const owner = s.owners.at(shard);
      if (owner == NONE || !p.movable(shard)) continue;
      next[shard] = first[owner];
      first[owner] = shard;
    }
    for (let stuck = 0; stuck < MAX_STUCK && <u64>plan.moves.length < set.maxMoves;) {
      let from: u32 = 0, most: u64 = 0, to: u32 = 0, least = u64.MAX_VALUE;
      for (let i = 0; i < s.candidates.length; i++) {
        const c = s.candidates[i];
        if (costs.unknown[c]) continue;
        const now = load(s.nodes[c], held[c], set), then = load(s.nodes[c], held[c] + costs.average, set);
        if (now > most && first[c] != NONE) {
          from = c;
          most = now;
        }
        if (then < least || (then == least && others[c] < others[to])) {
          to = c;
          least = then;
        }
      }
      if (!most || load(s.nodes[to], held[to] + 1, set) >= most) break; // no shard would be better off
      // Choose the shard that leaves the higher of the two loads lowest, and note the one before it.
      let best = NONE, beforeBest = NONE, lowest = u64.MAX_VALUE, tries = METRIC.length ? MAX_TRIES : 1;
      for (let shard = first[from], before = NONE; shard != NONE && tries--; before = shard, shard = next[shard]) {
        const cost = costs.of(shard), there = load(s.nodes[to], held[to] + cost + costs.margin(from), set);
        const higher = max(there, load(s.nodes[from], held[from] - cost, set));
        // An almost idle shard stays, unless it would be better off even if it were alone here.
        if (cost * 10 < costs.average && there >= load(s.nodes[from], cost, set)) continue;
        if (there >= most || higher >= lowest) continue;
        best = shard;
        beforeBest = before;
        lowest = higher;
      }
      if (best == NONE) { // its shards are too large, so try the next node
        first[from] = NONE;
        stuck++;
        continue;
      }
      if (!plan.move(best, to)) break; // the host takes no more
      if (beforeBest == NONE) first[from] = next[best];
      else next[beforeBest] = next[best];
      held[from] -= costs.of(best);
      held[to] += costs.of(best);
    }
    return s.config.error;
  }
}

register(new MyStrategy());
