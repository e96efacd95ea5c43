// my-strategy is a placement strategy for Drover. See docs/strategies/policies.md in its manual.
import { Node, Text } from "./drover";
import { BYTES, Policy, SHARDS, Settings, TRAFFIC, registerPolicy } from "./policy";
export {
  drover_abi_v1, drover_allocate, drover_buffer, drover_configure, drover_describe, drover_goal, drover_rebalance,
} from "./drover";

let zone = new Text(); // a function cannot capture local variables

// States where shards belong. A policy can also have require, limit, share, price, budget and tolerance.
function policy(settings: Settings): Policy {
  zone = settings.text("zone", "", "zone to use as long as it has a node; empty for any");
  return {
    name: "my-strategy",
    // Balance up to four loads: SHARDS, TRAFFIC, BYTES, or a metric of your servers such as "tick_us".
    balance: [{ load: SHARDS }],
    prefer: [{ nodes: (node: Node): bool => !zone.len || node.zone.same(zone) }],
  };
}

registerPolicy(policy);
