package pluginapi

import (
	"math/bits"
	"strconv"
	"unsafe"
)

// Validate checks what every strategy may rely on: nodes sorted by name without duplicates; candidates ascending
// without duplicates; indices that point at nodes and shards; columns as long as the owners. shards are those of an
// allocate. An error is a *DecodeError that names the value.
func (s *Snapshot) Validate(shards []uint32) error {
	limit := func(column []uint32) (limit uint32) {
		for _, o := range column {
			if o != NoOwner && o >= limit {
				limit = o + 1
			}
		}
		return limit
	}
	if err := s.validate(shards, limit(s.Owners), limit(s.Standby), limit(s.Standby2)); err != nil {
		return err
	}
	return nil
}

func invalid(path string, i int, msg string) *DecodeError {
	if i >= 0 {
		path += "[" + strconv.Itoa(i) + "]"
	}
	return &DecodeError{Path: path, Message: msg}
}

func outOf(kind string, got, n int) string {
	return kind + " " + strconv.Itoa(got) + " is out of range: there are " + strconv.Itoa(n)
}

func memoTooLong(n int) string {
	return strconv.Itoa(n) + " bytes are too many: at most " + strconv.Itoa(MaxMemo)
}

// validate takes one more than the highest index of each column, which the decoder knows already.
func (s *Snapshot) validate(shards []uint32, ownerLimit, standbyLimit, secondLimit uint32) *DecodeError {
	nodes, n := len(s.Nodes), len(s.Owners)
	if len(s.Memo) > MaxMemo {
		return invalid("memo", -1, memoTooLong(len(s.Memo)))
	}
	for i := 1; i < nodes; i++ {
		if nameLess(s.Nodes[i-1].Name, s.Nodes[i].Name) {
			continue
		}
		if s.Nodes[i].Name == s.Nodes[i-1].Name {
			return invalid("nodes", i, "two nodes have the name "+strconv.Quote(s.Nodes[i].Name))
		}
		return invalid("nodes", i, strconv.Quote(s.Nodes[i].Name)+" is not in its place: nodes are sorted by name")
	}
	for i, c := range s.Candidates {
		if c < 0 || c >= nodes {
			return invalid("candidates", i, outOf("node", c, nodes))
		}
		if i > 0 && c <= s.Candidates[i-1] {
			return invalid("candidates", i, "not ascending, or there twice")
		}
	}
	if uint64(ownerLimit) > uint64(nodes) {
		return invalid("owners", -1, outOf("node", int(ownerLimit-1), nodes))
	}
	if uint64(standbyLimit) > uint64(nodes) {
		return invalid("standby", -1, outOf("node", int(standbyLimit-1), nodes))
	}
	if uint64(secondLimit) > uint64(nodes) {
		return invalid("standby2", -1, outOf("node", int(secondLimit-1), nodes))
	}
	if err := s.validateColumns(); err != nil {
		return err
	}
	shardAt := func(path string, i int, shard uint32) *DecodeError {
		if uint64(shard) < uint64(n) {
			return nil
		}
		return invalid(path, i,
			"shard "+strconv.FormatUint(uint64(shard), 10)+" is out of range: there are "+strconv.Itoa(n))
	}
	for i, b := range s.Busy {
		if err := shardAt("busy", i, b.Shard); err != nil {
			return err
		}
		if b.Target != NoTarget && (b.Target < 0 || b.Target >= nodes) {
			return invalid("busy", i, outOf("node", b.Target, nodes))
		}
	}
	for i, w := range s.Waiting {
		if err := shardAt("waiting", i, w); err != nil {
			return err
		}
	}
	pinsAt := func(path string, pins []Pin) *DecodeError {
		for i, p := range pins {
			if err := shardAt(path, i, p.Shard); err != nil {
				return err
			}
			if p.Node < 0 || p.Node >= nodes {
				return invalid(path, i, outOf("node", p.Node, nodes))
			}
		}
		return nil
	}
	if err := pinsAt("pinned", s.Pinned); err != nil {
		return err
	}
	if err := pinsAt("joining", s.Joining); err != nil {
		return err
	}
	for i, shard := range shards {
		if err := shardAt("shards", i, shard); err != nil {
			return err
		}
	}
	return nil
}

// nameLess returns a < b. It compares eight bytes at a time where it can, which Go's runtime does not do in wasm.
func nameLess(a, b string) bool {
	n := min(len(a), len(b))
	if !readsWords || n < 8 {
		return a < b
	}
	p, q := unsafe.Pointer(unsafe.StringData(a)), unsafe.Pointer(unsafe.StringData(b))
	for i := 0; i < n; i += 8 {
		at := min(i, n-8) // the last word overlaps the one before
		if x, y := word(unsafe.Add(p, at)), word(unsafe.Add(q, at)); x != y {
			shift := bits.TrailingZeros64(x^y) & 56
			return byte(x>>shift) < byte(y>>shift)
		}
	}
	return len(a) < len(b)
}

// validateColumns checks that each column that is told has one element a shard.
func (s *Snapshot) validateColumns() *DecodeError {
	wrong := func(path string, got int) *DecodeError {
		return invalid(path, -1, "has "+strconv.Itoa(got)+" elements, owners has "+strconv.Itoa(len(s.Owners)))
	}
	if s.Standby != nil && len(s.Standby) != len(s.Owners) {
		return wrong("standby", len(s.Standby))
	}
	if s.Standby2 != nil && len(s.Standby2) != len(s.Owners) {
		return wrong("standby2", len(s.Standby2))
	}
	for _, c := range s.Load.columns() {
		if n := len(c.narrow) + len(c.wide); c.told() && n != len(s.Owners) {
			return wrong("load."+c.key, n)
		}
	}
	metrics := inKeyOrder(s.Load.Metrics)
	for i, m := range metrics {
		if len(m.Values) != len(s.Owners) {
			return wrong("load.metrics."+m.Name, len(m.Values))
		}
		if m.Scaled != nil && len(m.Scaled) != len(s.Owners) {
			return wrong("load.scaled."+m.Name+".values", len(m.Scaled))
		}
		if m.Scaled != nil && m.Scale == 0 {
			return invalid("load.scaled."+m.Name+".scale", -1, "want at least 1")
		}
		if i > 0 && m.Name == metrics[i-1].Name {
			return invalid("load.metrics."+m.Name, -1, "the key comes twice")
		}
	}
	return nil
}
