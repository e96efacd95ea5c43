package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// TestSimulation must allow for the long lease, because earlier faults can suspend fast failover. This test
// injects one fault into a new cluster. The run without fast failover shows that the fault has an effect.
func TestSimulatedFastFailover(t *testing.T) {
	const bound = 3500 * time.Millisecond // between the two leases
	for _, c := range []struct {
		fault string
		fast  bool
	}{{"kill", true}, {"power-loss", true}, {"pause", true}, {"isolate", true}, {"power-loss", false}} {
		bubble.Run(t, fmt.Sprint(c.fault, ",fast=", c.fast), func(t *testing.T) {
			faults, err := selectFaults(c.fault)
			require.NoError(t, err)
			s := newSimulation(t, 1)
			s.longLeaseOnly = !c.fast
			took := s.timeFailover(faults[0])
			t.Log("failover within", took)
			require.Equal(t, c.fast, took < bound)
		})
	}
}

// timeFailover returns how long after a fault at a Raft follower all accounts have taken a write through the leader.
func (s *simulation) timeFailover(f simFault) time.Duration {
	defer s.abort()
	defer s.bank.serve()()
	defer s.stopCluster()
	s.shards = 6
	s.startCluster(3)
	write := func(via *simMachine) {
		for account := range simAccountCount {
			s.await("a write", failoverBound, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				_, err := cmdTransfer.Ask(ctx, via.process.Load(), accountRef(account), simTransfer{})
				return err
			})
		}
	}
	write(s.machines[0])
	s.awaitHealthy()
	s.sleep(5 * time.Second)
	leader := s.machines[0]
	for _, m := range s.machines {
		if m.leads() {
			leader = m
		}
	}
	write(leader)
	heal := f.inject(s, s.otherOwner(leader))
	defer heal()
	began := time.Now()
	write(leader)
	return time.Since(began)
}

// otherOwner returns a machine other than m that owns an account.
func (s *simulation) otherOwner(m *simMachine) *simMachine {
	for account := range simAccountCount {
		shard := sharding.ShardOfEntity(accountRef(account).ID, ":", uint32(s.shards))
		owner := m.process.Load().data.Record(sharding.TypeName(simAccounts), shard).Owner
		for _, other := range s.machines {
			if other != m && other.process.Load().self == owner {
				return other
			}
		}
	}
	s.t.Fatalf("%s owns all accounts", m)
	return nil
}
