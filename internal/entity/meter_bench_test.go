package entity

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// BenchmarkSignalsCost reports the throughput with the collection of load signals, as a fraction of that without. One
// runtime takes turns, and the result is the median over the pairs of turns; an operation is one pair. This is the
// worst case: handlers do nothing, there is no region or network, and reports are more frequent than on a node.
//
//	go test -run '^$' -bench SignalsCost -benchtime 300x ./internal/entity
func BenchmarkSignalsCost(b *testing.B) {
	for _, size := range [][2]int{{1, 1}, {100, 10_000}} {
		b.Run(fmt.Sprintf("shards=%d/entities=%d", size[0], size[1]), func(b *testing.B) {
			benchmarkSignals(b, size[0], size[1])
		})
	}
}

func benchmarkSignals(b *testing.B, shards, entities int) {
	const messages = 50_000 // in a turn
	last, pool := &countdown{}, NewPool()
	defer pool.Close()
	r := New(Config{
		Type: "t", Pool: pool, Logger: slog.New(slog.DiscardHandler), Now: sys.Now,
		Room: queue.NewBudget(math.MaxInt, math.MaxInt).Share(),
		Kind: sharding.NewKind("noop", func(sharding.Context) sharding.Entity[msg, int] { return noop{last} },
			sharding.Options[msg, int]{Messages: fixed{}}),
	})
	owned := make([]protocol.ShardEpoch, shards)
	for i := range owned {
		owned[i] = protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: 1}
		r.Start(owned[i].Shard, 1)
	}
	r.Extend(owned, sys.Now().Add(time.Hour))
	ds := make([]*protocol.Deliver, entities)
	for i := range ds {
		ds[i] = &protocol.Deliver{Entity: fmt.Sprint("e", i), Payload: []byte{0}}
	}

	on := r.meter
	turn := func(m *meter) float64 {
		r.meter, last.zero = m, make(chan struct{})
		last.left.Store(messages)
		start := sys.Now()
		on.reported = start // the sampling rate follows the message rate of a turn
		for i := range messages {
			r.Deliver(owned[i%entities%shards].Shard, 1, ds[i%entities])
		}
		<-last.zero
		if m != nil {
			r.Report()
		}
		took := sys.Now().Sub(start)
		if m == nil {
			r.Measure()
		}
		return took.Seconds()
	}
	for range 3 {
		turn(on)
	}
	var ratios []float64
	for b.Loop() {
		var with, without float64
		if len(ratios)%2 == 0 {
			with, without = turn(on), turn(nil)
		} else {
			without, with = turn(nil), turn(on)
		}
		ratios = append(ratios, without/with)
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "with/without")
}
