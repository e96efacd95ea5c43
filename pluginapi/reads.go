package pluginapi

import (
	"math/bits"
	"slices"
	"strings"
)

// Reader is implemented by a strategy that decides by only some parts of an input. The host leaves out the others, so
// that they are neither encoded nor decoded. Tests and rehearsals fail a strategy that decides otherwise with them.
type Reader interface {
	// Reads names the parts that Allocate and Rebalance need with a configuration, such as "standby", "load.bytes" or
	// "nodes.zone": see docs/strategies/abi.md. A name includes all that is below it. Nil stands for all parts.
	Reads(c Config) []string
}

// BulkAllocator is implemented by a strategy whose cost for a shard does not grow with the number of nodes.
type BulkAllocator interface {
	// MostShards returns how many shards one Allocate may get within the default limits, up to MaxAllocation.
	MostShards() int
}

// MaxAllocation is the most shards that a host asks for in one call.
const MaxAllocation = 16384

// maxReads is the most names that a host reads.
const maxReads = 256

// Declaration is what a strategy tells the host once it is configured.
type Declaration struct {
	Reads      []string // see Reader
	MostShards int      // see BulkAllocator; 0 if it says nothing
}

// Declare returns the declaration of a strategy that has accepted a configuration.
func Declare(st Strategy, c Config) (d Declaration) {
	if r, is := st.(Reader); is {
		d.Reads = r.Reads(c)
	}
	if b, is := st.(BulkAllocator); is {
		d.MostShards = min(max(b.MostShards(), 0), MaxAllocation)
	}
	return d
}

// AllParts returns the names that include every optional part of an input.
func AllParts() []string { return []string{"standby", "standby2", "joining", "load", "nodes"} }

// append appends the output of a configure. It always has reads, without which a module is not told its memory limit.
func (d Declaration) append(dst []byte) []byte {
	if d.Reads == nil {
		d.Reads = AllParts()
	}
	dst = appendTexts(appendText(appendHead(dst, majorMap, 2), "reads"), d.Reads)
	return appendUint(appendText(dst, "most_shards"), uint64(d.MostShards))
}

// DecodeDeclaration reads an output that DecodeConfigured accepts. If a key has the wrong type, or there are too many
// names, it declares nothing, as before these keys had a meaning.
func DecodeDeclaration(data []byte) (d Declaration) {
	r := &outputReader{reader: reader{data: data}}
	err := r.output("", func(key string) error {
		switch key {
		case "most_shards":
			most, err := r.uint()
			d.MostShards = int(min(most, MaxAllocation))
			return err
		case "reads":
			d.Reads = []string{}
			return r.list(func() error {
				name, err := r.text()
				d.Reads = append(d.Reads, name)
				return err
			})
		}
		return r.skip(0)
	})
	if err != nil || len(d.Reads) > maxReads {
		return Declaration{}
	}
	return d
}

// Reads names the parts that the search of a policy needs, besides the terms themselves.
func (t *Terms) Reads() []string {
	names := []string{"nodes.load.shards", "nodes.load.rate"}
	if t.Priced {
		names = append(names, "standby", "standby2", "joining")
	}
	for i := range t.List {
		switch of := t.List[i].Of; of {
		case "", "#shards":
		case "#traffic":
			names = append(names, "load.rate_slow")
		case "#bytes":
			names = append(names, "load.bytes")
		default:
			names = append(names, "load.metrics."+of)
		}
	}
	return names
}

// Parts is a set of the optional parts of an input. It is for hosts. Nil is the set of all.
type Parts struct {
	names                          []string
	addr, incarnation, roles, zone bool
	tags, coord, metrics           bool
	figures                        uint32 // a bit for each of NodeLoad.fields
}

// PartsOf returns the set of some names, as Reader has them. It ignores unknown ones, which are for a later host.
func PartsOf(names ...string) *Parts {
	p := &Parts{names: names}
	if !slices.ContainsFunc(AllParts(), p.Lacks) {
		return nil
	}
	has := func(key string) bool { // a name below a key, such as that of one tag, gets all of it
		key = "nodes." + key
		return !p.Lacks(key) || slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, key+".") })
	}
	p.addr, p.incarnation, p.roles, p.zone = has("addr"), has("incarnation"), has("roles"), has("zone")
	p.tags, p.coord, p.metrics = has("tags"), has("coord"), has("load.metrics")
	for i, f := range new(NodeLoad).fields() {
		if has("load." + f.key) {
			p.figures |= 1 << i
		}
	}
	return p
}

// Lacks reports whether the set has neither a part nor one above it.
func (p *Parts) Lacks(part string) bool {
	return p != nil && !slices.ContainsFunc(p.names, func(name string) bool {
		rest, begins := strings.CutPrefix(part, name)
		return begins && (rest == "" || rest[0] == '.')
	})
}

// Omitted names the parts of a snapshot that the set lacks.
func (p *Parts) Omitted(s *Snapshot) []string {
	names := []string{"standby", "standby2", "joining"}
	for _, c := range s.Load.columns() {
		names = append(names, "load."+c.key)
	}
	for _, m := range s.Load.Metrics {
		names = append(names, "load.metrics."+m.Name)
	}
	for _, key := range []string{"addr", "incarnation", "roles", "zone", "tags", "coord", "load.metrics"} {
		names = append(names, "nodes."+key)
	}
	for _, f := range new(NodeLoad).fields() {
		names = append(names, "nodes.load."+f.key)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !p.Lacks(name) })
}

// Narrow returns a snapshot with only these parts. It shares them with s.
func (p *Parts) Narrow(s *Snapshot) Snapshot {
	out := p.NarrowShards(s)
	if p.Lacks("nodes") {
		out.Nodes = make([]Node, len(s.Nodes))
		for i := range out.Nodes {
			p.copyNode(&out.Nodes[i], &s.Nodes[i])
		}
	}
	return out
}

// NarrowShards is Narrow, but leaves the nodes whole: copying thousands of them takes longer than encoding them.
func (p *Parts) NarrowShards(s *Snapshot) Snapshot {
	out := *s
	if p == nil {
		return out
	}
	l := &out.Load
	omit(p, "standby", &out.Standby)
	omit(p, "standby2", &out.Standby2)
	omit(p, "joining", &out.Joining)
	omit(p, "load.age", &l.Age)
	omit(p, "load.bytes", &l.Bytes)
	omit(p, "load.entities", &l.Entities)
	omit(p, "load.rate", &l.Rate)
	omit(p, "load.rate_fast", &l.RateFast)
	omit(p, "load.rate_slow", &l.RateSlow)
	omit(p, "load.read", &l.Read)
	omit(p, "load.work", &l.Work)
	omit(p, "load.write", &l.Write)
	l.Metrics = nil
	for _, m := range s.Load.Metrics {
		if !p.Lacks("load.metrics." + m.Name) {
			l.Metrics = append(l.Metrics, m)
		}
	}
	return out
}

func omit[T any](p *Parts, part string, column *[]T) {
	if p.Lacks(part) {
		*column = nil
	}
}

// copyNode copies these parts of a node, and those that every strategy gets. It leaves the others as they are.
func (p *Parts) copyNode(to, from *Node) {
	to.Name, to.State, to.Version, to.Weight = from.Name, from.State, from.Version, from.Weight
	copyIf(p.addr, &to.Addr, &from.Addr)
	copyIf(p.incarnation, &to.Incarnation, &from.Incarnation)
	copyIf(p.roles, &to.Roles, &from.Roles)
	copyIf(p.zone, &to.Zone, &from.Zone)
	copyIf(p.tags, &to.Tags, &from.Tags)
	copyIf(p.coord, &to.Coord, &from.Coord)
	copyIf(p.metrics, &to.Metrics, &from.Metrics)
	for set := p.figures; set != 0; set &= set - 1 {
		i := bits.TrailingZeros32(set)
		*to.Load.figure(i) = *from.Load.figure(i)
	}
}

func copyIf[T any](read bool, to, from *T) {
	if read {
		*to = *from
	}
}
