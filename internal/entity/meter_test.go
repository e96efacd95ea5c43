package entity

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// metered is a runtime without workers. The test handles the messages, on a clock that only it and the handlers move.
type metered struct {
	*Runtime
	now      sharding.Instant
	reported sharding.Instant
	cost     time.Duration // of the next message
	random   *rand.Rand
}

func (m *metered) Receive(sharding.Context, msg) (int, error) {
	m.now = m.now.Add(m.cost)
	return 0, nil
}

func newMetered() *metered {
	m := &metered{now: sharding.Instant(time.Hour), random: rand.New(rand.NewPCG(1, 2))}
	m.reported = m.now
	pool := NewPool()
	pool.Close() // the test runs the cells
	m.Runtime = New(Config{
		Pool: pool, Type: "t", Logger: slog.New(slog.DiscardHandler), Now: func() sharding.Instant { return m.now },
		Kind: sharding.NewKind("metered", func(sharding.Context) sharding.Entity[msg, int] { return m },
			sharding.Options[msg, int]{Messages: fixed{}}),
	})
	m.Hold() // so that no cell is submitted to a pool
	return m
}

func (m *metered) start(id sharding.ShardID, epoch sharding.Epoch) {
	m.Start(id, epoch)
	m.Extend([]protocol.ShardEpoch{{Shard: id, Epoch: epoch}}, math.MaxInt64)
}

func (m *metered) send(id sharding.ShardID, entity string, n int, cost time.Duration) {
	for range n {
		m.now, m.cost = m.now.Add(time.Duration(1+m.random.IntN(1000))), cost
		m.Deliver(id, m.shards.get(id).epoch, &protocol.Deliver{Entity: entity, Payload: []byte{0}})
		m.woken[0].Task.run(&grant{})
		m.woken = m.woken[:0]
	}
}

// after reports that long after the last report.
func (m *metered) after(d time.Duration) Report {
	m.now = m.reported.Add(d)
	m.reported = m.now
	return m.Report()
}

// steady sends so many messages a second to shard 1, and returns its last report.
func (m *metered) steady(seconds, rate int) (l protocol.ShardLoad) {
	for range seconds {
		m.send(1, "e", rate, time.Millisecond)
		l = m.after(time.Second).Shards[0]
	}
	return l
}

func TestANewShardReadsTrueWithinSeconds(t *testing.T) {
	m := newMetered()
	m.start(1, 1)
	assert.Zero(t, m.steady(1, 500).Traffic.Span, "what was buffered is provisional")
	assert.Equal(t, protocol.ShardLoad{
		Type: "t", Shard: 1, Entities: 1, Rate: 20, Age: 3,
		Traffic: protocol.Traffic{Fast: 20_000, Slow: 20_000, Work: 20_000, Span: 1},
	}, m.steady(2, 20))
}

func TestAveragesFollowAtTheirPace(t *testing.T) {
	for _, every := range []int{1, 5} { // the intervals between reports make no difference
		m := newMetered()
		m.start(1, 1)
		assert.Empty(t, m.after(time.Hour).Shards)
		var l protocol.ShardLoad
		for range 5 / every {
			m.send(1, "e", 100*every, time.Millisecond)
			l = m.after(time.Duration(every) * time.Second).Shards[0]
		}
		assert.InEpsilon(t, 100_000*(1-math.Exp(-1)), l.Traffic.Fast, 0.02)
		assert.InEpsilon(t, 100_000*(1-math.Exp(-5.0/60)), l.Traffic.Slow, 0.02)
		assert.Equal(t, l.Traffic.Slow, l.Traffic.Work)
	}
}

func TestOneMessageAMinuteCountsAndIdleShardsLeaveTheReport(t *testing.T) {
	m := newMetered()
	m.start(1, 1)
	m.after(time.Hour)
	var sum float64
	for minute := range 10 {
		m.send(1, "e", 1, 0)
		for range 60 {
			if l := m.after(time.Second).Shards[0]; minute == 9 {
				sum += float64(l.Traffic.Slow)
			}
		}
	}
	assert.InEpsilon(t, 1000, sum, 0.02)

	c := m.shards.get(1).cells["e"]
	c.retire = true
	c.run(&grant{})
	assert.Len(t, m.after(time.Second).Shards, 1, "it has no entities, but recent traffic")
	assert.Empty(t, m.after(5*time.Minute).Shards)
	assert.Empty(t, m.meter.averages)
}

func TestAveragesContinueAfterAMove(t *testing.T) {
	before := protocol.Traffic{Fast: 50_000, Slow: 40_000, Work: 40_000, Span: 240}
	for _, early := range []bool{true, false} { // the map can start a shard before StartShard does
		m := newMetered()
		if !early {
			m.start(1, 2)
		}
		m.Inherit(2, &protocol.ShardLoad{Shard: 1, Traffic: before, Bytes: 900})
		l := m.after(time.Second).Shards[0]
		assert.Equal(t, []any{before, uint32(50), uint64(900)}, []any{l.Traffic, l.Rate, l.Bytes})
		if early {
			m.start(1, 2)
		}
		l = m.steady(1, 600)
		assert.Equal(t, []any{before, uint32(50)}, []any{l.Traffic, l.Rate}, "buffered messages do not count")

		m.Inherit(1, &protocol.ShardLoad{Shard: 1, Traffic: protocol.Traffic{Span: 240}}) // a late one
		l = m.steady(15, 50)
		assert.EqualValues(t, 50_000, l.Traffic.Fast)
		assert.InDelta(t, 42_000, l.Traffic.Slow, 400)
		assert.Zero(t, l.Bytes)

		m.Kill(1, 2)
		assert.Equal(t, Report{}, m.after(time.Second))
	}
}

// On a busy node few cheap messages are timed, but the rare expensive ones of another shard all are.
func TestSamplesEstimateWorkAndFindHotEntities(t *testing.T) {
	m := newMetered()
	m.start(1, 1)
	m.start(2, 1)
	var r Report
	for range 7 {
		for i := range 2000 {
			m.send(1, "first", 4, time.Microsecond)
			m.send(1, "second", 2, time.Microsecond)
			m.send(1, fmt.Sprint("cold", i), 4, time.Microsecond)
		}
		m.send(2, "slow", 1, 100*time.Millisecond)
		r = m.after(time.Second)
	}
	assert.InDelta(t, 20_001, r.Rate, 0.1)
	assert.EqualValues(t, 15, m.shards.get(1).timing.Load()&m.meter.hot.Mask())
	assert.InEpsilon(t, 20_000, r.Shards[0].Traffic.Work, 0.1)
	assert.EqualValues(t, 100_000, r.Shards[1].Traffic.Work)

	require.GreaterOrEqual(t, len(r.Hottest), 2)
	for i, id := range []string{"first", "second"} {
		assert.Equal(t, id, string(r.Hottest[i].ID))
		assert.InEpsilon(t, 8_000_000>>i, r.Hottest[i].Rate, 0.15)
	}
	assert.Equal(t, loadmeter.HotCounters, field(&m.meter.hot, "index").Len())
	for range 60 {
		r = m.after(time.Second)
	}
	assert.Empty(t, r.Hottest)
}
