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
	// All that padding together is at most an eighth of an average node's load, so that it cannot fill a node.
	idlePart, idlePartPerNode = 64, 8
	// Load below these figures for each node is mostly noise. It is padded evenly, so that counts take over.
	quietTraffic = 100_000  // 100 messages a second, whose one-minute average varies by up to 3 %
	quietKiB     = 64 << 10 // the tolerance of that is 4 MiB, which builtin:balanced ignores too
	// rounding replaces the tolerance if nothing is measured. It keeps a tie from looking like a gain.
	rounding = 1e-9
	// fitPasses is how often fitPools looks for further nodes that reach a limit.
	fitPasses = 4
)

// A breach is a set of broken terms. A higher bit matters more, so breaches compare as numbers.
// Spread and Prefer have the bits between noShare and overLimit, and the rules of Require the bits from required up.
// With overLimit, the bits below it are those of the broken limits instead.
const (
	noShare    uint32 = 1 // the node has no capacity for the shard, or Share leaves it 0 percent
	overLimit         = noShare << (maxRules + 1)
	unmeasured        = overLimit << 1 // a figure of the node is unknown
	required          = unmeasured << 1
	closed            = required << maxRules // the node takes no shard
)

const none = pluginapi.NoOwner

// column is one load of all shards.
type column struct {
	name        string   // as in Load.Of
	values      []uint32 // nil if each shard has the mean
	mean, total int64
	measured    bool    // so it is noisy
	guessed     bool    // no figure is known
	used        []int64 // by node

	// For a balanced load.
	share      []float64 // by node; 0 unless it is a candidate
	idle       float64   // the part of pad that is for idle shards
	pad, whole float64   // a shard's part of the load is (value + pad) / whole
	zeroPad    float64   // replaces pad for a value of 0, if there are zeros
	zeros      []int     // by node, the shards with that value; nil if their pad is the same

	// For a limit.
	most     []int64           // by node
	leaving  []int64           // by node, what it still holds although used counts it at the target of a move
	meanFill float64           // of the permitted nodes together
	label    string            // for reasons
	ofHost   bool              // it is Snapshot.MaxShards
	only     func(uint32) bool // the shards that count; nil for all
	bit      uint32            // in a breach
	marginal bool              // noise decides whether all nodes together can meet it
	peers    uint32            // the limits that noise may rank above or below it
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
	actual, s     *pluginapi.Snapshot // in s, each shard with a reservation is on its way
	p             *pluginapi.Placement
	asked         []uint32 // the shards of an allocation
	at            []uint32 // each shard's owner, or the target of its handoff
	absent        []uint32 // the waiting shards without an owner, which are in no total, mean or goal
	present       int      // how many other shards there are
	loads, limits []column
	spreads       []spread
	hard          uint32   // the bits of the hard limits that have figures
	measured      bool     // one of the loads is
	fails         []uint32 // by node, the rules that it does not match
	lacks         []uint32 // by node, a bit for each load without a share there, unless that is all of them
	lacked        uint32   // those bits of all nodes
	unknown       []bool   // by node, whether the policy waits for a figure of its shards
	unknownHard   []bool   // likewise, of a hard limit
	known         uint64   // how many figures of metrics the shards have
	memo          memo
	common        uint32   // the rules for all shards
	special       []uint32 // by shard, its other rules; nil if there are none
	kinds         []uint32 // the distinct sets of requirements that candidates fail
	tiers         []uint32 // the distinct sets of rules for all shards that candidates fail
	tier          []int    // by candidate, an index of tiers
}

func newState(p *Policy, s *pluginapi.Snapshot, asked ...uint32) *state {
	t := &state{Policy: p, actual: s, memo: readMemo(s), asked: asked, at: slices.Clone(s.Owners), common: noShare}
	t.memo.dropFinished(s)
	s = t.memo.withReservations(s)
	t.s, t.p = s, s.Placement()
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
	t.absent = unownedAmong(s.Waiting, t.at)
	t.present = max(len(t.at)-len(t.absent), 0)
	for i, r := range p.Require {
		t.readRule(r, required<<i)
	}
	for i, r := range p.Prefer {
		t.readRule(r, overLimit>>(len(p.Spread)+i+1))
	}
	t.tier, t.lacks = make([]int, len(s.Nodes)), make([]uint32, len(s.Nodes))
	for _, n := range s.Candidates {
		t.tier[n] = intern(&t.tiers, t.fails[n]&t.common)
		if len(p.Require) > 0 {
			intern(&t.kinds, t.fails[n]&^(required-1))
		}
	}
	t.readLimits()
	for _, l := range p.Balance {
		c := t.readLoad(l)
		t.loads, t.measured = append(t.loads, c), t.measured || c.measured
	}
	t.combineLoads()
	for i, d := range p.Spread {
		t.spreads = append(t.spreads, t.readSpread(d, overLimit>>(i+1)))
	}
	t.awaitFigures()
	return t
}

//go:noinline
func unownedAmong(shards, at []uint32) []uint32 {
	for _, shard := range shards {
		if at[shard] != none {
			return slices.DeleteFunc(slices.Clone(shards), func(shard uint32) bool { return at[shard] != none })
		}
	}
	return shards
}

// intern returns the index of a value in a list, and appends it if it is new.
func intern(list *[]uint32, value uint32) int {
	i := slices.Index(*list, value)
	if i < 0 {
		i, *list = len(*list), append(*list, value)
	}
	return i
}

// readValues returns the figure of each shard, or nil if there are none. Bytes are in KiB, and a metric is scaled.
func (t *state) readValues(of string) []uint32 {
	switch of {
	case Shards:
		return nil
	case Traffic:
		return t.s.Load.RateSlow
	case Bytes:
		return inKiB(t.s.Load.Bytes)
	}
	values, _ := t.s.Load.Scaled(of)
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

// sumByNode adds up the known values, and counts the others. The last entries are for shards without an owner.
// Inside a larger function, this loop would cost more fuel.
//
//go:noinline
func sumByNode(values, at []uint32, used, missing []int64) {
	for shard, n := range at[:len(values)] {
		v := values[shard]
		if uint(n) < uint(len(used)) && v != pluginapi.UnknownLoad {
			used[n] += int64(v)
		} else if v != pluginapi.UnknownLoad {
			used[len(used)-1] += int64(v)
		} else {
			missing[min(n, uint32(len(used)-1))]++
		}
	}
}

// sumOf adds up the known values of some shards, and counts them.
//
//go:noinline
func sumOf(values, shards []uint32) (total, known int64) {
	for _, shard := range shards {
		if v := values[shard]; v != pluginapi.UnknownLoad {
			total, known = total+int64(v), known+1
		}
	}
	return total, known
}

// readColumn sums a load by node, for only some shards if that is not nil. An unknown figure counts as the mean.
// If the input lacks the load, each shard counts as 0, or with guess as 1.
func (t *state) readColumn(of string, only func(uint32) bool, guess bool) column {
	c := column{name: of, values: t.readValues(of), only: only, guessed: guess}
	if of == Shards || guess {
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
		for _, shard := range t.absent {
			ignored -= int64(bit(!only(shard)))
		}
		c.values = selected
	}
	nodes, values, known := uint32(len(t.unknown)), c.values, int64(len(c.values))
	used, missing := make([]int64, nodes+1), make([]int64, nodes+1)
	sumByNode(values, t.at, used, missing)
	for n := range used {
		c.total, known = c.total+used[n], known-missing[n]
	}
	if values != nil {
		total, count := sumOf(values, t.absent)
		c.total, known = max(c.total-total, 0), max(known-count, 0)
	}
	c.used, c.measured = used, of != Shards && !guess && c.total > 0
	if isMetric(of) && !guess {
		t.known += uint64(known - ignored)
	}
	if known > ignored {
		c.mean = c.total / (known - ignored)
	} else if values != nil {
		c.mean, c.guessed = 1, true // unknown is not 0
	}
	c.total += c.mean * (int64(t.present) - known)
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
	c := t.readColumn(l.Of, nil, false)
	c.share = t.readShares(l)
	var quiet int64
	switch l.Of {
	case Traffic:
		quiet = quietTraffic * t.nodesInUse()
	case Bytes:
		quiet = quietKiB * t.nodesInUse()
	}
	padded := max(c.total, quiet, 1)
	idle := float64(padded) / float64(max(idlePart, idlePartPerNode*len(t.s.Candidates)))
	c.whole, c.pad = float64(padded)+idle, (float64(padded-c.total)+idle)/float64(max(t.present, 1))
	c.idle = idle / float64(max(t.present, 1))
	return c
}

// combineLoads lets a node with little or no share of one load take shards that have only the others. Their padding
// would fill the node, so it shrinks by as much as the share is smaller than the node's largest.
func (t *state) combineLoads() {
	all, scale := uint32(1)<<len(t.loads)-1, [maxLoads]float64{1, 1, 1, 1}
	for _, n := range t.s.Candidates {
		if t.lacks[n] == all {
			t.fails[n], t.lacks[n] = t.fails[n]|noShare, 0
		} else if all > 1 {
			t.lacked |= t.lacks[n]
			var largest float64
			for r := range t.loads {
				if share := t.loads[r].share[n]; share > largest {
					largest = share
				}
			}
			for r := range t.loads {
				if ratio := t.loads[r].share[n] / largest; ratio < scale[r] {
					scale[r] = ratio
				}
			}
		}
	}
	for r := range t.loads {
		c := &t.loads[r]
		if scale[r] == 1 || c.values == nil {
			continue
		}
		c.zeroPad, c.zeros = c.pad-c.idle+float64(c.idle*scale[r]), make([]int, len(t.fails))
		if t.lacked>>r&1 != 0 {
			c.zeroPad = c.pad * scale[r] // also that of a quiet load
		}
		for shard, v := range c.values {
			if n := t.at[shard]; (v == 0 || v == pluginapi.UnknownLoad && c.mean == 0) && n != none {
				c.zeros[n]++
			}
		}
	}
}

// loadsOf returns a bit for each load that a shard has.
func (t *state) loadsOf(shard uint32) (loads uint32) {
	for r := range t.loads {
		if t.loads[r].of(shard) > 0 {
			loads |= 1 << r
		}
	}
	return loads
}

// noShareIf returns noShare if a set of loads is not empty. A branch would cost more fuel.
func noShareIf(loads uint32) uint32 { return (loads + 1<<maxLoads - 1) >> maxLoads }

// brokenRules returns the rules and spreads that a shard breaks on a node.
func (t *state) brokenRules(shard uint32, n int) uint32 {
	broken := t.rulesOf(shard) & t.fails[n]
	if t.lacks[n] != 0 {
		broken |= noShareIf(t.loadsOf(shard) & t.lacks[n])
	}
	for k := range t.spreads {
		if d := &t.spreads[k]; d.isFull(shard, t.at[shard], d.domain[n]) {
			broken |= d.bit
		}
	}
	return broken
}

// margin returns the part by which a move must gain.
func (t *state) margin(measured bool) float64 {
	if measured {
		return float64(t.Tolerance) / 100
	}
	return rounding
}

// level returns the multiple of its share of a load that a node holds.
func (t *state) level(c *column, n int) float64 {
	padding := float64(c.pad * float64(t.p.Counts[n]))
	if c.zeros != nil {
		padding = float64(c.pad*float64(t.p.Counts[n]-c.zeros[n])) + float64(c.zeroPad*float64(c.zeros[n]))
	}
	return (float64(c.used[n]) + padding) / c.whole / c.share[n]
}

// meanLevels returns for each tier the levels at which its nodes would be even.
func (t *state) meanLevels() [][maxLoads]float64 {
	means := make([][maxLoads]float64, len(t.tiers))
	for r := range t.loads {
		c, shares := &t.loads[r], make([]float64, len(t.tiers))
		for _, n := range t.s.Candidates {
			means[t.tier[n]][r] += float64(t.level(c, n) * c.share[n])
			shares[t.tier[n]] += c.share[n]
		}
		for k, share := range shares {
			means[k][r] /= share
		}
	}
	return means
}

// nodesInUse counts the candidates that the rules and the capacities of the next load favour, and those of the tiers to
// which a limit has sent shards.
func (t *state) nodesInUse() (count int64) {
	least, spilled := closed, make([][2]bool, len(t.tiers))
	for _, n := range t.s.Candidates {
		lacks := t.lacks[n] >> len(t.loads)
		failed := t.fails[n]&t.common | lacks
		least = min(least, failed)
		if len(t.limits) > 0 && failed < required && t.p.Counts[n] > 0 {
			spilled[t.tier[n]][lacks] = true
		}
	}
	for _, n := range t.s.Candidates {
		lacks := t.lacks[n] >> len(t.loads)
		if t.fails[n]&t.common|lacks == least || spilled[t.tier[n]][lacks] {
			count++
		}
	}
	return count
}

// pools are those of Share in one tier. Pool 0 has the other nodes.
type pools struct {
	capacity [maxLoads + 1]float64
	percent  [maxLoads + 1]uint64
	sum      float64 // of the capacities
	total    uint64  // of the percentages of the pools that have a node
}

// readShares divides a load among the tiers by capacity, within each among the pools of Share, and within each pool by
// capacity again. Nodes compete only within their tier, so the others must not count.
func (t *state) readShares(l Load) []float64 {
	var all float64
	tiers, pool, share := make([]pools, len(t.tiers)), make([]uint8, len(t.fails)), make([]float64, len(t.fails))
	least := uint64(1) // if no node has capacity, all are equal
	if slices.ContainsFunc(t.s.Candidates, func(n int) bool { return l.capacity(&t.s.Nodes[n]) > 0 }) {
		least = 0
	}
	for _, n := range t.s.Candidates {
		for i := 0; i < len(t.Share) && pool[n] == 0; i++ {
			if t.Share[i].Nodes(&t.s.Nodes[n]) {
				pool[n] = uint8(i + 1)
			}
		}
		p := &tiers[t.tier[n]]
		share[n] = float64(max(l.capacity(&t.s.Nodes[n]), least))
		p.capacity[pool[n]] += share[n]
		p.sum, all = p.sum+share[n], all+share[n]
	}
	for k := range tiers {
		p := &tiers[k]
		for i, s := range t.Share {
			if p.capacity[i+1] > 0 {
				p.percent[i+1], p.total = s.Percent, p.total+s.Percent
			}
		}
		if p.capacity[0] > 0 {
			p.percent[0], p.total = 100-p.total, 100
		}
	}
	if len(t.Share) > 0 && len(t.limits) > 0 {
		t.fitPools(tiers, pool, share)
	}
	for _, n := range t.s.Candidates {
		p := &tiers[t.tier[n]]
		own := p.percent[pool[n]]
		if own == 0 || share[n] == 0 {
			t.lacks[n] |= 1 << len(t.loads)
		}
		if share[n] == 0 { // a higher term may still send it shards
			share[n] = 1 / (100 * all)
			continue
		}
		share[n] = share[n] * float64(max(own, 1)) / (p.capacity[pool[n]] * float64(max(p.total, 1))) * (p.sum / all)
	}
	return share
}

// mostParts returns for each candidate the part of its tier's load that limits on Shards allow it. Unused shards
// do not count. Nor do measured limits, whose noise would change the shares.
func (t *state) mostParts() []float64 {
	most := slices.Repeat([]float64{1}, len(t.fails))
	var inUse int64
	for _, count := range t.p.Counts {
		inUse += int64(count)
	}
	for _, shard := range t.asked {
		if t.at[shard] == none {
			inUse++
		}
	}
	for r := range t.limits {
		c := &t.limits[r]
		if c.name != Shards || c.only != nil {
			continue
		}
		held, unplaced := make([]int64, len(t.tiers)), inUse
		for _, n := range t.s.Candidates {
			held[t.tier[n]] += c.used[n]
			unplaced -= c.used[n]
		}
		for _, n := range t.s.Candidates {
			if load := held[t.tier[n]] + unplaced; load > 0 {
				most[n] = min(most[n], float64(c.most[n])/float64(load))
			}
		}
	}
	return most
}

// fitPools lowers the capacity of each pool until its other nodes get what a limit keeps off some.
func (t *state) fitPools(tiers []pools, pool []uint8, capacity []float64) {
	most := t.mostParts()
	for range fitPasses {
		open, full := make([]float64, len(tiers)*(maxLoads+1)), make([]float64, len(tiers)*(maxLoads+1))
		for _, n := range t.s.Candidates {
			p, k := &tiers[t.tier[n]], t.tier[n]*(maxLoads+1)+int(pool[n])
			part := most[n] * float64(max(p.total, 1)) / float64(max(p.percent[pool[n]], 1)) // of its pool's load
			if capacity[n] > part*p.capacity[pool[n]] {
				full[k] += part
			} else {
				open[k] += capacity[n]
			}
		}
		for k := range open {
			if open[k] > 0 && full[k] < 1 {
				tiers[k/(maxLoads+1)].capacity[k%(maxLoads+1)] = open[k] / (1 - full[k])
			}
		}
	}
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
	broken := t.brokenRules(shard, n)
	if broken >= required {
		return required
	}
	var over uint32
	for i := range t.limits {
		if c := &t.limits[i]; c.used[n] > c.most[n] && c.of(shard) > 0 {
			over |= c.bit
		}
	}
	return withLimits(broken, over)
}

// withLimits adds some broken limits to a breach. Preferences then no longer count.
func withLimits(breach, limits uint32) uint32 {
	if limits == 0 {
		return breach
	}
	return breach&^(overLimit-1) | overLimit | limits
}
