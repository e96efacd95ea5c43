// Package strategy is a placement strategy for Drover. See docs/strategies/policies.md in its manual.
package strategy

import (
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

// Strategy gets its allocation, its rebalance and its goal from Policy.
type Strategy struct{ policy.Strategy[Strategy] }

// Policy states where shards belong. It can also have Require, Limit, Share, Price, Budget and Tolerance.
func (Strategy) Policy(c *policy.Config) policy.Policy {
	zone := c.String("zone", "", "zone to use as long as it has a node; empty for any")
	return policy.Policy{
		Name: "my-strategy",
		// Balance up to four loads: Shards, Traffic, Bytes, or a metric of your servers such as "tick_us".
		Balance: []policy.Load{{Of: policy.Shards}},
		Prefer:  []policy.Rule{{Nodes: func(n *pluginapi.Node) bool { return zone == "" || n.Zone == zone }}},
	}
}
