package coordinator

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Capture is what a leader knows at one moment. internal/cluster/model starts another Machine from it.
type Capture struct {
	Config   Config                 `cbor:"0,keyasint"`
	Snapshot []byte                 `cbor:"1,keyasint"` // without the reasons for past moves
	Voters   []sharding.Incarnation `cbor:"2,keyasint"`
	Members  []CapturedMember       `cbor:"3,keyasint"` // only those that are up
	// Loads has the last known load of each shard, by type. A figure that is not known is 0.
	Loads map[sharding.TypeName][]CapturedLoad `cbor:"4,keyasint"`
}

// CapturedMember is a running member.
type CapturedMember struct {
	Member sharding.Member    `cbor:"0,keyasint"`
	Coord  pluginapi.Coord    `cbor:"1,keyasint"`
	Report *protocol.NodeLoad `cbor:"2,keyasint"` // without shards and entities; nil if it has not reported yet
}

// CapturedLoad is the load of a shard, in the units of protocol.ShardLoad and protocol.ShardStateLoad.
type CapturedLoad struct {
	_                                      struct{} `cbor:",toarray"`
	Entities, Slow, Work, Age, Read, Write uint32
	Bytes                                  uint64
}

// Capture copies the leader's state, and returns a function that does the slow part of the encoding. That function may
// run on any goroutine.
func (m *Machine) Capture() func() (*Capture, error) {
	c := &Capture{Config: m.cfg, Voters: slices.Clone(m.raftVoters), Members: m.captureMembers()}
	c.Config.MonitorStrategies = false
	c.Loads = map[sharding.TypeName][]CapturedLoad{}
	// Replica sets and decisions take longest to encode. They are replaced and never changed, so they can be shared.
	light, shared := *m.state, make([]typeState, len(m.state.types))
	light.types = nil
	for k, t := range m.state.types {
		shared[k].copies, shared[k].decisions = slices.Clone(t.copies), maps.Clone(t.decisions)
		columns := *t
		columns.copies, columns.decisions, columns.reasons = nil, nil, nil
		light.types = append(light.types, &columns)
		c.Loads[t.name] = m.captureLoads(t)
	}
	partial, err := light.Snapshot()
	return func() (*Capture, error) {
		if err != nil {
			return nil, err
		}
		s := NewState(Mutations{})
		if err := s.Restore(partial); err != nil {
			return nil, err
		}
		for k, t := range s.types {
			t.copies, t.decisions = shared[k].copies, shared[k].decisions
		}
		c.Snapshot, err = s.Snapshot()
		return c, err
	}
}

func (m *Machine) captureMembers() (members []CapturedMember) {
	for _, n := range m.state.members() {
		who := m.state.slots[n].member
		p, seen := m.peers[who], m.seen[who]
		if p == nil || p.dropping || m.state.newest(who.Node) != n || seen.status == MemberFailed ||
			seen.status == MemberLeft || m.state.conditionsAt(n).Unresponsive() {
			continue
		}
		member := CapturedMember{Member: who, Coord: seen.coord}
		if l := p.load; l != nil {
			member.Report = &protocol.NodeLoad{
				CPU: l.CPU, Mem: l.Mem, Rate: l.Rate, Depth: l.Depth, Disk: l.Disk, DiskFree: l.DiskFree,
				Types: l.Types, State: &protocol.StateLoad{Refuses: m.refuses(who)},
			}
		}
		members = append(members, member)
	}
	return members
}

func (m *Machine) captureLoads(t *typeState) []CapturedLoad {
	out, loads, grants := make([]CapturedLoad, t.numShards), m.loads.types[t], m.ages.of(t)
	for i := 0; loads != nil && i < len(out); i++ {
		l := &loads.shards[i]
		out[i] = CapturedLoad{
			Entities: l.entities, Slow: rounded(l.slow), Work: rounded(l.work), Age: m.age(grants[i]), Read: l.read,
			Write: l.write, Bytes: l.bytes,
		}
	}
	return out
}

// HasBacklog reports whether the leader has postponed work only to keep its steps short.
func (m *Machine) HasBacklog() bool {
	return m.resume != nil || slices.ContainsFunc(m.state.types, func(t *typeState) bool {
		r := m.runs[t.name]
		return r != nil && r.scheduler.UncheckedStandbys() > 0
	})
}

// ReplicasWanted returns how many replicas each shard of a type should have, or 0 if its state is not on the nodes.
func (s *State) ReplicasWanted(name sharding.TypeName) int {
	if t := s.typeAt(name); t != nil && t.keepsState() {
		return s.standbysWanted(t) + 1
	}
	return 0
}

// StrategyInput returns what the strategy of a type would see now, or nil if this leader has no such type.
func (m *Machine) StrategyInput(name sharding.TypeName) *pluginapi.Snapshot {
	r := m.runs[name]
	if r == nil {
		return nil
	}
	v := view{m, r, m.state.typeAt(name)}
	in, _ := v.Input(r.scheduler.Candidates(), func(uint32) bool { return false })
	return in
}
