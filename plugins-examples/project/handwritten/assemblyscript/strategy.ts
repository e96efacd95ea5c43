// my-strategy is a placement strategy for Drover. Each node has a pseudo-random score for each shard, and the highest
// one wins (rendezvous hashing). See docs/strategies/assemblyscript.md in Drover's manual.
import {
  Config, ConfigKey, Description, FREE, Goal, NONE, Placement, Plan, Snapshot, Strategy, UNKNOWN, register,
} from "./drover";
export {
  drover_abi_v1, drover_allocate, drover_buffer, drover_configure, drover_describe, drover_goal, drover_rebalance,
} from "./drover";

const MAX_SCORES: u32 = 200_000; // bounds the fuel of a rebalance

// hashNames returns the FNV-1a hash of each candidate's name.
function hashNames(s: Snapshot): StaticArray<u64> {
  const hashes = new StaticArray<u64>(s.candidates.length).fill(0xcbf29ce484222325);
  for (let i = 0; i < hashes.length; i++) {
    const name = s.nodes[s.candidates[i]].name;
    for (let k: u32 = 0; k < name.len; k++) hashes[i] = (hashes[i] ^ load<u8>(name.at + k)) * 0x100000001b3;
  }
  return hashes;
}

// owner is the rule, and what to edit. It returns the node for a shard.
function owner(s: Snapshot, hashes: StaticArray<u64>, shard: u32): u32 {
  let best = NONE, highest: u64 = 0;
  for (let i = 0; i < hashes.length; i++) {
    let score = (hashes[i] ^ <u64>shard * 0x9e3779b97f4a7c15) * 0xff51afd7ed558ccd;
    score = (score ^ score >> 32) * 0xc4ceb9fe1a85ec53;
    if (score < highest) continue;
    best = s.candidates[i];
    highest = score;
  }
  return best;
}

class MyStrategy extends Strategy {
  describe(): Description {
    const keys = [new ConfigKey("max_moves", "uint", "most moves of one rebalance", UNKNOWN)];
    return new Description("my-strategy", "1", "", keys, true); // it ignores capacity
  }

  // configure refuses a bad configuration when the strategy is loaded.
  configure(config: Config): string | null {
    config.moveLimit(0, UNKNOWN);
    return config.error;
  }

  // stateGoal tells the tests what to expect: a hash, in which a join or a departure moves only that node's shards.
  stateGoal(s: Snapshot, goal: Goal): string | null {
    goal.measure = "shards";
    goal.hashed = true;
    goal.movesPercent = 100;
    return null;
  }

  // allocate finds an owner for each of some shards.
  allocate(s: Snapshot, homes: StaticArray<u32>): string | null {
    const p = new Placement(s), hashes = hashNames(s);
    for (let i = 0; i < homes.length; i++) {
      const kept = p.keptAt(s.shards.at(i)); // pinned, or waiting for its node
      homes[i] = kept == FREE ? owner(s, hashes, s.shards.at(i)) : kept;
    }
    return null;
  }

  // rebalance moves the shards that are elsewhere. In a large cluster, the seed says which ones a call examines.
  rebalance(s: Snapshot, plan: Plan): string | null {
    const p = new Placement(s), hashes = hashNames(s), count = s.owners.count;
    const most = s.config.moveLimit(p.homed, UNKNOWN);
    if (!hashes.length || s.mixedVersions()) return s.config.error;
    for (let i: u32 = 0; i < min(count, MAX_SCORES / <u32>hashes.length) && <u64>plan.moves.length < most; i++) {
      const shard = (<u32>(s.seed % count) + i) % count, from = s.owners.at(shard), to = owner(s, hashes, shard);
      if (from != NONE && from != to && p.movable(shard)) plan.move(shard, to);
    }
    return s.config.error;
  }
}

register(new MyStrategy());
