package balanced

import "github.com/droverhq/drover/pluginapi"

// resource is something that shards use and nodes share.
type resource int

const (
	traffic   resource = iota // messages, handler time or a metric
	storage                   // bytes of state
	count                     // shards
	resources                 // how many there are
)

// measured are the resources in which shards differ.
var measured = [...]resource{traffic, storage}

// load is an amount of each resource.
type load [resources]float64

// maxBytes bounds a shard's size, so that the sum over a million shards fits 63 bits.
const maxBytes = 1 << 43

// signals is what the input says about single shards. The rest of the package sees shards only through it.
type signals struct {
	rate              []uint32 // the traffic to balance
	bytes             []uint64
	standby, standby2 []uint32
	age               []uint32
	stateful          bool // the type stores state on its nodes

	smoothed   bool    // rate is an average
	timed      bool    // rate is handler time
	leveled    bool    // rate is a metric
	dispersion float64 // the variance of an average shard's metric, where its level is 1
	perMessage float64 // one message a second in the unit of rate
	grain      float64 // likewise the message that its noise comes from, which is more if some are expensive
	trend      trend
	memo       *memo // nil in an allocation, and in a type that is too large

	expensive   bool // expensive messages make up much of rate
	unconfirmed bool // much handler time is left out of it, because the nodes' saturation does not bear it out

	connections   []uint32 // nil if there are none
	perConnection float64  // the part of an average shard's connections that one is

	owners    []uint32 // where each shard is, or is going
	pinned    bitset
	placement *pluginapi.Placement

	// These stand in for unknown figures: the means of the known ones.
	meanRate, meanBytes uint64
	// detours counts the figures that were unknown or a new peak, which take more fuel to sum up.
	detours int
}

func readSignals(s *pluginapi.Snapshot, set settings, m *memo) signals {
	g := signals{rate: s.Load.Rate, bytes: s.Load.Bytes, standby: s.Standby, standby2: s.Standby2, age: s.Load.Age,
		stateful: s.Load.Bytes != nil, perMessage: 1, grain: 1, owners: s.Owners, placement: s.Placement(), memo: m}
	if len(s.Busy)+len(s.Pinned) > 0 {
		g.anticipate(s)
	}
	g.readConnections(s)
	if levels := set.levels(s); levels != nil {
		g.rate, g.smoothed, g.leveled, g.trend.nodes = levels, true, true, make([]rates, len(s.Nodes))
		if m != nil {
			g.dispersion = noiseFactor * m.variance * shardsPerNode(s)
		}
		if len(s.Owners) > maxMemoShards { // it has only a sample
			g.memo = nil
		}
	} else if s.Load.RateSlow != nil {
		dispersion := m.dispersion()
		g.smoothed, g.perMessage, g.grain = true, smoothedUnit, smoothedUnit
		g.trend = readTrend(s, g.owners, dispersion)
		if g.timed = set.weighWork && s.Load.Work != nil; g.timed {
			g.rate, g.trend.lead, g.trend.fresh = s.Load.Work, 0, false
		} else {
			g.rate = g.trend.heading(&s.Load)
			if m.bursty() {
				g.rate, dispersion = m.forecast(g.rate, g.owners, len(s.Nodes))
			}
		}
		if set.weighDear && !g.timed && len(g.owners) <= maxTrendShards {
			g.addExpenses(s)
		}
		g.grain *= dispersion
	}
	if g.rate == nil {
		g.rate = make([]uint32, len(s.Owners))
	}
	if g.bytes == nil {
		g.bytes = make([]uint64, len(s.Owners))
	}
	return g
}

// anticipate counts busy and pinned shards where they are going.
func (g *signals) anticipate(s *pluginapi.Snapshot) {
	g.owners, g.pinned = append([]uint32(nil), s.Owners...), make(bitset, (len(s.Owners)+63)/64)
	for _, pin := range s.Pinned {
		g.pinned.set(pin.Shard)
		if g.owners[pin.Shard] != pluginapi.NoOwner {
			g.owners[pin.Shard] = uint32(pin.Node)
		}
	}
	for _, b := range s.Busy {
		if b.Target != pluginapi.NoTarget {
			g.owners[b.Shard] = uint32(b.Target)
		}
	}
}

// figures returns a shard's traffic and size, or estimates where they are unknown.
func (g *signals) figures(shard uint32) (rate, bytes uint64) {
	rate, bytes = uint64(g.rate[shard]), g.bytes[shard]
	if rate == uint64(pluginapi.UnknownLoad) {
		rate = g.meanRate
	}
	if bytes > maxBytes {
		if bytes == pluginapi.UnknownBytes {
			return rate, g.meanBytes
		}
		bytes = maxBytes
	}
	return rate, bytes
}

// estimated reports whether one of a shard's figures is unknown.
func (g *signals) estimated(shard uint32) bool {
	return g.rate[shard] == pluginapi.UnknownLoad || g.bytes[shard] == pluginapi.UnknownBytes
}

// movable reports whether a rebalance may move the shard.
func (g *signals) movable(shard uint32) bool { return g.placement.Movable(shard) }

// standbys are the indices of the nodes with a shard's in-sync standbys, or pluginapi.NoOwner.
type standbys [2]uint32

func (s *standbys) on(index int) bool { return s[0] == uint32(index) || s[1] == uint32(index) }

// findStandbys fills s in for a shard.
func (g *signals) findStandbys(s *standbys, shard uint32) {
	s[0], s[1] = pluginapi.NoOwner, pluginapi.NoOwner
	if int(shard) < len(g.standby) {
		s[0] = g.standby[shard]
	}
	if int(shard) < len(g.standby2) {
		s[1] = g.standby2[shard]
	}
}

// hasStandby reports whether a node holds an in-sync standby of a shard.
func (g *signals) hasStandby(index int, shard uint32) bool {
	var s standbys
	g.findStandbys(&s, shard)
	return s.on(index)
}

// tally sums up the shards of one node.
type tally struct {
	shards, rate, bytes       uint64
	batch                     uint64 // see oneShard
	peakRate, peakBytes       uint64 // of a single shard
	busiest, biggest          uint32 // the shards with those peaks
	unknownRate, unknownBytes uint64 // shards without that figure
}

// oneShard lets one addition count a shard and sum up its rate: the rates of a batch stay below it.
const oneShard, batchShards = 1 << 48, 1<<16 - 1

// tallies sums up the shards by node index, and sets the estimates.
func (g *signals) tallies(nodes int) []tally {
	all := make([]tally, nodes)
	for first := 0; first < len(g.owners); first += batchShards {
		g.tallyBatch(all, first, min(first+batchShards, len(g.owners)))
		for i := range all {
			t := &all[i]
			t.shards, t.rate, t.batch = t.shards+t.batch/oneShard, t.rate+t.batch%oneShard, 0
		}
	}
	g.estimate(all)
	return all
}

// tallyBatch visits every shard, so all that is rare lies behind one test: an unknown figure has all bits set, and so
// exceeds every peak.
func (g *signals) tallyBatch(all []tally, first, end int) {
	owners, detours := g.owners[:end], 0
	rates, sizes := g.rate[:len(owners)], g.bytes[:len(owners)]
	for i := uint(first); i < uint(len(owners)); i++ {
		owner := uint(owners[i])
		if owner >= uint(len(all)) {
			continue
		}
		t, rate, bytes := &all[owner], uint64(rates[i]), sizes[i]
		t.batch += oneShard + rate // adding first and correcting later takes fewer jumps
		t.bytes += bytes
		if rate > t.peakRate {
			detours++
			if rate == uint64(pluginapi.UnknownLoad) {
				t.unknownRate++
				t.batch -= rate
			} else {
				t.peakRate, t.busiest = rate, uint32(i)
			}
		}
		if bytes > t.peakBytes {
			detours++
			switch {
			case bytes <= maxBytes:
				t.peakBytes, t.biggest = bytes, uint32(i)
			case bytes == pluginapi.UnknownBytes:
				t.unknownBytes++
				t.bytes -= bytes
			default:
				t.bytes -= bytes - maxBytes
				t.peakBytes, t.biggest = maxBytes, uint32(i)
			}
		}
	}
	g.detours += detours
}

// estimate counts every unknown figure as the mean of the known ones.
func (g *signals) estimate(all []tally) {
	var rate, rated, bytes, sized uint64
	for i := range all {
		t := &all[i]
		rate, rated = rate+t.rate, rated+t.shards-t.unknownRate
		bytes, sized = bytes+t.bytes, sized+t.shards-t.unknownBytes
	}
	g.meanRate, g.meanBytes = rate/max(rated, 1), bytes/max(sized, 1)
	if g.leveled {
		g.grain = g.dispersion * float64(rate) / float64(max(rated, 1)) / slowVariance
	}
	if g.timed {
		messages := 0.0
		for i := range g.trend.nodes {
			messages += g.trend.nodes[i].slow
		}
		g.perMessage = max(float64(rate)*smoothedUnit/max(messages, smoothedUnit), 1)
		g.grain = g.perMessage
	}
	for i := range all {
		t := &all[i]
		if t.unknownRate > 0 {
			t.rate, t.peakRate = t.rate+t.unknownRate*g.meanRate, max(t.peakRate, g.meanRate)
		}
		if t.unknownBytes > 0 {
			t.bytes, t.peakBytes = t.bytes+t.unknownBytes*g.meanBytes, max(t.peakBytes, g.meanBytes)
		}
	}
}

type bitset []uint64

func (b bitset) set(i uint32)      { b[i>>6] |= 1 << (i & 63) }
func (b bitset) has(i uint32) bool { return b != nil && b[i>>6]>>(i&63)&1 != 0 }
