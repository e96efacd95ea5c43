package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

const simRequire = "region=eu"

// TestSimulationWithRules injects the usual faults into a cluster in which one node is forbidden. Between the episodes,
// another node becomes the forbidden one. It runs half as many seeds as TestSimulation, for half as long.
func TestSimulationWithRules(t *testing.T) {
	for seed := *simFirst; seed < *simFirst+(*simSeeds+1)/2; seed++ {
		bubble.Run(t, fmt.Sprint("seed=", seed), func(t *testing.T) { newSimulation(t, seed).runWithRules() })
	}
}

func (s *simulation) runWithRules() {
	size := 4 + s.rand.IntN(2)
	forbidden := s.rand.IntN(size)
	s.configure = func(i int, c *Config) {
		c.Tags = simTags(i != forbidden)
		for k := range c.Types {
			c.Types[k].Require = simRequire
		}
		c.Types[0].Prefer = []string{"name in (a,b)", "name=c"}
	}
	defer s.abort()
	defer s.bank.serve()()
	defer s.stopCluster()
	s.startCluster(size)
	go s.watchRaft(s.ctx, s.machines)
	go s.watchRules(s.ctx, s.machines)
	stopClients := s.bank.startClients()
	defer s.bank.writers.Wait()
	defer stopClients()
	defer s.abort()
	s.awaitHealthy()
	for m := s.machines[forbidden]; time.Since(s.began) < *simTime/2 && s.ok(); {
		m = s.swapLabels(m)
		s.episode()
		s.awaitNoViolations()
	}
	s.bank.writers.Wait()
	s.checkFinalState()
	stopClients()
	s.bank.checkLinearizable()
}

func simTags(permitted bool) map[string]string {
	if permitted {
		return map[string]string{"region": "eu"}
	}
	return nil
}

// swapLabels permits the forbidden machine and forbids another, which it returns. An operator confirms the rule. The
// replicas are then still moving when the next episode begins.
func (s *simulation) swapLabels(forbidden *simMachine) *simMachine {
	next := s.other(forbidden)
	s.faultf("%s gets the tag, and %s loses it", forbidden, next)
	for _, m := range []*simMachine{forbidden, next} {
		m.terminate()()
		m.cfg.Tags = simTags(m == forbidden)
		m.start()
		s.await(m.name+" is ready", healthyBound, m.process.Load().WaitReady)
	}
	s.awaitHealthy()
	for _, t := range next.cfg.Types {
		request := spec.SetRuleRequest{Type: sharding.TypeName(t.Name), Rule: protocol.RuleRequire, Value: simRequire}
		s.await("cluster set", recoveryBound, func(ctx context.Context) error {
			_, err := client.Call(ctx, next.api, spec.SetRule, request)
			return err
		})
	}
	return next
}

func (s *simulation) awaitNoViolations() {
	s.await("the end of violations", healthyBound, func(ctx context.Context) error {
		rules, err := client.Get(ctx, s.machines[0].api, spec.Rules)
		for _, t := range rules.Types {
			if len(t.Violations) > 0 {
				return fmt.Errorf("%s: %+v", t.Type, t.Violations)
			}
		}
		return err
	})
	s.awaitHealthy()
}

// simHoldings has, for each node without the tag, the shards that it holds or is about to get.
type simHoldings map[sharding.NodeID][]string

// watchRules requires that a node gets no further shard or replica while it lacks the tag (I33).
func (s *simulation) watchRules(ctx context.Context, machines []*simMachine) {
	var index uint64
	before := simHoldings{}
	for sleepIn(ctx, 10*time.Millisecond) {
		for _, m := range machines {
			p := m.process.Load()
			if p == nil || p.raft == nil {
				continue
			}
			var now simHoldings
			p.raft.ViewState(func(state *metadata.State) {
				if state.Index() > index {
					index, now = state.Index(), forbiddenHoldings(state)
				}
			})
			for node, keys := range now {
				had, known := before[node]
				k := slices.IndexFunc(keys, func(key string) bool { return !slices.Contains(had, key) })
				if known && k >= 0 {
					s.failf("by entry %d, the forbidden node %s has got %v", index, node, keys[k])
				}
			}
			if now != nil {
				before = now
			}
		}
	}
}

func forbiddenHoldings(state *metadata.State) simHoldings {
	holdings, members := simHoldings{}, state.Members()
	for _, m := range members {
		node, store := m.Member.Node, m.Info.Store
		if slices.ContainsFunc(members, func(process protocol.MemberRecord) bool {
			return process.Member.Node == node && process.Info.Tags["region"] == "eu"
		}) {
			continue
		}
		keys := holdings[node]
		for _, t := range state.Types() {
			for _, r := range state.Shards(t) {
				if c := r.Copies; r.Owner.Node == node || r.Target.Node == node || r.Awaits == store ||
					c != nil && (c.Has(store) || c.IsStandby(store) || c.Target == store) {
					keys = append(keys, fmt.Sprint(t, "/", r.Shard))
				}
			}
		}
		holdings[node] = keys
	}
	return holdings
}
