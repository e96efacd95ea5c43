package dataplane

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The events that recur several times a second leave a node idle.
func TestPeriodicEventsLeaveTheNodeIdle(t *testing.T) {
	p := &Plane{
		cfg:     Config{Now: func() sharding.Instant { return 1 }},
		session: session.New(session.Config{}),
		budget:  queue.NewBudget(0, 0),
	}
	for _, ev := range []session.Event{session.Ticked{}, session.LeaderHinted{}, session.LoadMeasured{}} {
		p.step(ev)
		require.True(t, p.isIdle(), "%T", ev)
	}
	p.step(session.MembershipChanged{})
	require.False(t, p.isIdle())
}

func TestReportsContinueTheLoadOfAStartOrder(t *testing.T) {
	now := func() sharding.Instant { return 1 }
	pool := entity.NewPool()
	defer pool.Close()
	runtime := entity.New(entity.Config{Type: "t", Now: now, Pool: pool, Logger: slog.New(slog.DiscardHandler)})
	p := &Plane{cfg: Config{Now: now, Session: session.Config{Regions: []protocol.RegionInfo{{Type: "t"}}}}}
	p.regions = map[sharding.TypeName]*shell{"t": {runtime: runtime, inbox: queue.New[regionItem](0)}}
	p.byType.Store(&byType{all: p.regions})

	before := protocol.ShardLoad{Type: "t", Shard: 3, Rate: 2, Traffic: protocol.Traffic{Fast: 2000, Span: 60}}
	p.do(session.ToRegion{Type: "t", Event: session.Ordered{Directive: &protocol.StartShard{Load: &before}}})
	require.Equal(t, []protocol.ShardLoad{before}, p.load().Shards)
}
