package pluginapi

import (
	"math"
	"math/bits"
)

// AppendInput appends the input of one call to dst: the snapshot and, for OpAllocate, the shards that need a home. It
// makes no allocation once dst is large enough and tags and metrics are in the order of SortTags. The same
// snapshot always gives the same bytes. It trusts the snapshot; Validate tells whether the decoder would take it.
func AppendInput(dst []byte, op Op, s *Snapshot, shards []uint32) []byte {
	return (*Parts)(nil).AppendInput(dst, op, s, shards)
}

// AppendInput is the function of that name for only these parts. Required keys that it leaves out are empty.
func (p *Parts) AppendInput(dst []byte, op Op, whole *Snapshot, shards []uint32) []byte {
	s := p.NarrowShards(whole)
	// Keys in the order of RFC 8949, 4.2.1: by length, then bytewise.
	n := uint64(11)
	for _, there := range [...]bool{
		op == OpAllocate, len(s.Waiting) > 0, len(s.Pinned) > 0, s.Standby != nil, s.Load.any(), s.Config != nil,
		len(s.Joining) > 0, s.Standby2 != nil, len(s.Memo) > 0, s.Stoppable, s.MaxShards > 0,
	} {
		if there {
			n++
		}
	}
	dst = appendHead(dst, majorMap, n)
	dst = appendUint(appendText(dst, "v"), Version)
	dst = appendText(appendText(dst, "op"), op.String())
	dst = appendUint(appendText(dst, "now"), s.Now)
	dst = appendHead(appendText(dst, "busy"), majorArray, uint64(len(s.Busy)))
	for _, b := range s.Busy {
		dst = appendUint(appendHead(dst, majorArray, 2), uint64(b.Shard))
		dst = appendTarget(dst, b.Target)
	}
	if s.Load.any() {
		dst = s.Load.append(appendText(dst, "load"))
	}
	if len(s.Memo) > 0 {
		dst = appendBytes(appendText(dst, "memo"), s.Memo)
	}
	dst = appendUint(appendText(dst, "seed"), s.Seed)
	dst = appendText(appendText(dst, "type"), s.Type)
	dst = appendHead(appendText(dst, "nodes"), majorArray, uint64(len(s.Nodes)))
	var narrowed Node
	for i := range s.Nodes {
		n, figures := &s.Nodes[i], allFigures
		if p != nil {
			p.copyNode(&narrowed, n)
			n, figures = &narrowed, p.figures
		}
		dst = n.append(dst, figures)
	}
	if s.Config != nil {
		dst = appendText(dst, "config")
		if len(s.Config) == 0 {
			dst = appendHead(dst, majorMap, 0)
		}
		dst = append(dst, s.Config...)
	}
	dst = appendHead(appendText(dst, "limits"), majorMap, 1+min(s.Fuel, 1)+min(s.Memory, 1))
	if s.Fuel > 0 {
		dst = appendUint(appendText(dst, "fuel"), s.Fuel)
	}
	dst = appendUint(appendText(dst, "moves"), s.MaxMoves)
	if s.Memory > 0 {
		dst = appendUint(appendText(dst, "memory"), s.Memory)
	}
	dst = appendColumn(appendText(dst, "owners"), s.Owners, len(s.Nodes))
	if len(s.Pinned) > 0 {
		dst = appendPins(appendText(dst, "pinned"), s.Pinned)
	}
	if op == OpAllocate {
		dst = appendUint32s(appendText(dst, "shards"), shards)
	}
	if len(s.Joining) > 0 {
		dst = appendPins(appendText(dst, "joining"), s.Joining)
	}
	if s.Standby != nil {
		dst = appendColumn(appendText(dst, "standby"), s.Standby, len(s.Nodes))
	}
	if len(s.Waiting) > 0 {
		dst = appendUint32s(appendText(dst, "waiting"), s.Waiting)
	}
	dst = appendUint(appendText(dst, "revision"), s.Revision)
	if s.Standby2 != nil {
		dst = appendColumn(appendText(dst, "standby2"), s.Standby2, len(s.Nodes))
	}
	if s.Stoppable {
		dst = append(appendText(dst, "stoppable"), simpleTrue)
	}
	dst = appendHead(appendText(dst, "candidates"), majorArray, uint64(len(s.Candidates)))
	for _, c := range s.Candidates {
		dst = appendUint(dst, uint64(c))
	}
	if s.MaxShards > 0 {
		dst = appendUint(appendText(dst, "max_shards"), s.MaxShards)
	}
	return dst
}

func appendPins(dst []byte, pins []Pin) []byte {
	dst = appendHead(dst, majorArray, uint64(len(pins)))
	for _, p := range pins {
		dst = appendUint(appendHead(dst, majorArray, 2), uint64(p.Shard))
		dst = appendUint(dst, uint64(p.Node))
	}
	return dst
}

// appendColumn appends node indices in the narrowest form in which all bits set can still mean none.
func appendColumn(dst []byte, column []uint32, nodes int) []byte {
	if nodes < math.MaxUint16 {
		return appendUint16s(dst, column)
	}
	return appendUint32s(dst, column)
}

// append encodes a node with those of its known figures whose bit is set.
func (n *Node) append(dst []byte, set uint32) []byte {
	var known uint32
	for ; set != 0; set &= set - 1 {
		i := bits.TrailingZeros32(set)
		if n.Load.figure(i).Known {
			known |= 1 << i
		}
	}
	figures := uint64(bits.OnesCount32(known) + min(len(n.Metrics), 1))
	keys := uint64(7)
	for _, there := range [...]bool{figures > 0, len(n.Tags) > 0, n.Zone != "", !n.Coord.IsZero()} {
		if there {
			keys++
		}
	}
	dst = appendHead(dst, majorMap, keys)
	dst = appendText(appendKey(dst, "addr"), n.Addr)
	if figures > 0 {
		dst = appendHead(appendKey(dst, "load"), majorMap, figures)
		const beforeMetrics = 1<<figuresBeforeMetrics - 1
		dst = n.Load.appendFigures(dst, known&beforeMetrics)
		if len(n.Metrics) > 0 {
			dst = appendHead(appendKey(dst, "metrics"), majorMap, uint64(len(n.Metrics)))
			for _, m := range inKeyOrder(n.Metrics) {
				dst = appendUint(appendText(dst, m.Name), m.Value)
			}
		}
		dst = n.Load.appendFigures(dst, known&^beforeMetrics)
	}
	dst = appendText(appendKey(dst, "name"), n.Name)
	if len(n.Tags) > 0 {
		dst = appendHead(appendKey(dst, "tags"), majorMap, uint64(len(n.Tags)))
		for _, t := range inKeyOrder(n.Tags) {
			dst = appendText(appendText(dst, t.Key), t.Value)
		}
	}
	if n.Zone != "" {
		dst = appendText(appendKey(dst, "zone"), n.Zone)
	}
	if !n.Coord.IsZero() {
		dst = n.Coord.append(appendKey(dst, "coord"))
	}
	dst = appendHead(appendKey(dst, "roles"), majorArray, uint64(len(n.Roles)))
	for _, role := range n.Roles {
		dst = appendText(dst, role)
	}
	dst = appendKey(appendKey(dst, "state"), n.State.String())
	dst = appendUint(appendKey(dst, "weight"), n.Weight)
	dst = appendText(appendKey(dst, "version"), n.Version)
	return appendText(appendKey(dst, "incarnation"), n.Incarnation)
}

// appendFigures appends those whose bit is set.
func (l *NodeLoad) appendFigures(dst []byte, set uint32) []byte {
	for ; set != 0; set &= set - 1 {
		i := bits.TrailingZeros32(set)
		dst = appendUint(appendKey(dst, loadKeys[i].name), l.figure(i).Value)
	}
	return dst
}

const (
	loadFigures         = 22 // the number of fields of NodeLoad
	figuresBeforeShards = 11
	allFigures          = uint32(1<<loadFigures - 1)

	// How many figures of a node, and columns of the shards, have a key that sorts before "metrics".
	figuresBeforeMetrics = 13
	columnsBeforeMetrics = 6
)

type loadField struct {
	key    string
	figure *Figure
}

// fields lists the figures in the order of their encoded keys.
func (l *NodeLoad) fields() [loadFigures]loadField {
	return [...]loadField{
		{"cpu", &l.CPU}, {"mem", &l.Mem}, {"busy", &l.Busy}, {"disk", &l.Disk}, {"rate", &l.Rate}, {"read", &l.Read},
		{"work", &l.Work}, {"bytes", &l.Bytes}, {"delay", &l.Delay}, {"depth", &l.Depth}, {"write", &l.Write},
		{"shards", &l.Shards}, {"handled", &l.Handled}, {"diskfree", &l.DiskFree}, {"entities", &l.Entities},
		{"failures", &l.Failures}, {"rate_fast", &l.RateFast}, {"rate_slow", &l.RateSlow},
		{"other_rate", &l.OtherRate}, {"other_work", &l.OtherWork}, {"other_bytes", &l.OtherBytes},
		{"service_time", &l.ServiceTime},
	}
}

func (c Coord) append(dst []byte) []byte {
	dst, room := typedArray(dst, tagFloat64, len(c.Vec)+3, 8)
	for i, v := range c.Vec {
		putLE64(room[8*i:], math.Float64bits(v))
	}
	for i, v := range [...]float64{c.Error, c.Adjustment, c.Height} {
		putLE64(room[8*(len(c.Vec)+i):], math.Float64bits(v))
	}
	return dst
}

// loadColumn is a column of ShardLoads. Only one of narrow and wide is set.
type loadColumn struct {
	key    string
	narrow []uint32
	wide   []uint64
}

func (c *loadColumn) told() bool { return c.narrow != nil || c.wide != nil }

// columns lists the columns in the order of their encoded keys.
func (l *ShardLoads) columns() [9]loadColumn {
	return [...]loadColumn{
		{key: "age", narrow: l.Age}, {key: "rate", narrow: l.Rate}, {key: "read", narrow: l.Read},
		{key: "work", narrow: l.Work}, {key: "bytes", wide: l.Bytes}, {key: "write", narrow: l.Write},
		{key: "entities", narrow: l.Entities}, {key: "rate_fast", narrow: l.RateFast},
		{key: "rate_slow", narrow: l.RateSlow},
	}
}

func (l *ShardLoads) count() (n uint64) {
	for _, c := range l.columns() {
		if c.told() {
			n++
		}
	}
	return n + uint64(min(len(l.Metrics), 1)) + min(l.countScaled(), 1)
}

func (l *ShardLoads) any() bool { return l.count() > 0 }

func (l *ShardLoads) append(dst []byte) []byte {
	dst = appendHead(dst, majorMap, l.count())
	for i, c := range l.columns() {
		if i == columnsBeforeMetrics && l.HasFractions() {
			dst = l.appendScaled(appendText(dst, "scaled"))
		}
		if i == columnsBeforeMetrics && len(l.Metrics) > 0 {
			dst = appendHead(appendText(dst, "metrics"), majorMap, uint64(len(l.Metrics)))
			for _, m := range inKeyOrder(l.Metrics) {
				dst = appendUint32s(appendText(dst, m.Name), m.Values)
			}
		}
		switch {
		case c.wide != nil:
			dst = appendUint64s(appendText(dst, c.key), c.wide)
		case c.narrow != nil:
			dst = appendUint32s(appendText(dst, c.key), c.narrow)
		}
	}
	return dst
}
