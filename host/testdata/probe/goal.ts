// What the SDK reads and derives, as a goal: see sdk_goal_test.go.
import { Config, ConfigKey, Description, Goal, Node, Placement, Plan, Snapshot, Strategy, register } from "./drover";
export { drover_buffer, drover_describe, drover_goal } from "./drover";

function load(node: Node, shards: u32, cap: u64): u64 {
  return <u64>shards * 1000 / (node.weight + 1) + (u64(<u64>shards > cap) << 60);
}

class Probe extends Strategy {
  describe(): Description {
    return new Description("probe", "1", "", [
      new ConfigKey("i", "int", "", <u64>-3), new ConfigKey("f", "float", "", 0, "-1.1"),
      new ConfigKey("l", "list", "", 0, "a,b"), new ConfigKey("t", "table", "", 0),
    ]);
  }

  configure(config: Config): string | null { return "unused"; }
  allocate(s: Snapshot, homes: StaticArray<u32>): string | null { return "unused"; }
  rebalance(s: Snapshot, plan: Plan): string | null { return "unused"; }

  stateGoal(s: Snapshot, goal: Goal): string | null {
    const p = new Placement(s), c = s.config, others = s.otherShards(p);
    const list = c.texts("l", ["a", "b"]), table = c.table("t"), keys = table.keys();
    const cost = c.share("s", 7) + c.moveLimit(p.homed, 3);
    goal.measure = ["", "shards", "traffic", "bytes", "none"][<i32>(s.seed % 5)];
    const metric = s.metric("größe");
    if (metric.there) goal.metric = "größe";
    goal.shares = s.shares<u64>(load, s.seed % 50);
    goal.above = c.int("i", -3);
    goal.below = reinterpret<u64>(c.float("f", -1.1));
    goal.hashed = (s.seed & 1) != 0;
    goal.ownStandbys = (s.seed & 2) != 0;
    for (let i = 0; i < list.length; i++) goal.violations.push(list[i].toString());
    for (let i = 0; i < keys.length; i++) goal.violations.push(table.text(keys[i], "").toString());
    for (let shard: u32 = 0; shard < s.owners.count; shard++) {
      const ofNode = s.nodes[shard % others.length].metric("größe"), ofShard = metric.there ? metric.at(shard) : 0;
      goal.costs.push(cost + others[shard % others.length] + ofNode + <u64>ofShard);
      if (shard % 2) goal.fixed.push(shard);
      else goal.misplaced(p, shard, "é");
    }
    return c.error;
  }
}

register(new Probe());
