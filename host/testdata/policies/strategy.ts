// The policies of internal/testkit/policies, in AssemblyScript.
import { Node, Snapshot, Text, UNKNOWN } from "./drover";
import { BYTES, Policy, SHARDS, Settings, TRAFFIC, registerPolicy } from "./policy";
export {
  drover_abi_v1, drover_allocate, drover_buffer, drover_configure, drover_describe, drover_goal, drover_rebalance,
} from "./drover";

function one(n: Node): u64 { return 1; }
function heap(n: Node): u64 { return n.hasRoleNamed("himem") ? 2 * n.weight : n.weight; }
function slots(n: Node): u64 { return n.hasRoleNamed("spot") ? 1 << 20 : n.weight / 5; }
function onDemand(n: Node): bool { return !n.hasRoleNamed("spot"); }
function hasGpu(n: Node): bool { return !n.hasRoleNamed("no-gpu"); }
function inZ1(n: Node): bool { return n.zone.is("z1"); }
function toStandby(s: Snapshot, shard: u32, to: u32): u64 { return s.standby.at(shard) == to ? 1 : 10; }
function across(s: Snapshot, shard: u32, to: u32): u64 { return 1 + (s.owners.at(shard) + to) % 2 * 3; }

function inEU(node: Node): bool {
  const tag = node.tag("region");
  return tag !== null && tag.is("eu");
}

function gpus(node: Node): u64 {
  const tag = node.tag("gpus");
  return tag ? U64.parseInt(tag.toString()) : 0;
}

function size(s: Snapshot, shard: u32, to: u32): u64 {
  const bytes = s.loadBytes.wide(shard);
  return (bytes == UNKNOWN ? <u64>0 : bytes) + (1 << 20);
}

function named(name: string, percent: u64): Policy {
  if (name == "even") return { balance: [{ load: SHARDS, capacity: one }], budget: 10 };
  if (name == "rooms") {
    return {
      balance: [{ load: "tick_us" }],
      limit: [{ load: "players", most: (n: Node): u64 => 120 * n.weight, name: "seats" }],
    };
  }
  if (name == "two") return { balance: [{ load: "cpu_us" }, { load: "heap_kb", capacity: heap }] };
  if (name == "lease") return { balance: [{ load: TRAFFIC }], price: toStandby };
  if (name == "slicer") return { balance: [{ load: "tick_us" }], price: size, budget: 1 << 30 };
  if (name == "spot") return { prefer: [{ nodes: onDemand }], limit: [{ load: SHARDS, most: slots }] };
  if (name == "canary") return { share: [{ percent, nodes: (n: Node): bool => n.hasRoleNamed("canary") }] };
  if (name == "apart") {
    return {
      balance: [{ load: TRAFFIC }],
      limit: [{ load: SHARDS, shards: (s: u32): bool => s < 3, most: one }],
      prefer: [{ shards: (s: u32): bool => s % 8 == 7, nodes: inZ1, name: "near" }],
    };
  }
  if (name == "gpu") return { require: [{ shards: (s: u32): bool => s % 4 == 0, nodes: hasGpu, name: "gpu" }] };
  if (name == "both") return { balance: [{ load: TRAFFIC }, { load: BYTES }] };
  if (name == "four") {
    return {
      balance: [{ load: TRAFFIC }, { load: BYTES }, { load: "cpu_us" }, { load: "heap_kb" }],
      limit: [{ load: SHARDS, most: (n: Node): u64 => 400 * n.weight }],
    };
  }
  if (name == "metric") return { balance: [{ load: "tick_us" }] };
  if (name == "mixed") {
    return {
      balance: [{ load: TRAFFIC }, { load: BYTES }],
      require: [{ nodes: hasGpu }],
      prefer: [{ nodes: inZ1 }],
      share: [{ percent, nodes: onDemand }],
      limit: [
        { load: "players", shards: (s: u32): bool => s % 4 == 0, most: heap },
        { load: SHARDS, most: slots },
        { load: TRAFFIC, most: (n: Node): u64 => 5000 },
      ],
    };
  }
  if (name == "tagged") {
    return { require: [{ shards: (s: u32): bool => s < 3, nodes: inEU }], balance: [{ load: SHARDS, capacity: gpus }] };
  }
  if (name == "video") return { balance: [{ load: "cpu_us", capacity: gpus }, { load: "heap_kb" }] };
  if (name == "retire") return { prefer: [{ nodes: onDemand }], price: across, budget: 10 };
  if (name == "hard") {
    return {
      balance: [{ load: "tick_us" }],
      limit: [{ load: "players", most: (n: Node): u64 => 120 * n.weight, name: "seats", hard: true }],
    };
  }
  if (name == "zones") return { spread: [{ group: (s: u32): u32 => s / 3, by: (n: Node): Text => n.zone }] };
  if (name == "spread") {
    return {
      spread: [
        { group: (s: u32): u32 => s / 3, by: (n: Node): Text => n.zone, name: "zones" },
        { shards: (s: u32): bool => s % 8 == 0 },
      ],
    };
  }
  if (name == "misspelt") return { balance: [{ load: "#requests" }] };
  if (name != "tiers") return new Policy();
  return {
    require: [{ nodes: hasGpu }],
    prefer: [{ nodes: onDemand }, { nodes: inZ1 }],
    limit: [{ load: BYTES, most: (n: Node): u64 => <u64>1 << 38 }, { load: TRAFFIC, most: (n: Node): u64 => 5000 }],
  };
}

registerPolicy((settings: Settings): Policy => {
  const tolerance = settings.uint("tolerance", 0, "in percent");
  const percent = settings.uint("percent", 5, "of the canaries");
  const p = named(settings.text("policy", "", "its name").toString(), percent);
  p.name = "policies";
  p.tolerance = tolerance;
  return p;
});
