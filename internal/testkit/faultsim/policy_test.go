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

// statedPolicy states the terms that its configuration names.
type statedPolicy struct{}

func (statedPolicy) Policy(c *policy.Config) (p policy.Policy) {
	terms := termsByName[c.String("terms", "", "")]
	for _, r := range terms.rules {
		p.Require = append(p.Require, policy.Rule{Shards: r.selects, Nodes: func(n *pluginapi.Node) bool {
			region, _ := n.Tag("region")
			return r.permits(n.Name, region)
		}})
	}
	addLimit := func(of string, most int) {
		p.Limit = append(p.Limit, policy.Limit{Of: of, Hard: true, Most: func(n *pluginapi.Node) uint64 {
			if n.Name == terms.exempt {
				return math.MaxUint64
			}
			return uint64(most)
		}})
	}
	if terms.shards > 0 {
		addLimit(policy.Shards, terms.shards)
	}
	if terms.size > 0 {
		addLimit(sizeMetric, terms.size/sizeParts)
	}
	return p
}

// policyModule is statedPolicy with a configuration built in.
type policyModule struct {
	strategy policy.Strategy[statedPolicy]
	config   pluginapi.Config
}

func (m policyModule) configured(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	out := *in
	out.Config = m.config
	return &out
}

func (m policyModule) Allocate(in *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	return m.strategy.Allocate(m.configured(in), shards)
}

func (m policyModule) Rebalance(in *pluginapi.Snapshot) (pluginapi.Plan, error) {
	return m.strategy.Rebalance(m.configured(in))
}

func (m policyModule) Terms(in *pluginapi.Snapshot) (pluginapi.Terms, error) {
	return m.strategy.Terms(m.configured(in))
}

func init() {
	for name := range termsByName { // unordered: each is added alone
		config, err := pluginapi.NewConfig(map[string]any{"terms": name})
		if err != nil {
			panic(err)
		}
		addPolicy(name, policyModule{config: config})
	}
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
