// Package snapshotfile reads a strategy's input as people write it: CBOR as the contract says, or JSON of the same
// shape in which nodes may be plain names, owners a list of node names, indices or null, and everything left out has a
// default. It is for tools and tests on the host's side; a guest never imports it.
package snapshotfile

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// MostShards bounds the shards of an input whose owners are left out.
const MostShards = 1 << 24

// File is a parsed input.
type File struct {
	// Op is 0 where the file does not say.
	Op       pluginapi.Op
	Snapshot pluginapi.Snapshot
	// Shards that need a home; nil where the file does not say.
	Shards []uint32

	ownersGiven, limitGiven bool
}

// Parse reads an input. Indices of nodes mean the list as given; the snapshot has its nodes sorted by name, and every
// index follows. Defaults: addr = name, state up, weight 100, candidates = the nodes that are up, owners = none for
// each shard that the file names, limits.moves = the number of shards; every other figure 0 or left out. An error
// names the value by its path, such as nodes[2].state.
//
// CBOR of the contract is read as a guest reads it: what a later version of the contract adds is passed over.
func Parse(data []byte) (*File, error) {
	if in, err := pluginapi.DecodeInput(data); err == nil {
		return &File{Op: in.Op, Snapshot: in.Snapshot, Shards: in.Shards, ownersGiven: true, limitGiven: true}, nil
	}
	tree, err := parseTree(data)
	if err != nil {
		return nil, err
	}
	root, ok := tree.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("an input is a map with nodes and owners, got %s", kind(tree))
	}
	return FromTree(root)
}

// FromTree reads an input that is decoded already, into nil, bool, int64, uint64, float64, string, []any and
// map[string]any. The error is an *Error where it is about one value.
func FromTree(root map[string]any) (*File, error) {
	p := parser{file: &File{}}
	if err := p.input(root); err != nil {
		return nil, err
	}
	if err := p.file.complete(); err != nil {
		return nil, err
	}
	return p.file, nil
}

// NodeFromTree reads one node, as an input has it: a name or a map.
func NodeFromTree(path string, v any) (pluginapi.Node, error) { return node(path, v) }

// SetShards sets the shards that need a home. Where the file left owners out, it makes room for them.
func (f *File) SetShards(shards []uint32) error {
	f.Shards = slices.Clone(shards)
	return f.complete()
}

// Homeless returns the shards that have no owner and are neither busy nor waiting.
func (f *File) Homeless() []uint32 {
	taken := map[uint32]bool{}
	for _, b := range f.Snapshot.Busy {
		taken[b.Shard] = true
	}
	for _, w := range f.Snapshot.Waiting {
		taken[w] = true
	}
	var shards []uint32
	for i, o := range f.Snapshot.Owners {
		if o == pluginapi.NoOwner && !taken[uint32(i)] {
			shards = append(shards, uint32(i))
		}
	}
	return shards
}

// complete fills in the defaults that depend on the number of shards, and checks the whole.
func (f *File) complete() error {
	s := &f.Snapshot
	if !f.ownersGiven {
		n := uint32(len(s.Owners))
		for _, list := range [...][]uint32{f.Shards, s.Waiting} {
			for _, shard := range list {
				n = max(n, min(shard, MostShards)+1)
			}
		}
		for _, b := range s.Busy {
			n = max(n, min(b.Shard, MostShards)+1)
		}
		for _, p := range slices.Concat(s.Pinned, s.Joining) {
			n = max(n, min(p.Shard, MostShards)+1)
		}
		if n > MostShards {
			return fmt.Errorf("owners are left out, and a shard of %d or above is named: give owners", MostShards)
		}
		for uint32(len(s.Owners)) < n {
			s.Owners = append(s.Owners, pluginapi.NoOwner)
		}
	}
	if !f.limitGiven {
		s.MaxMoves = uint64(len(s.Owners))
	}
	if err := s.Validate(f.Shards); err != nil {
		if d, ok := errors.AsType[*pluginapi.DecodeError](err); ok {
			return fault(d.Path, "%s", d.Message)
		}
		return err
	}
	return nil
}

type parser struct {
	file  *File
	names map[string]int // name → index in the sorted list
	order []int          // index as given → index in the sorted list
}

// Error says what is wrong with one value.
type Error struct {
	Path    string // names the value, such as nodes[2].state
	Message string
}

// Error names the value and says what is wrong with it.
func (e *Error) Error() string { return e.Path + ": " + e.Message }

// fault is an error about the value at path.
func fault(path, format string, args ...any) error {
	return &Error{Path: path, Message: fmt.Sprintf(format, args...)}
}

// child is the path of a key, which at the top is the key itself.
func child(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

func at(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }

// keys refuses keys that are not known, with the nearest one that is.
func keys(path string, m map[string]any, known ...string) error {
	for _, key := range slices.Sorted(mapKeys(m)) {
		if slices.Contains(known, key) {
			continue
		}
		if near := nearest(key, known); near != "" {
			return fault(child(path, key), "unknown key: did you mean %q?", near)
		}
		if place := elsewhere(key); place != "" {
			return fault(child(path, key), "unknown key here: did you mean %s?", place)
		}
		return fault(child(path, key), "unknown key: known here are %s", strings.Join(known, ", "))
	}
	return nil
}

// The keys of an input and of a node.
var (
	inputKeys = []string{"v", "op", "type", "revision", "now", "seed", "nodes", "candidates", "owners", "busy",
		"waiting", "pinned", "standby", "standby2", "joining", "load", "limits", "config", "shards", "memo",
		"stoppable", "max_shards"}
	nodeKeys = []string{"name", "addr", "incarnation", "state", "roles", "version", "weight", "zone", "tags",
		"coord", "load"}
	loadKeys = []string{"cpu", "mem", "entities", "rate", "depth", "disk", "diskfree", "read", "write", "shards",
		"bytes", "rate_fast", "rate_slow", "work", "other_rate", "other_bytes",
		"other_work", "busy", "handled", "service_time", "delay", "failures", "metrics"}
)

// elsewhere names the map that has a key of that name, or of nearly that.
func elsewhere(key string) string {
	near := nearest(key, slices.Concat(inputKeys, nodeKeys, loadKeys, []string{"moves"}))
	for _, m := range []struct {
		keys []string
		name string
	}{{inputKeys, "the input"}, {nodeKeys, "a node"}, {loadKeys, "a node's load"}, {[]string{"moves"}, "limits"}} {
		if slices.Contains(m.keys, near) {
			return fmt.Sprintf("%q of %s", near, m.name)
		}
	}
	return ""
}

func (p *parser) input(m map[string]any) error {
	if err := keys("", m, inputKeys...); err != nil {
		return err
	}
	s := &p.file.Snapshot
	if v, found := m["v"]; found {
		if n, err := uintOf("v", v, math.MaxUint64); err != nil {
			return err
		} else if n != pluginapi.Version {
			return fault("v", "contract version %d is not known here, only %d", n, pluginapi.Version)
		}
	}
	if v, found := m["op"]; found {
		op, err := textOf("op", v)
		if err != nil {
			return err
		}
		switch op {
		case pluginapi.OpAllocate.String():
			p.file.Op = pluginapi.OpAllocate
		case pluginapi.OpRebalance.String():
			p.file.Op = pluginapi.OpRebalance
		default:
			return fault("op", "want allocate or rebalance, got %q", op)
		}
	}
	var err error
	if v, found := m["type"]; found {
		if s.Type, err = textOf("type", v); err != nil {
			return err
		}
	}
	for _, f := range []struct {
		key string
		dst *uint64
	}{{"revision", &s.Revision}, {"now", &s.Now}, {"seed", &s.Seed}, {"max_shards", &s.MaxShards}} {
		if v, found := m[f.key]; found {
			if text, is := v.(string); is && f.key == "seed" { // TOML's integers cover only half of the seeds
				if seed, err := strconv.ParseUint(text, 10, 64); err == nil {
					*f.dst = seed
					continue
				}
			}
			if *f.dst, err = uintOf(f.key, v, math.MaxUint64); err != nil {
				return err
			}
		}
	}
	for _, step := range []struct {
		key  string
		read func(v any) error
	}{
		{"nodes", p.nodes}, // first: the others refer to them
		{"candidates", p.candidates},
		{"owners", func(v any) error {
			p.file.ownersGiven = true
			s.Owners, err = p.column("owners", v)
			return err
		}},
		{"standby", func(v any) error {
			s.Standby, err = p.column("standby", v)
			return err
		}},
		{"standby2", func(v any) error {
			s.Standby2, err = p.column("standby2", v)
			return err
		}},
		{"joining", p.joining},
		{"busy", p.busy},
		{"pinned", p.pinned},
		{"waiting", func(v any) error {
			s.Waiting, err = uint32s("waiting", v, false)
			return err
		}},
		{"shards", func(v any) error {
			p.file.Shards, err = uint32s("shards", v, false)
			return err
		}},
		{"load", p.loads},
		{"limits", p.limits},
		{"config", p.config},
		{"memo", p.memo},
		{"stoppable", func(v any) error {
			s.Stoppable = v == true
			if !s.Stoppable && v != false {
				return fault("stoppable", "want true or false")
			}
			return nil
		}},
	} {
		if v, found := m[step.key]; found {
			if err := step.read(v); err != nil {
				return err
			}
		}
	}
	if _, found := m["candidates"]; !found {
		for i := range s.Nodes {
			if s.Nodes[i].State == pluginapi.StateUp {
				s.Candidates = append(s.Candidates, i)
			}
		}
	}
	return nil
}

// memo reads a byte string, or hexadecimal digits where the format has none.
func (p *parser) memo(v any) error {
	switch v := v.(type) {
	case []byte:
		p.file.Snapshot.Memo = v
		return nil
	case string:
		if b, err := hex.DecodeString(v); err == nil {
			p.file.Snapshot.Memo = b
			return nil
		}
	}
	return fault("memo", "want text with two hexadecimal digits for each byte, such as \"01ff\"")
}

func (p *parser) nodes(v any) error {
	list, err := listOf("nodes", v)
	if err != nil {
		return err
	}
	given := make([]pluginapi.Node, len(list))
	first := map[string]int{}
	for i, e := range list {
		if given[i], err = node(at("nodes", i), e); err != nil {
			return err
		}
		if j, twice := first[given[i].Name]; twice {
			return fault(at("nodes", i), "the name %q is that of nodes[%d] already", given[i].Name, j)
		}
		first[given[i].Name] = i
	}
	sorted := make([]int, len(list))
	for i := range sorted {
		sorted[i] = i
	}
	slices.SortFunc(sorted, func(a, b int) int { return strings.Compare(given[a].Name, given[b].Name) })
	p.order, p.names = make([]int, len(list)), map[string]int{}
	for to, from := range sorted {
		p.order[from] = to
		p.names[given[from].Name] = to
		p.file.Snapshot.Nodes = append(p.file.Snapshot.Nodes, given[from])
	}
	return nil
}

// ref reads a node's name or its index in the list as given.
func (p *parser) ref(path string, v any) (int, error) {
	if name, ok := v.(string); ok {
		if i, found := p.names[name]; found {
			return i, nil
		}
		known := slices.Sorted(mapKeys(p.names))
		if near := nearest(name, known); near != "" {
			return 0, fault(path, "there is no node %q: did you mean %q?", name, near)
		}
		return 0, fault(path, "there is no node %q in nodes", name)
	}
	n, isInt := unsigned(v)
	if !isInt {
		return 0, fault(path, "want a node's name or index, got %s", kind(v))
	}
	if n >= uint64(len(p.order)) {
		return 0, fault(path, "node %d is out of range: nodes has %d", n, len(p.order))
	}
	return p.order[n], nil
}

func (p *parser) candidates(v any) error {
	list, err := listOf("candidates", v)
	if err != nil {
		return err
	}
	s := &p.file.Snapshot
	for i, e := range list {
		c, err := p.ref(at("candidates", i), e)
		if err != nil {
			return err
		}
		if slices.Contains(s.Candidates, c) {
			return fault(at("candidates", i), "the node %q is there twice", s.Nodes[c].Name)
		}
		s.Candidates = append(s.Candidates, c)
	}
	slices.Sort(s.Candidates)
	return nil
}

// column reads a node for each shard: a typed array, or a list of names, indices and null.
func (p *parser) column(path string, v any) ([]uint32, error) {
	if raw, width, ok := typedArray(v, 2, 4); ok {
		column := make([]uint32, 0, len(raw)/width)
		for i, n := range elements(raw, width) {
			if n == 1<<(8*width)-1 {
				column = append(column, pluginapi.NoOwner)
				continue
			}
			node, err := p.ref(at(path, i), n)
			if err != nil {
				return nil, err
			}
			column = append(column, uint32(node))
		}
		return column, nil
	}
	list, ok := v.([]any)
	if !ok {
		return nil, fault(path, "want a list of node names, indices or null, or a typed array, got %s", kind(v))
	}
	column := make([]uint32, len(list))
	for i, e := range list {
		if e == nil {
			column[i] = pluginapi.NoOwner
			continue
		}
		node, err := p.ref(at(path, i), e)
		if err != nil {
			return nil, err
		}
		column[i] = uint32(node)
	}
	return column, nil
}

// pairs reads a list of [shard, node] and, with once, refuses a shard that comes twice.
func (p *parser) pairs(path string, v any, once bool, add func(shard uint32, node any, at string) error) error {
	list, err := listOf(path, v)
	if err != nil {
		return err
	}
	seen := map[uint64]bool{}
	for i, e := range list {
		pair, ok := e.([]any)
		if !ok || len(pair) != 2 {
			return fault(at(path, i), "want [shard, node]")
		}
		shard, err := uintOf(at(at(path, i), 0), pair[0], math.MaxUint32)
		if err != nil {
			return err
		}
		if once && seen[shard] {
			return fault(at(path, i), "shard %d is there twice", shard)
		}
		seen[shard] = true
		if err := add(uint32(shard), pair[1], at(at(path, i), 1)); err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) busy(v any) error {
	s := &p.file.Snapshot
	return p.pairs("busy", v, true, func(shard uint32, v any, path string) error {
		target := pluginapi.NoTarget
		if v != nil {
			var err error
			if target, err = p.ref(path, v); err != nil {
				return err
			}
		}
		s.Busy = append(s.Busy, pluginapi.Busy{Shard: shard, Target: target})
		return nil
	})
}

func (p *parser) pinned(v any) error {
	s := &p.file.Snapshot
	return p.pairs("pinned", v, true, func(shard uint32, v any, path string) error {
		node, err := p.ref(path, v)
		s.Pinned = append(s.Pinned, pluginapi.Pin{Shard: shard, Node: node})
		return err
	})
}

// joining reads pairs in which a shard may come with several nodes.
func (p *parser) joining(v any) error {
	s := &p.file.Snapshot
	seen := map[pluginapi.Pin]bool{}
	return p.pairs("joining", v, false, func(shard uint32, v any, path string) error {
		node, err := p.ref(path, v)
		if err != nil {
			return err
		}
		replica := pluginapi.Pin{Shard: shard, Node: node}
		if seen[replica] {
			return fault(path, "shard %d is there twice with the node %q", shard, s.Nodes[node].Name)
		}
		seen[replica] = true
		s.Joining = append(s.Joining, replica)
		return nil
	})
}

func (p *parser) loads(v any) error {
	m, err := mapOf("load", v)
	if err != nil {
		return err
	}
	err = keys("load", m, "entities", "rate", "bytes", "read", "write", "rate_fast", "rate_slow", "work", "age",
		"metrics")
	if err != nil {
		return err
	}
	l := &p.file.Snapshot.Load
	for _, c := range []struct {
		key    string
		column *[]uint32
	}{
		{"entities", &l.Entities}, {"rate", &l.Rate}, {"read", &l.Read}, {"write", &l.Write},
		{"rate_fast", &l.RateFast}, {"rate_slow", &l.RateSlow}, {"work", &l.Work}, {"age", &l.Age},
	} {
		if v, found := m[c.key]; found {
			if *c.column, err = uint32s("load."+c.key, v, true); err != nil {
				return err
			}
		}
	}
	if v, found := m["bytes"]; found {
		if l.Bytes, err = uint64s("load.bytes", v); err != nil {
			return err
		}
	}
	return eachMetric("load", m, func(path, name string, v any) error {
		values, err := uint32s(path, v, true)
		l.Metrics = append(l.Metrics, pluginapi.ShardMetric{Name: name, Values: values})
		return err
	})
}

func (p *parser) limits(v any) error {
	m, err := mapOf("limits", v)
	if err != nil {
		return err
	}
	if err := keys("limits", m, "moves", "fuel", "memory"); err != nil { // the host sets the last
		return err
	}
	if v, found := m["fuel"]; found {
		if p.file.Snapshot.Fuel, err = uintOf("limits.fuel", v, math.MaxUint64); err != nil {
			return err
		}
	}
	if v, found := m["moves"]; found {
		p.file.limitGiven = true
		p.file.Snapshot.MaxMoves, err = uintOf("limits.moves", v, math.MaxUint64)
	}
	return err
}

func (p *parser) config(v any) error {
	m, err := mapOf("config", v)
	if err != nil {
		return err
	}
	p.file.Snapshot.Config, err = EncodeConfig(m)
	return err
}
