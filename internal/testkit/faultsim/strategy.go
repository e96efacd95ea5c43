package faultsim

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/hash"
	"github.com/droverhq/drover/strategies/leastshard"
	"github.com/droverhq/drover/strategies/rendezvous"
)

// strategyNames lists what may run: the built-in policies, and one of random legal answers, which keeps shards moving.
var strategyNames = []string{"leastshard", "restless", "hash", "rendezvous"}

// strategies are the modules that the shells have, by digest, and how they fare now.
type strategies struct {
	failing bool // every call fails, until the fault ends
	slow    time.Duration
}

func digestOf(name string) [32]byte { return sha256.Sum256([]byte("strategy " + name)) }

// variants is how many modules there are of each policy: those but the first
// are in no node's file, and so in no store until somebody brings them.
const variants = 4

// moduleName names a module of a policy.
func moduleName(policy string, variant int) string {
	if variant == 0 {
		return policy
	}
	return fmt.Sprintf("%s-%d", policy, variant)
}

// policies finds the policy that a module holds.
var policies = func() map[[32]byte]pluginapi.Strategy {
	out := map[[32]byte]pluginapi.Strategy{}
	for _, p := range []struct {
		name   string
		policy pluginapi.Strategy
	}{{"hash", hash.Strategy{}}, {"leastshard", leastshard.Strategy{}}, {"rendezvous", rendezvous.Strategy{}},
		{"restless", restless{}}, {"broken", broken{}}} {
		for v := range variants {
			out[digestOf(moduleName(p.name, v))] = p.policy
		}
	}
	return out
}()

// askStrategy runs a strategy call natively, once its module is ready here. The answer
// comes later, or fails as a call in wazero can. What the shadow says goes nowhere.
func (w *world) askStrategy(p *process, ask coordinator.AskStrategy) {
	for _, m := range ask.Input.Load.Metrics {
		if len(m.Values) != len(ask.Input.Owners) {
			w.fail("metrics", "%s has %d values for %d shards", m.Name, len(m.Values), len(ask.Input.Owners))
		}
	}
	if ask.Shadow != nil && !w.opts.DeafShadow && p.ready[ask.Shadow.Spec.Digest] {
		w.result.Shadowed++
		shadowed(ask)
	}
	w.whenReady(p, ask.Spec.Digest, readyPatience, func(ready bool) { w.callStrategy(p, ask, ready) })
}

// shadowed is a shadow's call. What it says is dropped here, so that a run is the same with it and without.
func shadowed(ask coordinator.AskStrategy) {
	s := policies[ask.Shadow.Spec.Digest]
	if ask.Op == pluginapi.OpAllocate {
		_, _ = s.Allocate(ask.Shadow.Input, ask.Shards)
	} else {
		_, _ = s.Rebalance(ask.Shadow.Input)
	}
}

func (w *world) callStrategy(p *process, ask coordinator.AskStrategy, ready bool) {
	answer := coordinator.StrategyAnswered{Ask: ask.Ask, Record: sha256.Sum256([]byte{byte(ask.Ask)})}
	var err error
	switch run := policies[ask.Spec.Digest]; {
	case !ready && w.opts.rules && ask.Op == pluginapi.OpAllocate && w.rng.IntN(4) != 0:
		answer.Failure = &coordinator.StrategyFailure{Verdict: scheduler.VerdictLoading}
	case !ready:
		answer.Failure = &coordinator.StrategyFailure{Verdict: "missing", Detail: "the module is not here"}
	case w.strategy.failing || w.rng.IntN(40) == 0:
		verdict := []string{"trap", "fuel", "depth", "output", "budget"}[w.rng.IntN(5)]
		answer.Failure = &coordinator.StrategyFailure{Verdict: verdict, Detail: "simulated"}
	case ask.Op == pluginapi.OpAllocate:
		answer.Homes, err = run.Allocate(ask.Input, ask.Shards)
	default:
		answer.Plan, err = run.Rebalance(ask.Input)
	}
	if err != nil {
		answer.Failure = &coordinator.StrategyFailure{Verdict: "trap", Detail: err.Error()}
	}
	if ready && policyNamed(ask.Spec.Digest) != "" {
		answer.Terms = w.termsOf(&ask.Spec, ask.Input)
	}
	took := 300*time.Microsecond + time.Duration(w.rng.Int64N(int64(10*time.Millisecond)))
	if w.rng.IntN(12) == 0 {
		took += time.Duration(w.rng.Int64N(int64(400 * time.Millisecond)))
	}
	if w.strategy.slow > 0 {
		took += time.Duration(w.rng.Int64N(int64(w.strategy.slow)))
	}
	p.after(took, func() { p.stepMachine(answer) })
}

// spec gives a strategy as an operator or a file would set it. In one seed of two no number limits its moves.
func (w *world) spec(name string) protocol.StrategySpec {
	return protocol.StrategySpec{
		Digest:      digestOf(name),
		Source:      "sim:" + name,
		MaxFailures: 3,
		MovesPass:   4 * uint32(w.opts.Seed&1),
	}
}

// cooldown is the rest after a move; in one seed of four that of a coordinator that is told none.
func (w *world) cooldown() time.Duration {
	if w.opts.Seed&3 == 0 {
		return 0
	}
	return w.interval / 2
}

// restless proposes random legal moves. Being pure, it draws them from the snapshot's seed.
type restless struct{}

func (restless) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	rng := rand.New(rand.NewPCG(s.Seed, s.Revision))
	homes := pluginapi.Homes{}
	p := s.Placement()
	for _, shard := range shards {
		node, kept := p.Kept(shard)
		if !kept && len(s.Candidates) > 0 {
			node = s.Candidates[rng.IntN(len(s.Candidates))]
		}
		homes.Nodes = append(homes.Nodes, node)
	}
	return homes, nil
}

func (restless) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	rng := rand.New(rand.NewPCG(s.Seed, s.Revision))
	plan := pluginapi.Plan{}
	p := s.Placement()
	for shard, owner := range s.Owners {
		if uint64(len(plan.Moves)) >= s.MaxMoves {
			break
		}
		if owner == pluginapi.NoOwner || !p.Movable(uint32(shard)) || len(s.Candidates) == 0 || rng.IntN(4) > 0 {
			continue
		}
		target := s.Candidates[rng.IntN(len(s.Candidates))]
		if rng.IntN(4) == 0 {
			target = pluginapi.NoTarget
		}
		if target != int(owner) {
			plan.Moves = append(plan.Moves, pluginapi.Move{Shard: uint32(shard), Target: target})
		}
	}
	if len(s.Standby) > 0 && len(s.Candidates) > 0 && rng.IntN(2) == 0 {
		plan.Standbys = randomStandbyMoves(s, plan.Moves, rng)
	}
	return plan, nil
}

func randomStandbyMoves(s *pluginapi.Snapshot, moves []pluginapi.Move, rng *rand.Rand) (out []pluginapi.StandbyMove) {
	for i, from := range s.Standby {
		shard, to := uint32(i), s.Candidates[rng.IntN(len(s.Candidates))]
		hasReplica := to == s.OwnerOf(shard) || to == int(from) || s.Standby2 != nil && to == int(s.Standby2[i]) ||
			slices.Contains(s.Joining, pluginapi.Pin{Shard: shard, Node: to})
		moving := s.IsBusy(shard) || slices.ContainsFunc(moves, func(m pluginapi.Move) bool { return m.Shard == shard })
		if from != pluginapi.NoOwner && s.Owners[i] != pluginapi.NoOwner && !hasReplica && !moving && rng.IntN(2) == 0 {
			out = append(out, pluginapi.StandbyMove{Shard: shard, From: int(from), To: to})
		}
	}
	return out
}

// broken always fails, so that the coordinator goes back to what worked.
type broken struct{}

func (broken) Allocate(*pluginapi.Snapshot, []uint32) (pluginapi.Homes, error) {
	return pluginapi.Homes{}, errBroken
}

func (broken) Rebalance(*pluginapi.Snapshot) (pluginapi.Plan, error) {
	return pluginapi.Plan{}, errBroken
}

var errBroken = errors.New("this strategy always fails")
