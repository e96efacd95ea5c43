package protocol

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// SetTypeDrain starts or ends draining one type from a member. It is independent of SetDrain.
type SetTypeDrain struct {
	Member sharding.Member   `cbor:"0,keyasint"`
	Type   sharding.TypeName `cbor:"1,keyasint"`
	On     bool              `cbor:"2,keyasint"`
}

// Drains reports whether the member gives up its shards of a type, alone or with those of all other types.
func (m *MemberRecord) Drains(t sharding.TypeName) bool {
	return m.Draining || slices.Contains(m.DrainingTypes, t)
}

// Accepts reports whether the member may get shards and standbys of a type.
func (m *MemberRecord) Accepts(t sharding.TypeName) bool {
	return slices.Contains(m.Hosts, t) && !m.Drains(t) && !slices.Contains(m.Forbidden, t)
}

// HasSuccessor reports whether one of the members, which may be the owner, can take the shard after a handoff. A shard
// with embedded state can only go where that state is.
func (r *ShardRecord) HasSuccessor(t sharding.TypeName, embedded bool, members []MemberRecord) bool {
	return slices.ContainsFunc(members, func(m MemberRecord) bool {
		if !embedded {
			return m.Accepts(t)
		}
		hasState := m.Member == r.Owner || m.Member == r.Target || r.Copies.Has(m.Info.Store)
		return hasState && slices.Contains(m.Hosts, t) && !m.Drains(t)
	})
}
