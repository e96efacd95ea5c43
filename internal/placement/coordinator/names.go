package coordinator

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// followEdit follows an entry that may have added numbers, before the shards that it has changed are reconciled.
func (m *Machine) followEdit(t *metadata.Type) {
	m.loads.Grow(t)
	if f := m.rounds.fleets[t.Name()]; f != nil {
		f.Grow()
	}
}

// allocationCause returns why a shard needs an owner: an edit of its name, or else the usual cause.
func allocationCause(t *metadata.Type, i uint32, usual protocol.Cause) protocol.Cause {
	if last := t.LastCause(i); t.Named() && (last == "" || last == protocol.CauseEdited) {
		return protocol.CausePut
	}
	return usual
}

// findNamed is findShard for a request that gives a name if the type is named, and otherwise a number.
func findNamed(s *metadata.State, of sharding.TypeName, shard sharding.ShardID, name string) (
	*metadata.Type, uint32, Result,
) {
	if t := s.Type(of); t != nil && (t.Named() || name != "") {
		i, r := t.FindName(name)
		if r.Code != "" {
			return nil, 0, r
		}
		return t, i, r
	}
	t, r := findShard(s, of, shard)
	return t, uint32(shard), r
}
