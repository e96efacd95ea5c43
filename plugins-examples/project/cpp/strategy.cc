// my-strategy is a placement strategy for Drover. See docs/strategies/policies.md in its manual.
#include "policy.h"

// States where shards belong. A policy can also have require, limit, share, price, budget and tolerance.
static void strategy_policy(drover_policy *p) {
	static drover_text zone; // the lambdas are function pointers, so they cannot capture it
	zone = drover_setting_text(p, "zone", "", "zone to use as long as it has a node; empty for any");
	p->name = "my-strategy";
	// Balance up to four loads: DROVER_OF_SHARDS, _TRAFFIC, _BYTES, or a metric of your servers such as "tick_us".
	p->balance[0].of = DROVER_OF_SHARDS;
	p->prefer[0].nodes = [](const drover_node *node) -> int { return !zone.len || drover_same(node->zone, zone); };
}
