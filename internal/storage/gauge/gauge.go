// Package gauge measures the state of shards for strategies: their live bytes, and the bytes read and written.
//
// A storage engine cannot tell what a write replaces without reading it, and its files hold garbage and lack the
// latest writes. So each shard has a small sample of its rows in memory (sample.go), which every commit updates
// (batch.go). A scan fills the sample when a shard is first followed, and again when most of it has been deleted
// (scan.go). Nothing is persisted.
//
// The package knows no engine. Its only goroutine is the caller's, in Run.
package gauge

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Gauge measures the shards of one engine. It is safe for concurrent use, and only Run waits for the engine.
type Gauge struct {
	read Reader
	wake chan struct{}

	mu      sync.Mutex
	shards  map[journal.Place]*Shard
	owned   map[journal.Place]*Shard
	listed  map[*Shard]struct{} // owned, and large or used since the last report
	fresh   []*scan             // that have yet to give an estimate
	begun   []*scan
	current *scan            // that next has taken last
	loaded  uint32           // see Apply
	bytes   int64            // of all shards
	at      sharding.Instant // of the last report
}

// Shard is the measure of one shard.
type Shard struct {
	gauge         *Gauge
	place         journal.Place
	read, written atomic.Int64 // since the last report

	// The gauge's lock guards what follows.
	owned    bool
	complete bool // sample is that of all rows; until then there is a scan
	bytes    int64
	scan     *scan // nil: none is under way
	sample   sample
}

const (
	// A node that owns more than manyShards reports no idle shard below smallShard bytes, which keeps reports short.
	manyShards = 1024
	smallShard = 64 << 10

	// A sample has at most maxSample rows, and fewer where all samples together would have more than allSamples.
	maxSample  = 1024
	minSample  = 128
	allSamples = 4 << 20
)

// New returns a gauge without shards.
func New(read Reader) *Gauge {
	return &Gauge{
		read: read, wake: make(chan struct{}, 1),
		shards: map[journal.Place]*Shard{}, owned: map[journal.Place]*Shard{}, listed: map[*Shard]struct{}{},
	}
}

func (g *Gauge) limit() int { return min(max(allSamples/max(len(g.shards), 1), minSample), maxSample) }

// Follow measures a shard from now on. Only one that is owned is named in reports.
func (g *Gauge) Follow(p journal.Place, owned bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.own(g.shard(p), owned)
}

// Disown ends the reports of a shard whose rows may stay.
func (g *Gauge) Disown(p journal.Place) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shards[p]; s != nil {
		g.own(s, false)
	}
}

// Forget ends the measuring of a shard.
func (g *Gauge) Forget(p journal.Place) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shards[p]; s != nil {
		g.own(s, false)
		g.bytes, s.scan = g.bytes-s.bytes, nil
		delete(g.shards, p)
	}
}

// Shard returns the counters of a shard. They count for nothing unless it is followed.
func (g *Gauge) Shard(p journal.Place) *Shard {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shards[p]; s != nil {
		return s
	}
	return &Shard{gauge: g, place: p}
}

// Owned lists the shards that are owned, in any order.
func (g *Gauge) Owned() []journal.Place {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.owned))
}

func (g *Gauge) shard(p journal.Place) *Shard {
	s := g.shards[p]
	if s == nil {
		s = &Shard{gauge: g, place: p}
		g.shards[p] = s
		g.startScan(s)
	}
	return s
}

func (g *Gauge) own(s *Shard, owned bool) {
	if owned && !s.owned { // counts from before would keep count from listing it
		s.read.Store(0)
		s.written.Store(0)
	}
	if s.owned = owned; !owned {
		delete(g.owned, s.place)
		delete(g.listed, s)
		return
	}
	if g.owned[s.place] = s; s.bytes >= smallShard {
		g.listed[s] = struct{}{}
	}
}

// update follows a change of a shard's samples.
func (g *Gauge) update(s *Shard, limit int) {
	var bytes int64
	if !s.complete {
		bytes = max(s.scan.sample.bytes, s.scan.estimate)
	} else if bytes = s.sample.bytes; s.scan == nil && s.sample.isSparse(limit) {
		g.startScan(s)
	}
	if s.owned && s.bytes < smallShard && bytes >= smallShard {
		g.listed[s] = struct{}{}
	}
	g.bytes, s.bytes = g.bytes+bytes-s.bytes, bytes
}

// Read counts bytes that were read for entities.
func (s *Shard) Read(bytes int64) { s.count(&s.read, bytes) }

// Wrote counts bytes that entities have written.
func (s *Shard) Wrote(bytes int64) { s.count(&s.written, bytes) }

func (s *Shard) count(counter *atomic.Int64, bytes int64) {
	if bytes > 0 && counter.Add(bytes) == bytes {
		s.gauge.mu.Lock()
		defer s.gauge.mu.Unlock()
		s.gauge.listed[s] = struct{}{}
	}
}

// Bytes returns the size of all shards, owned or not.
func (g *Gauge) Bytes() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return uint64(g.bytes)
}

// Sizes returns the live bytes of each shard, or -1 for one that has not been scanned to its end.
func (g *Gauge) Sizes() map[journal.Place]int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	sizes := make(map[journal.Place]int64, len(g.shards))
	for p, s := range g.shards {
		sizes[p] = -1
		if s.complete {
			sizes[p] = s.bytes
		}
	}
	return sizes
}

// Report adds the owned shards to a node's load, with their rates since the last report.
func (g *Gauge) Report(load *protocol.NodeLoad, now sharding.Instant) {
	g.mu.Lock()
	defer g.mu.Unlock()
	least := int64(smallShard)
	if len(g.owned) <= manyShards {
		least = 1
		for _, s := range g.owned {
			g.listed[s] = struct{}{}
		}
	}
	if load.State == nil {
		load.State = &protocol.StateLoad{}
	}
	seconds := max(now.Sub(g.at).Seconds(), 0.001)
	rate := func(bytes int64) uint32 { return uint32(min(float64(bytes)/seconds, math.MaxUint32-1)) }
	for s := range g.listed {
		read, written := s.read.Swap(0), s.written.Swap(0)
		if !s.owned || read+written == 0 && s.bytes < least {
			delete(g.listed, s)
			continue
		}
		if s.isUnknown() { // no figure yet: the leader keeps that of the previous owner
			continue
		}
		load.State.Shards = append(load.State.Shards, protocol.ShardStateLoad{
			Type: s.place.Type, Shard: s.place.Shard, Bytes: uint64(s.bytes), Read: rate(read), Write: rate(written),
		})
	}
	g.at = now
	unknown := func(c *scan) bool { return c != nil && c.shard.owned && c.shard.scan == c && c.shard.isUnknown() }
	load.State.Partial = load.State.Partial || unknown(g.current) || slices.ContainsFunc(g.fresh, unknown)
}

func (s *Shard) isUnknown() bool { return !s.complete && s.scan.estimate == 0 }
