package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Capture is what a leader knows at one moment. internal/simulator/model starts another Machine from it.
type Capture struct {
	Config   Config                 `cbor:"0,keyasint"`
	Snapshot []byte                 `cbor:"1,keyasint"` // without the reasons for past moves
	Voters   []sharding.Incarnation `cbor:"2,keyasint"`
	Members  []CapturedMember       `cbor:"3,keyasint"` // only those that are up, with workers
	// Loads has the last known load of each shard, by type. A figure that is not known is 0.
	Loads map[sharding.TypeName][]CapturedLoad `cbor:"4,keyasint"`
}

// CapturedMember is a running member.
type CapturedMember struct {
	Member sharding.Member `cbor:"0,keyasint"`
	Coord  pluginapi.Coord `cbor:"1,keyasint"`
	// Report is nil if the member has not reported yet. It lacks shards and entities, except that its Metrics list
	// each known value of the member's shards.
	Report *protocol.NodeLoad `cbor:"2,keyasint"`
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
	for _, t := range m.state.AllTypes() {
		c.Loads[t.Name()] = m.captureLoads(t)
		c.Members = append(c.Members, m.captureWorkers(t)...)
	}
	encode := m.state.Capture()
	return func() (*Capture, error) {
		snapshot, err := encode()
		if err != nil {
			return nil, err
		}
		c.Snapshot = snapshot
		return c, nil
	}
}

func (m *Machine) captureMembers() (members []CapturedMember) {
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		p, seen := m.peers[who], m.seen[who]
		if p == nil || p.dropping || m.state.Newest(who.Node) != n || seen.status == MemberFailed ||
			seen.status == MemberLeft || m.state.ConditionsAt(n).Unresponsive() {
			continue
		}
		member := CapturedMember{Member: who, Coord: seen.coord}
		if l := m.loads.Node(who); l != nil {
			member.Report = &protocol.NodeLoad{
				CPU: l.CPU, Mem: l.Mem, Rate: l.Rate, Depth: l.Depth, Disk: l.Disk, DiskFree: l.DiskFree,
				Types: l.Types, State: &protocol.StateLoad{Refuses: m.refuses(who)},
				Metrics: m.loads.MetricsAt(sharding.MaxAllShards, n),
			}
			for _, metric := range l.Metrics {
				if metric.OfNode {
					member.Report.Metrics = append(member.Report.Metrics, metric)
				}
			}
		}
		members = append(members, member)
	}
	return members
}

func (m *Machine) captureWorkers(t *metadata.Type) (members []CapturedMember) {
	for _, who := range m.livingFor(t, nil) {
		metrics := m.loads.MetricsOf(t, t.ShardsOf(m.state.SlotOf(who))...)
		members = append(members, CapturedMember{Member: who, Report: &protocol.NodeLoad{Metrics: metrics}})
	}
	return members
}

func (m *Machine) captureLoads(t *metadata.Type) []CapturedLoad {
	out := make([]CapturedLoad, t.NumShards())
	for i := range t.NumShards() {
		l := m.loads.Shard(t, i)
		out[i] = CapturedLoad{
			Entities: l.Entities, Slow: l.Slow, Work: l.Work, Age: l.Age, Read: l.Read, Write: l.Write, Bytes: l.Bytes,
		}
	}
	return out
}

// HasBacklog reports whether the leader has postponed work only to keep its steps short.
func (m *Machine) HasBacklog() bool {
	return m.resume != nil || slices.ContainsFunc(m.state.AllTypes(), func(t *metadata.Type) bool {
		r := m.runs[t.Name()]
		return r != nil && r.scheduler.UncheckedStandbys() > 0
	})
}

// StrategyInput returns what the strategy of a type would see now, or nil if this leader has no such type.
func (m *Machine) StrategyInput(name sharding.TypeName) *pluginapi.Snapshot {
	r := m.runs[name]
	if r == nil {
		return nil
	}
	v := view{m, r, m.state.Type(name)}
	in, _ := v.Input(r.scheduler.Candidates(), func(uint32) bool { return false })
	return in
}

// ClassInput returns what the strategy would see now of one class of a named type that this leader has.
func (m *Machine) ClassInput(name sharding.TypeName, class int) *pluginapi.Snapshot {
	in, _ := m.runs[name].scheduler.ClassInput(class)
	return in
}
