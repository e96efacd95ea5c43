package pluginapi

import (
	"slices"
	"strconv"
)

// Input is a decoded input.
type Input struct {
	Op       Op
	Snapshot Snapshot
	Shards   []uint32 // of OpAllocate: the shards that need a home
}

// DecodeInput reads an input, and checks it as Validate does. An error is a *DecodeError. Nothing of the result shares
// data's memory.
func DecodeInput(data []byte) (*Input, error) { return decodeInput(data, false) }

// The keys that an input must have. The bit of each is its place here; field sets it.
var required = [...]string{
	"v", "op", "now", "busy", "seed", "type", "nodes", "limits", "owners", "revision", "candidates",
}

func decodeInput(data []byte, alias bool) (*Input, error) {
	r := &reader{data: data, alias: alias}
	d := inputDecoder{reader: r, in: &Input{}}
	if err := r.fields(d.field); err != nil {
		return nil, err
	}
	if err := r.end(); err != nil {
		return nil, err
	}
	for i, key := range required {
		if d.got&(1<<i) == 0 {
			return nil, atKey(r.fail("the key is missing"), key)
		}
	}
	if d.in.Op == OpAllocate && d.in.Shards == nil {
		return nil, atKey(r.fail("the key is missing"), "shards")
	}
	if d.in.Op == OpRebalance && d.in.Shards != nil {
		return nil, atKey(r.fail("only allocate has shards"), "shards")
	}
	if !slices.IsSorted(d.in.Snapshot.Candidates) {
		slices.Sort(d.in.Snapshot.Candidates)
	}
	if err := d.in.Snapshot.validate(d.in.Shards, d.ownerLimit, d.standbyLimit, d.secondLimit); err != nil {
		err.Offset = len(data)
		return nil, err
	}
	return d.in, nil
}

type inputDecoder struct {
	*reader
	in                                    *Input
	got                                   uint16
	ownerLimit, standbyLimit, secondLimit uint32

	// See decode_node.go.
	padded     []byte // the input from paddedFrom on, with a capacity of quickMargin more
	paddedFrom int
	wrong      uint64 // not 0 if the node is not as hosts write it
	nodes      int    // how many the input announces
	roles      []string
	tagPool    []Tag
	metrics    []NodeMetric
}

func (d *inputDecoder) field(key string) (err error) {
	s := &d.in.Snapshot
	switch key {
	case "v":
		d.got |= 1 << 0
		var v uint64
		if v, err = d.uint(); err == nil && v != Version {
			return d.fail("contract version " + strconv.FormatUint(v, 10) + " is not known here, only " +
				strconv.Itoa(Version))
		}
	case "op":
		d.got |= 1 << 1
		var op string
		if op, err = d.text(); err != nil {
			return err
		}
		switch op {
		case OpAllocate.String():
			d.in.Op = OpAllocate
		case OpRebalance.String():
			d.in.Op = OpRebalance
		default:
			return d.fail("want allocate or rebalance, got " + strconv.Quote(op))
		}
	case "now":
		d.got |= 1 << 2
		s.Now, err = d.uint()
	case "busy":
		d.got |= 1 << 3
		s.Busy = make([]Busy, 0, d.count(leastPair))
		err = d.list(func() error {
			shard, node, err := d.pair(true)
			s.Busy = append(s.Busy, Busy{Shard: shard, Target: node})
			return err
		})
	case "load":
		err = d.shardLoads(&s.Load)
	case "memo":
		s.Memo, err = d.memo()
	case "stoppable":
		s.Stoppable, err = d.boolean()
	case "max_shards":
		s.MaxShards, err = d.uint()
	case "seed":
		d.got |= 1 << 4
		s.Seed, err = d.uint()
	case "type":
		d.got |= 1 << 5
		s.Type, err = d.text()
	case "nodes":
		d.got |= 1 << 6
		s.Nodes, err = d.nodeList()
	case "config":
		var raw []byte
		if raw, err = d.raw(); err == nil {
			s.Config = raw
			if !d.alias {
				s.Config = slices.Clone(raw)
			}
		}
	case "limits":
		d.got |= 1 << 7
		found := false
		err = d.fields(func(key string) (err error) {
			switch key {
			case "fuel":
				s.Fuel, err = d.uint()
			case "memory":
				s.Memory, err = d.uint()
			case "moves":
				found = true
				s.MaxMoves, err = d.uint()
			default:
				err = d.skip(0)
			}
			return err
		})
		if err == nil && !found {
			err = atKey(d.fail("the key is missing"), "moves")
		}
	case "owners":
		d.got |= 1 << 8
		var counts []int
		s.Owners, counts, d.ownerLimit, err = d.owners(len(s.Nodes), true)
		if d.alias { // only a guest's snapshot is sure to stay as it is
			s.counted = counts
		}
	case "pinned":
		s.Pinned, err = d.pins()
	case "joining":
		s.Joining, err = d.pins()
	case "standby2":
		s.Standby2, _, d.secondLimit, err = d.owners(len(s.Nodes), false)
	case "shards":
		d.in.Shards, err = d.uint32s()
	case "standby":
		s.Standby, _, d.standbyLimit, err = d.owners(len(s.Nodes), false)
	case "waiting":
		s.Waiting, err = d.uint32s()
	case "revision":
		d.got |= 1 << 9
		s.Revision, err = d.uint()
	case "candidates":
		d.got |= 1 << 10
		s.Candidates, err = d.indices()
	default:
		err = d.skip(0)
	}
	return err
}

// nodeList does without reader.list, whose two calls for each element would cost a guest a sixth as much as the node.
func (d *inputDecoder) nodeList() ([]Node, error) {
	d.nodes = d.count(leastNode)
	nodes := make([]Node, d.nodes)
	it, err := d.array()
	if err != nil {
		return nil, err
	}
	i := 0
	for ; d.next(&it); i++ {
		if i == len(nodes) {
			nodes = append(nodes, Node{})
		}
		n, start := &nodes[i], d.pos
		if d.quickNode(n) {
			continue
		}
		d.pos, *n = start, Node{}
		if err := d.node(n); err != nil {
			return nil, atIndex(err, i)
		}
	}
	return nodes[:i], nil
}

// indices reads an array of node indices.
func (r *reader) indices() ([]int, error) {
	list := make([]int, 0, r.count(1))
	it, err := r.array()
	if err != nil {
		return nil, err
	}
	for r.next(&it) {
		if rest := r.data[r.pos:]; len(rest) > 2 && rest[0] == majorUint|25 { // most in a large cluster, without a call
			list = append(list, int(rest[1])<<8|int(rest[2]))
			r.pos += 3
			continue
		}
		n, err := r.index()
		if err != nil {
			return nil, atIndex(err, len(list))
		}
		list = append(list, n)
	}
	return list, nil
}

// memo reads a byte string of at most MaxMemo bytes. An empty one is nil.
func (r *reader) memo() ([]byte, error) {
	b, err := r.bytes(majorBytes, "a byte string")
	switch {
	case err != nil || len(b) == 0:
		return nil, err
	case len(b) > MaxMemo:
		return nil, r.fail(memoTooLong(len(b)))
	case r.alias:
		return slices.Clip(b), nil
	}
	return slices.Clone(b), nil
}

func (r *reader) pins() ([]Pin, error) {
	pins := make([]Pin, 0, r.count(leastPair))
	err := r.list(func() error {
		shard, node, err := r.pair(false)
		pins = append(pins, Pin{Shard: shard, Node: node})
		return err
	})
	return pins, err
}

// The fewest bytes that a node, and a pair of shard and node, can take.
const (
	leastNode = 50
	leastPair = 3
)

// count returns how many elements the array that comes next has, as far as data of that many bytes an element at least
// can hold them; 0 where it does not say.
func (r *reader) count(least int) int {
	ahead := *r
	it, _ := ahead.array()
	return int(min(it.left, uint64(len(r.data)-r.pos)/uint64(least)))
}

// list reads an array and calls element for each.
func (r *reader) list(element func() error) error {
	it, err := r.array()
	if err != nil {
		return err
	}
	for i := 0; r.next(&it); i++ {
		if err := element(); err != nil {
			return atIndex(err, i)
		}
	}
	return nil
}

// index reads a node index; whether there is such a node is checked later.
func (r *reader) index() (int, error) {
	if b := r.peek(); b < 24 {
		r.pos++
		return int(b), nil
	} else if b == majorUint|24 && len(r.data)-r.pos >= 2 {
		r.pos += 2
		return int(r.data[r.pos-1]), nil
	}
	n, err := r.bounded(1<<31, "index")
	return int(n), err
}

// pair reads [shard, node], where null stands for NoTarget if orNull.
func (r *reader) pair(orNull bool) (shard uint32, node int, err error) {
	if start := r.pos; r.peek() == majorArray|2 { // the usual form first; the loop below explains what is wrong
		r.pos++
		if n, err := r.uint(); err == nil && n < 1<<32 && r.peek() != simpleNull {
			if node, err := r.index(); err == nil {
				return uint32(n), node, nil
			}
		}
		r.pos = start
	}
	it, err := r.array()
	if err != nil {
		return 0, 0, err
	}
	i := 0
	for ; r.next(&it); i++ {
		switch {
		case i == 0:
			var n uint64
			n, err = r.bounded(1<<32, "shard")
			shard = uint32(n)
		case i == 1 && orNull && r.null():
			node = NoTarget
		case i == 1:
			node, err = r.index()
		default:
			return 0, 0, r.fail("want 2 elements, got more")
		}
		if err != nil {
			return 0, 0, err
		}
	}
	if i < 2 {
		return 0, 0, r.fail("want 2 elements, got " + strconv.Itoa(i))
	}
	return shard, node, nil
}

// The keys that a node must have. The bit of each is its place here; node sets it.
var requiredOfNode = [...]string{"name", "addr", "incarnation", "state", "roles", "version", "weight"}

func (d *inputDecoder) node(n *Node) error {
	got := uint8(0)
	err := d.fields(func(key string) (err error) {
		switch key {
		case "name":
			got |= 1 << 0
			n.Name, err = d.text()
		case "addr":
			got |= 1 << 1
			n.Addr, err = d.text()
		case "incarnation":
			got |= 1 << 2
			n.Incarnation, err = d.text()
		case "state":
			got |= 1 << 3
			var state string
			state, err = d.text()
			n.State, _ = ParseNodeState(state) // a later host may know more states
		case "roles":
			got |= 1 << 4
			err = d.list(func() error {
				role, err := d.text()
				n.Roles = append(n.Roles, role)
				return err
			})
		case "version":
			got |= 1 << 5
			n.Version, err = d.text()
		case "weight":
			got |= 1 << 6
			n.Weight, err = d.uint()
		case "zone":
			n.Zone, err = d.text()
		case "tags":
			err = d.tags(n)
		case "coord":
			err = d.coord(n)
		case "load":
			err = d.nodeLoad(n)
		default:
			err = d.skip(0)
		}
		return err
	})
	if err != nil {
		return err
	}
	for i, key := range requiredOfNode {
		if got&(1<<i) == 0 {
			return atKey(d.fail("the key is missing"), key)
		}
	}
	return nil
}

// keep returns a key of a map in a form that the snapshot may hold.
func (d *inputDecoder) keep(key string) string {
	if d.alias {
		return key
	}
	return clone(key)
}

func (d *inputDecoder) tags(n *Node) error {
	err := d.fields(func(key string) error {
		value, err := d.text()
		n.Tags = append(n.Tags, Tag{Key: d.keep(key), Value: value})
		return err
	})
	SortTags(n.Tags)
	return err
}

func (d *inputDecoder) coord(n *Node) error {
	vs, err := d.float64s()
	if err != nil {
		return err
	}
	if len(vs) < 4 {
		return d.fail("want a vector, error, adjustment and height, got " + strconv.Itoa(len(vs)) + " numbers")
	}
	last := len(vs) - 3
	n.Coord = Coord{Vec: vs[:last:last], Error: vs[last], Adjustment: vs[last+1], Height: vs[last+2]}
	return nil
}

// nodeLoad reads a node's figures. A switch costs a guest less than a search in NodeLoad.fields.
func (d *inputDecoder) nodeLoad(n *Node) error {
	l := &n.Load
	return d.fields(func(key string) (err error) {
		var f *Figure
		switch key {
		case "cpu":
			f = &l.CPU
		case "mem":
			f = &l.Mem
		case "entities":
			f = &l.Entities
		case "rate":
			f = &l.Rate
		case "depth":
			f = &l.Depth
		case "disk":
			f = &l.Disk
		case "diskfree":
			f = &l.DiskFree
		case "read":
			f = &l.Read
		case "write":
			f = &l.Write
		case "shards":
			f = &l.Shards
		case "bytes":
			f = &l.Bytes
		case "rate_fast":
			f = &l.RateFast
		case "rate_slow":
			f = &l.RateSlow
		case "work":
			f = &l.Work
		case "other_rate":
			f = &l.OtherRate
		case "other_bytes":
			f = &l.OtherBytes
		case "other_work":
			f = &l.OtherWork
		case "busy":
			f = &l.Busy
		case "handled":
			f = &l.Handled
		case "service_time":
			f = &l.ServiceTime
		case "delay":
			f = &l.Delay
		case "failures":
			f = &l.Failures
		case "metrics":
			err = d.fields(func(name string) error {
				value, err := d.uint()
				n.Metrics = append(n.Metrics, NodeMetric{Name: d.keep(name), Value: value})
				return err
			})
			n.Metrics = inKeyOrder(n.Metrics)
			return err
		default:
			return d.skip(0)
		}
		f.Known = true
		f.Value, err = d.uint()
		return err
	})
}

func (d *inputDecoder) shardLoads(l *ShardLoads) error {
	var scaled []ShardMetric
	err := d.fields(func(key string) (err error) {
		switch key {
		case "entities":
			l.Entities, err = d.uint32s()
		case "rate":
			l.Rate, err = d.uint32s()
		case "bytes":
			l.Bytes, err = d.uint64s()
		case "read":
			l.Read, err = d.uint32s()
		case "write":
			l.Write, err = d.uint32s()
		case "rate_fast":
			l.RateFast, err = d.uint32s()
		case "rate_slow":
			l.RateSlow, err = d.uint32s()
		case "work":
			l.Work, err = d.uint32s()
		case "age":
			l.Age, err = d.uint32s()
		case "metrics":
			err = d.fields(func(name string) error {
				values, err := d.uint32s()
				l.Metrics = append(l.Metrics, ShardMetric{Name: d.keep(name), Values: values})
				return err
			})
			l.Metrics = inKeyOrder(l.Metrics)
		case "scaled":
			scaled, err = d.scaledMetrics()
		default:
			err = d.skip(0)
		}
		return err
	})
	l.attachScaled(scaled)
	return err
}
