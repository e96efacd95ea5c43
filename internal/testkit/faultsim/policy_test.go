package faultsim

import (
	"flag"
	"math"
	"testing"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

var simPolicy = flag.Bool("sim.policy", false, "with sim.seed: with policies that have a Require")

type regionalPolicy struct{}

func (regionalPolicy) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{
		Shards: func(shard uint32) bool { return shard%3 != 2 },
		Nodes: func(n *pluginapi.Node) bool {
			region, _ := n.Tag("region")
			return region == "eu"
		},
	}}}
}

type strictPolicy struct{}

func (strictPolicy) Policy(c *policy.Config) policy.Policy {
	p := regionalPolicy{}.Policy(c)
	p.Require = append(p.Require, policy.Rule{
		Shards: func(shard uint32) bool { return shard%2 == 0 },
		Nodes:  func(n *pluginapi.Node) bool { return n.Name != "n1" },
	})
	return p
}

type limitedPolicy struct{}

func (limitedPolicy) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Limit: []policy.Limit{{Of: policy.Shards, Hard: true, Most: func(n *pluginapi.Node) uint64 {
		if n.Name == "n0" {
			return math.MaxUint64
		}
		return limitedTo
	}}}}
}

func init() {
	addPolicy("limited", policy.Strategy[limitedPolicy]{})
	addPolicy("regional", policy.Strategy[regionalPolicy]{})
	addPolicy("strict", policy.Strategy[strictPolicy]{})
}

// withPolicy runs types in memory or a database in half of the seeds, and else embedded storage, partly with standbys.
func withPolicy(seed uint64) Options {
	return Options{Seed: seed, policy: true, Copy: seed%4 == 2, health: seed%4 == 3}
}

// TestPolicies swaps, fails and rolls back policies under all faults (I41, I42).
func TestPolicies(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	parallel(*simSeeds, func(i int) bool {
		o := withPolicy(*simFrom + uint64(i))
		if r := Run(o); r.Violation != nil && !t.Failed() {
			t.Error(report(o, r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
}

// A failback was planned behind a deregistration, whose failover then filled the same node.
func TestAMoveLeavesRoomForAFailoverOnItsWay(t *testing.T) {
	o := withPolicy(158)
	if r := Run(o); r.Violation != nil {
		t.Error(report(o, r))
	}
}

// TestPolicyMutations takes out each check of a policy's terms, and I41 or I42 must notice.
func TestPolicyMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, m := range map[string]struct {
		off  scheduler.Mutations
		from uint64 // a seed that has noticed it, which saves the search
	}{
		"unread terms": {scheduler.Mutations{Unread: true}, 9},
		"move":         {scheduler.Mutations{PolicyMove: true}, 3},
		"allocation":   {scheduler.Mutations{PolicyHome: true}, 185},
		"operator":     {scheduler.Mutations{Operator: true}, 2},
		"rollback":     {scheduler.Mutations{Rollback: true}, 4},
		"hard limit":   {scheduler.Mutations{HardLimit: true}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := m.from; seed < m.from+300; seed++ {
				o := withPolicy(seed)
				o.Coordinator.Rules = m.off
				v, want := Run(o).Violation, map[bool]string{false: "I41", true: "I42"}[m.off.HardLimit]
				if v != nil && v.Invariant == want && Run(withPolicy(seed)).Violation == nil {
					t.Logf("seed %d: %v", seed, v)
					return
				}
			}
			t.Fatal("no seed notices it")
		})
	}
}
