package admin

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

func TestNeedsRebuild(t *testing.T) {
	type stores = []sharding.Incarnation
	a, b, c, lost := sharding.Incarnation{1}, sharding.Incarnation{2}, sharding.Incarnation{3}, sharding.Incarnation{4}
	running := peers.Volumes{a: "a", b: "b", c: "c"}
	for name, tc := range map[string]struct {
		copies protocol.Copies
		hosts  stores
		want   bool
	}{
		"an idle shard still names the lost disk": {protocol.Copies{Set: stores{a, b, lost}}, stores{a, b, c}, true},
		"it is evicted":     {protocol.Copies{Set: stores{a, b}, Former: stores{lost}}, stores{a, b, c}, true},
		"it is replaced":    {protocol.Copies{Set: stores{a, b, c, lost}}, stores{a, b, c}, false},
		"no host runs":      {protocol.Copies{Set: stores{a, b}, Former: stores{lost}}, stores{a, b, lost}, false},
		"no source runs":    {protocol.Copies{Set: stores{lost}}, stores{a, b, c}, false},
		"the cluster grows": {protocol.Copies{Set: stores{a, b}}, stores{a, b, c}, false},
	} {
		assert.Equal(t, tc.want, needsRebuild(&protocol.ShardRecord{Copies: &tc.copies}, 2, tc.hosts, running,
			running), name)
	}
	full := &protocol.ShardRecord{Copies: &protocol.Copies{Set: stores{a, b}}}
	assert.True(t, needsRebuild(full, 1, stores{a, b, c}, running, peers.Volumes{a: "a", c: "c"}), "b was just killed")
}

func TestEmptyNodeNeverGivesUpOnALastReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var second atomic.Bool
		g := &catchUpGate{
			log: slog.New(slog.DiscardHandler), hasMap: func() bool { return true },
			recovering: func() int { return 0 }, atMinimum: func() []replication.Place { return nil },
			rebuilding: func() ([]replication.Place, bool) { return make([]replication.Place, 1), !second.Load() },
			migrations: func(context.Context) (v spec.MigrationsView, _ error) { return v, nil },
		}
		go g.run(t.Context())
		time.Sleep(time.Hour)
		assert.Equal(t, "1 shard has lost a replica, which is not rebuilt yet", g.waitsFor())
		second.Store(true)
		time.Sleep(time.Minute)
		assert.Empty(t, g.waitsFor())
	})
}

func TestNewCoordinatorWaitsForTheLostVote(t *testing.T) {
	a, b, self, lost := sharding.Incarnation{1}, sharding.Incarnation{2}, sharding.Incarnation{3},
		sharding.Incarnation{4}
	var voters []sharding.Incarnation
	g := &voteGate{
		server: self, voters: func() ([]sharding.Incarnation, error) { return voters, nil },
		servers: func() ([]sharding.Incarnation, error) { return []sharding.Incarnation{a, b, self}, nil },
		countUp: func(all []sharding.Incarnation) int {
			if slices.Contains(all, lost) {
				return len(all) - 1
			}
			return len(all)
		},
	}
	for _, voters = range [][]sharding.Incarnation{nil, {a, b, lost}, {a, b, lost, self}, {a, b}, {a}} {
		assert.NotEmpty(t, g.waitsFor(), "%v", voters)
	}
	for _, voters = range [][]sharding.Incarnation{{a, b, self}, {a, b, lost}} {
		assert.Empty(t, g.waitsFor(), "%v", voters)
	}
}

func TestReplacementOutlastsARestart(t *testing.T) {
	path, log := filepath.Join(t.TempDir(), "JOINING"), slog.New(slog.DiscardHandler)
	resumeReplacement(path, true, log)
	replaces, finish := resumeReplacement(path, false, log)
	assert.True(t, replaces)
	finish()
	replaces, _ = resumeReplacement(path, false, log)
	assert.False(t, replaces)
}

func TestRollCallRetriesTheSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members, back := []sharding.Member{{Node: "a"}, {Node: "b"}}, time.Now().Add(time.Second)
		r := &rollCall{answers: map[sharding.Member]*rollCallAnswer{}, call: func(m sharding.Member) error {
			if m.Node == "b" && time.Now().Before(back) {
				time.Sleep(time.Second)
				return context.DeadlineExceeded
			}
			return nil
		}}
		assert.Equal(t, map[sharding.Member]bool{members[0]: true}, r.present(members))
		time.Sleep(2 * time.Second)
		r.present(members)
		synctest.Wait()
		assert.Len(t, r.present(members), 2)
	})
}
