package leastshard

import "github.com/droverhq/drover/pluginapi"

// A rebalance chooses for so many moves, and among so many shards. Then the default fuel suffices for the largest type.
const (
	mostChosen   = 1024
	mostSurveyed = 16_384
)

// cheapen puts into each move the shard of its source that has the least to copy: one whose standby is on the target,
// else the one with the fewest bytes, else the lowest. A shard of unknown size counts as the largest.
func (r *rebalance) cheapen(moves []pluginapi.Move) {
	s := r.s
	if s.Standby == nil && s.Load.Bytes == nil {
		return
	}
	planned := make([]bool, len(s.Owners))
	for _, m := range moves {
		planned[m.Shard] = true
	}
	moves = moves[:min(len(moves), mostChosen)]
	c := newChoice(s, moves)
	for _, m := range moves { // these are enough, whatever the survey finds
		c.consider(s, uint(m.Shard))
	}
	c.survey(s, r.p, planned)

	// Standbys go first, so that no other move takes their shards.
	taken := make([]bool, len(s.Owners))
	var rest []*pluginapi.Move
	for i := range moves {
		m := &moves[i]
		if ready := c.sources[s.Owners[m.Shard]].ready[c.column[m.Target]]; len(ready.kept) > 0 {
			m.Shard = ready.next()
			taken[m.Shard] = true
		} else {
			rest = append(rest, m)
		}
	}
	for _, m := range rest {
		all := &c.sources[s.Owners[m.Shard]].all
		m.Shard = all.next()
		for taken[m.Shard] {
			m.Shard = all.next()
		}
	}
}

// choice holds the shards that the moves of a plan may take.
type choice struct {
	sources []*offer // by node index; nil for a node that gives nothing
	column  []int    // by node index: a target's place in offer.ready, from 1; 0 for other nodes
}

// offer is what one source has to give.
type offer struct {
	all   smallest    // as many as it has moves
	ready []*smallest // for each of its targets, those whose standby is there; as many as it has moves to there
}

func newChoice(s *pluginapi.Snapshot, moves []pluginapi.Move) *choice {
	c := &choice{sources: make([]*offer, len(s.Nodes)), column: make([]int, len(s.Nodes))}
	targets := 0
	for _, m := range moves {
		if c.column[m.Target] == 0 {
			targets++
			c.column[m.Target] = targets
		}
	}
	for _, m := range moves {
		source, column := s.Owners[m.Shard], c.column[m.Target]
		if c.sources[source] == nil {
			c.sources[source] = &offer{ready: make([]*smallest, 1+targets)}
		}
		o := c.sources[source]
		if o.ready[column] == nil {
			o.ready[column] = new(smallest)
		}
		o.all.widen()
		o.ready[column].widen()
	}
	return c
}

// survey considers the shards that are not planned yet. It goes through them in long strides. That makes a fair sample
// of a large type, and if sizes fall from shard to shard, not every shard displaces another.
func (c *choice) survey(s *pluginapi.Snapshot, p *pluginapi.Placement, planned []bool) {
	n := uint(len(s.Owners))
	step, at := stride(n), uint(s.Seed%uint64(n))
	for range min(n, mostSurveyed) {
		at = (at + step) % n
		owner := s.Owners[at]
		if owner != pluginapi.NoOwner && c.sources[owner] != nil && !planned[at] && p.Movable(uint32(at)) {
			c.consider(s, at)
		}
	}
}

// consider puts a shard into the offer of its owner, if it is small enough.
func (c *choice) consider(s *pluginapi.Snapshot, shard uint) {
	o, this := c.sources[s.Owners[shard]], sized{shard: shard}
	if s.Load.Bytes != nil {
		this.bytes = s.Load.Bytes[shard]
	}
	if this.less(o.all.bar) {
		o.all.add(this)
	}
	if s.Standby == nil || s.Standby[shard] == pluginapi.NoOwner {
		return
	}
	if ready := o.ready[c.column[s.Standby[shard]]]; ready != nil && this.less(ready.bar) {
		ready.add(this)
	}
}

// stride returns a step near the golden section of n that has no divisor in common with it, and so visits all of n.
func stride(n uint) uint {
	for step := uint(uint64(n) * 618_034 / 1_000_000); ; step++ {
		a, b := n, step
		for b != 0 {
			a, b = b, a%b
		}
		if a == 1 {
			return step
		}
	}
}

// sized is a shard with its size.
type sized struct {
	bytes uint64
	shard uint
}

func (a sized) less(b sized) bool {
	return a.bytes <= b.bytes && (a.bytes < b.bytes || a.shard < b.shard)
}

// smallest keeps the smallest of the shards that it is given, and then hands them out. To sort all shards of a large
// type would take more fuel than a call has.
type smallest struct {
	room   int
	bar    sized   // only what is less is worth adding
	kept   []sized // once it is full, a heap with the largest on top
	sorted bool    // kept is ascending: next has been called
}

// widen makes room for one more, before any is added.
func (h *smallest) widen() {
	h.room++
	h.bar = sized{bytes: pluginapi.UnknownBytes, shard: ^uint(0)}
}

// add keeps a shard that is less than the bar.
func (h *smallest) add(s sized) {
	if len(h.kept) == h.room {
		sink(h.kept, 0, s)
	} else if h.kept = append(h.kept, s); len(h.kept) == h.room {
		heapify(h.kept)
	} else {
		return
	}
	h.bar = h.kept[0]
}

// next hands out the smallest shard that is left.
func (h *smallest) next() uint32 {
	if !h.sorted {
		h.sorted = true
		heapify(h.kept)
		for end := len(h.kept) - 1; end > 0; end-- {
			largest := h.kept[0]
			sink(h.kept[:end], 0, h.kept[end])
			h.kept[end] = largest
		}
	}
	first := h.kept[0]
	h.kept = h.kept[1:]
	return uint32(first.shard)
}

func heapify(heap []sized) {
	for i := len(heap)/2 - 1; i >= 0; i-- {
		sink(heap, i, heap[i])
	}
}

// sink replaces element i of a heap by s, and moves s down to its place.
func sink(heap []sized, i int, s sized) {
	for child := 2*i + 1; child < len(heap); child = 2*i + 1 {
		if child+1 < len(heap) && heap[child].less(heap[child+1]) {
			child++
		}
		if !s.less(heap[child]) {
			break
		}
		heap[i], i = heap[child], child
	}
	heap[i] = s
}
