// What the SDK says of a snapshot, as moves: see sdk_probe_test.go.
import { Config, ConfigKey, Description, FREE, Placement, Plan, Snapshot, Strategy, UNKNOWN, register } from "./drover";
export { drover_abi_v1, drover_allocate, drover_buffer, drover_configure, drover_describe, drover_rebalance } from "./drover";
export { drover_goal } from "./drover";

class Probe extends Strategy {
  describe(): Description {
    return new Description("probe", "1", "", [new ConfigKey("u", "uint", "", 0), new ConfigKey("b", "bool", "", 0), new ConfigKey("größe", "string", "", 0)], true);
  }

  configure(config: Config): string | null { return "é".repeat(120) + "😀".charAt(0); } // half a character

  allocate(s: Snapshot, homes: StaticArray<u32>): string | null {
    for (let i = 0; i < homes.length; i++) homes[i] = s.shards.at(i);
    return null;
  }

  placeStandbys(
    s: Snapshot, homes: StaticArray<u32>, first: StaticArray<u32>, second: StaticArray<u32>,
  ): string | null {
    for (let i = 0; i < homes.length; i++) {
      first[i] = s.standby.at(i);
      second[i] = s.standby2.at(i);
    }
    return null;
  }

  rebalance(s: Snapshot, plan: Plan): string | null {
    plan.memo = s.stoppable ? new ArrayBuffer(8) : s.memo;
    if (s.stoppable) store<u64>(changetype<usize>(plan.memo), s.maxShards);
    const u = s.config.uint("u", 7), b = s.config.bool("b", true), reason = s.config.text("größe", "default").toString();
    if (s.config.error !== null) return s.config.error;
    plan.reason = reason;
    plan.move(<u32>(u >> 32), <u32>u >> 1, reason);
    plan.move(<u32>u & 1, b ? 1 : 0);
    const p = new Placement(s);
    plan.move(0, p.homed);
    for (let i = 0; i < p.counts.length; i++) plan.move(i, p.counts[i]);
    for (let i = 0; i < s.nodes.length; i++) {
      const all = s.nodes[i].figure("shards");
      plan.move(all == UNKNOWN ? 5 : <u32>all, all == UNKNOWN ? 0 : 1);
      plan.move(<u32>s.nodes[i].figure("bytes"), 0);
    }
    for (let i: u32 = 0; i < s.loadRead.count; i++) plan.move(s.loadRead.at(i), s.loadWrite.at(i));
    for (let i: u32 = 0; i < s.owners.count; i++) {
      const kept = p.keptAt(i);
      plan.move(p.movable(i) ? 1 : 0, kept == FREE ? 99999 : kept);
    }
    if (s.standby.count) plan.keepStandbys();
    if (!s.standby2.count) return null;
    for (let i = 0; i < s.joining.length; i++) plan.moveStandby(s.joining[i].shard, s.joining[i].node, 0);
    for (let i = 0; i < s.nodes.length; i++) {
      const n = s.nodes[i];
      plan.moveStandby(<u32>n.figure("rate_fast"), <u32>n.figure("rate_slow") >> 1, <u32>n.figure("work") >> 1);
      plan.moveStandby(<u32>n.figure("other_rate"), <u32>n.figure("other_bytes") >> 1,
        <u32>n.figure("other_work") >> 1);
      plan.moveStandby(<u32>n.figure("busy"), <u32>n.figure("handled") >> 1, <u32>n.figure("service_time") >> 1);
      plan.moveStandby(<u32>n.figure("delay"), <u32>n.figure("failures") >> 1, 0);
    }
    for (let i: u32 = 0; i < s.owners.count; i++) {
      plan.moveStandby(s.standby2.at(i), s.loadAge.at(i), s.loadWork.at(i));
      plan.moveStandby(i, s.loadRateFast.at(i), s.loadRateSlow.at(i));
    }
    return null;
  }
}

register(new Probe());
