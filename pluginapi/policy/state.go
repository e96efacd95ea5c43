package policy

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

const (
	// defaultTolerance, in percent, covers figures that are 3 % off in either direction.
	defaultTolerance = 6
	// An idle shard counts as this part of an average one, so that idle shards are not all allocated to one node.
	idlePart = 64
	// Load below these figures for each node is mostly noise. It is padded evenly, so that counts take over.
	quietTraffic = 100_000  // 100 messages a second, whose one-minute average varies by up to 3 %
	quietKiB     = 64 << 10 // the tolerance of that is 4 MiB, which builtin:balanced ignores too
)

// A breach is a set of broken terms. A higher bit matters more, so breaches compare as numbers.
// The rules of Prefer have the bits between noShare and overLimit, and those of Require the bits from required up.
const (
	noShare   uint32 = 1 // Share leaves the node 0 percent
	overLimit        = noShare << (maxRules + 1)
	required         = overLimit << 1
	closed           = required << maxRules // the node takes no shard
	occupied         = closed << 1          // the node is not empty
)

const none = pluginapi.NoOwner

// column is one load of all shards.
type column struct {
	values      []uint32 // nil if each shard has the mean
	mean, total int64
	measured    bool      // so it is noisy
	used        []int64   // by node
	most        []int64   // by node, for a limit
	share       []float64 // by node, for a balanced load; 0 unless it is a candidate
	pad, whole  float64   // a shard's part of a balanced load is (value + pad) / whole
}

func (c *column) of(shard uint32) int64 {
	if c.values == nil || c.values[shard] == pluginapi.UnknownLoad {
		return c.mean
	}
	return int64(c.values[shard])
}

// state is a snapshot in the terms of a policy. It is all that the search and the goal have in common.
type state struct {
	*Policy
	s             *pluginapi.Snapshot
	p             *pluginapi.Placement
	at            []uint32 // each shard's owner, or the target of its handoff
	loads, limits []column
	measured      bool     // one of the loads is
	fails         []uint32 // by node, the rules that it does not match
	unknown       []bool   // by node, whether a figure of its shards is missing
	common        uint32   // the rules for all shards
	special       []uint32 // by shard, its other rules; nil if there are none
	kinds         []uint32 // the distinct sets of requirements that candidates fail
}

func newState(p *Policy, s *pluginapi.Snapshot) *state {
	t := &state{Policy: p, s: s, p: s.Placement(), at: slices.Clone(s.Owners), common: noShare}
	t.fails, t.unknown = make([]uint32, len(s.Nodes)), make([]bool, len(s.Nodes))
	p.Tolerance = cmp.Or(p.Tolerance, defaultTolerance)
	if len(p.Balance) == 0 {
		p.Balance = []Load{{Of: Shards}}
	}
	for _, b := range s.Busy {
		if b.Target != pluginapi.NoTarget {
			t.at[b.Shard] = uint32(b.Target)
		}
	}
	for _, l := range p.Balance {
		c := t.readLoad(l)
		t.loads, t.measured = append(t.loads, c), t.measured || c.measured
	}
	for _, l := range p.Limit {
		t.limits = append(t.limits, t.readLimit(l))
	}
	for i, r := range p.Require {
		t.readRule(r, required<<i)
	}
	for i, r := range p.Prefer {
		t.readRule(r, overLimit>>(i+1))
	}
	for i := 0; len(p.Require) > 0 && i < len(s.Candidates); i++ {
		failed := t.fails[s.Candidates[i]] &^ (required - 1)
		if !slices.Contains(t.kinds, failed) {
			t.kinds = append(t.kinds, failed)
		}
	}
	return t
}

// readValues returns the figure of each shard, or nil if there are none. Bytes are in KiB.
func (t *state) readValues(of string) []uint32 {
	switch of {
	case Shards:
		return nil
	case Traffic:
		return t.s.Load.RateSlow
	case Bytes:
		return inKiB(t.s.Load.Bytes)
	}
	values := t.s.Load.Metric(of)
	for n := 0; values == nil && n < len(t.unknown); n++ { // a new leader has not heard of any metric yet
		l := &t.s.Nodes[n].Load
		t.unknown[n] = t.unknown[n] || l.Shards.Known && !l.Rate.Known
	}
	return values
}

func inKiB(bytes []uint64) []uint32 {
	if bytes == nil {
		return nil
	}
	kib := make([]uint32, len(bytes))
	for shard, b := range bytes {
		if b >= 1<<41 && b != pluginapi.UnknownBytes {
			b = 1 << 41
		}
		kib[shard] = uint32(b >> 10) // unknown keeps all bits set
	}
	return kib
}

// readColumn sums a load by node, for only some shards if that is not nil. An unknown figure counts as the mean.
func (t *state) readColumn(of string, only func(uint32) bool) column {
	c := column{values: t.readValues(of)}
	if of == Shards {
		c.mean = 1
	}
	var ignored int64
	if only != nil {
		selected := make([]uint32, len(t.at))
		for shard := range selected {
			switch {
			case !only(uint32(shard)):
				ignored++
			case c.values != nil:
				selected[shard] = c.values[shard]
			default:
				selected[shard] = uint32(c.mean)
			}
		}
		c.values = selected
	}
	nodes, values, known := uint32(len(t.unknown)), c.values, int64(len(c.values))
	used, missing := make([]int64, nodes+1), make([]int64, nodes+1) // the last entry is for shards without an owner
	for shard, n := range t.at[:len(values)] {
		if v := values[shard]; v != pluginapi.UnknownLoad {
			used[min(n, nodes)] += int64(v)
		} else {
			missing[min(n, nodes)]++
		}
	}
	for n := range used {
		c.total, known = c.total+used[n], known-missing[n]
	}
	c.used, c.measured = used, of != Shards && c.total > 0
	if known > ignored {
		c.mean = c.total / (known - ignored)
	}
	c.total += c.mean * (int64(len(t.at)) - known)
	for n := range nodes {
		t.unknown[n] = t.unknown[n] || missing[n] > 0
		if values == nil {
			missing[n] = int64(t.p.Counts[n])
		}
		used[n] += c.mean * missing[n]
	}
	return c
}

func (t *state) readLoad(l Load) column {
	c, quiet := t.readColumn(l.Of, nil), int64(0)
	switch l.Of {
	case Traffic:
		quiet = quietTraffic
	case Bytes:
		quiet = quietKiB
	}
	whole := max(c.total, quiet*int64(len(t.s.Candidates)), 1) * (idlePart + 1)
	c.whole = float64(whole) / idlePart
	c.pad = float64(whole-c.total*idlePart) / float64(idlePart*max(len(t.at), 1))
	c.share = t.readShares(l)
	return c
}

// readShares divides a load among the pools of Share, and within each by capacity. Pool 0 has the other nodes.
func (t *state) readShares(l Load) []float64 {
	var capacity [maxLoads + 1]float64
	pool, share := make([]uint8, len(t.fails)), make([]float64, len(t.fails))
	for _, n := range t.s.Candidates {
		for i := 0; i < len(t.Share) && pool[n] == 0; i++ {
			if t.Share[i].Nodes(&t.s.Nodes[n]) {
				pool[n] = uint8(i + 1)
			}
		}
		share[n] = float64(l.capacity(&t.s.Nodes[n]))
		capacity[pool[n]] += share[n]
	}
	var percent [maxLoads + 1]uint64
	var total uint64 // of the pools that have a node
	for i, s := range t.Share {
		if capacity[i+1] > 0 {
			percent[i+1], total = s.Percent, total+s.Percent
		}
	}
	if capacity[0] > 0 {
		percent[0], total = 100-total, 100
	}
	for _, n := range t.s.Candidates {
		if percent[pool[n]] == 0 {
			t.fails[n] |= noShare
		}
		share[n] = share[n] * float64(max(percent[pool[n]], 1)) / (capacity[pool[n]] * float64(max(total, 1)))
	}
	return share
}

func (t *state) readLimit(l Limit) column {
	c := t.readColumn(l.Of, l.Shards)
	c.most = make([]int64, len(t.fails))
	shift, factor := 0, int64(1)
	switch l.Of {
	case Bytes:
		shift = 10
	case Traffic:
		factor = 1000
	}
	for _, n := range t.s.Candidates {
		c.most[n] = int64(min(l.Most(&t.s.Nodes[n])>>shift, 1<<46)) * factor
	}
	return c
}

// free returns how much more a node may take. A measured load leaves the tolerance free, or noise would push shards
// out again.
func (t *state) free(c *column, n int) int64 {
	if c.measured {
		return max(c.most[n]-c.most[n]*int64(t.Tolerance)/100-c.used[n], 0)
	}
	return max(c.most[n]-c.used[n], 0)
}

// isEmpty reports whether a node has nothing of a measured load with a limit.
func (t *state) isEmpty(n int) bool {
	for r := range t.limits {
		if t.limits[r].measured && t.limits[r].used[n] > 0 {
			return false
		}
	}
	return true
}

// needed returns how much an empty node must have free, so that a shard's move there lowers the excess over a limit.
func (c *column) needed(shard uint32, from int) int64 {
	amount := c.of(shard)
	return min(amount, max(amount-(c.used[from]-c.most[from]), 0)+1)
}

func (t *state) readRule(r Rule, bit uint32) {
	for _, n := range t.s.Candidates {
		if !r.Nodes(&t.s.Nodes[n]) {
			t.fails[n] |= bit
		}
	}
	if r.Shards == nil {
		t.common |= bit
		return
	}
	if t.special == nil {
		t.special = make([]uint32, len(t.at))
	}
	for shard := range t.special {
		if r.Shards(uint32(shard)) {
			t.special[shard] |= bit
		}
	}
}

func (t *state) rulesOf(shard uint32) uint32 {
	if t.special == nil {
		return t.common
	}
	return t.common | t.special[shard]
}

// isPlaceable reports whether some candidate meets the requirements among some rules. The policy must have one.
func (t *state) isPlaceable(rules uint32) bool {
	for _, failed := range t.kinds {
		if failed&rules == 0 {
			return true
		}
	}
	return false
}

// breach returns the terms that a shard breaks on the node that holds it.
func (t *state) breach(shard uint32, n int) uint32 {
	broken := t.rulesOf(shard) & t.fails[n]
	if broken >= required {
		return required
	}
	for i := range t.limits {
		if c := &t.limits[i]; c.used[n] > c.most[n] && c.of(shard) > 0 {
			return overLimit
		}
	}
	return broken
}

// explain says why a shard with a breach should move.
func explain(breach uint32) string {
	switch {
	case breach >= required:
		return "its node breaks a requirement"
	case breach >= overLimit:
		return "its node is over a limit"
	case breach > 0:
		return "another node is preferred"
	}
	return "balance"
}
