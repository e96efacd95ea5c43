package faultsim

import (
	"testing"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/storage/replication"
)

// TestHealth adds partial faults and health conditions to the faults of TestReplicas. No invariant may suffer.
func TestHealth(t *testing.T) { runCopies(t, Options{health: true}, "health") }

// TestLastingFaults checks that shards commit while partial faults last (I28), and that health does no harm (I29).
func TestLastingFaults(t *testing.T) { runCopies(t, Options{lasting: true}, "lasting") }

// Each of these seeds has found a bug.
func TestLastingFaultRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		3109:  "the only successor lags at the first transfer of leadership",
		5974:  "of two partitioned replicas, the one that cannot reach the leader is the owner",
		8027:  "a fenced owner evicts its heir",
		8257:  "the leader and its successor each miss one node, and only the leader's has a replica",
		8300:  "the only other replica has no service",
		9087:  "a failed transfer of leadership is repeated late",
		9290:  "an owner evicts its last standby before a new leader has reports",
		9410:  "a message waits for one that went to an earlier owner, which is gone",
		18116: "one slow first echo counts as many",
		17360: "leadership alternates with a lossy node",
		19341: "a message waits for one that a partitioned owner cannot forward",
	} {
		if r := Run(Options{Seed: seed, lasting: true}); r.Violation != nil {
			t.Errorf("seed %d, %s: %v", seed, what, r.Violation)
		}
	}
}

func TestHealthMutations(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds")
	}
	for name, c := range map[string]struct {
		health    health.Mutations
		copies    replication.Mutations
		region    region.Mutations
		invariant string
		from      uint64 // where the harm is rare, a seed near one that shows it
	}{
		"probes are large":                  {health: health.Mutations{Padding: true}, invariant: "I28"},
		"late echoes show loss":             {health: health.Mutations{Loss: true}, invariant: "I28"},
		"pauses are not loss":               {health: health.Mutations{Pauses: true}, invariant: "I29"},
		"nodes are compared":                {health: health.Mutations{Shared: true}, invariant: "I29", from: 19},
		"a condition outlasts its symptom":  {health: health.Mutations{Hysteresis: true}, invariant: "I29"},
		"a bad leader yields":               {health: health.Mutations{Leadership: true}, invariant: "I28"},
		"candidates are healthy":            {health: health.Mutations{Candidates: true}, invariant: "I28", from: 10},
		"shards leave an unhealthy owner":   {health: health.Mutations{Evacuate: true}, invariant: "I28"},
		"a partitioned owner is fenced":     {health: health.Mutations{Fence: true}, invariant: "I28"},
		"the healthiest replica inherits":   {health: health.Mutations{Heir: true}, invariant: "I28"},
		"a doubted owner keeps its standby": {health: health.Mutations{Hold: true}, invariant: "I28", from: 490},
		"a needed replica is recalled":      {health: health.Mutations{Recall: true}, invariant: "I28", from: 808},
		"a partitioned node refuses asks":   {region: region.Mutations{Refusal: true}, invariant: "I28"},
		"C10 a slow replica is evicted":     {copies: replication.Mutations{Evict: true}, invariant: "I28"},
		"C10 two replicas remain":           {copies: replication.Mutations{Floor: true}, invariant: "I29"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := c.from; seed < c.from+2000; seed++ {
				o := Options{Seed: seed, lasting: true, Coordinator: coordinator.Mutations{Health: c.health},
					Copies: c.copies, Region: c.region}
				if v := Run(o).Violation; v != nil && v.Invariant == c.invariant &&
					Run(Options{Seed: seed, lasting: true}).Violation == nil {
					t.Logf("seed %d: %v", seed, v)
					return
				}
			}
			t.Error("2 000 seeds pass without the rule")
		})
	}
}
