package membership

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/sharding"
)

// Voters count as lost if they are back as other raft servers, the rest is no majority, and no coordinator is away
// that may know of other voters.
func TestLostVoters(t *testing.T) {
	old, renewed := sharding.Incarnation{1}, sharding.Incarnation{9}
	member := func(name string, server sharding.Incarnation, s gossip.Status) gossip.Member {
		return gossip.Member{Name: sharding.NodeID(name), Status: s, Info: gossip.Info{Server: server}}
	}
	three := VoterSet{
		Voters: []sharding.Incarnation{old, {2}, {3}},
		Names:  []sharding.NodeID{"a", "b", "c"},
	}
	one := VoterSet{Voters: three.Voters[:1], Names: three.Names[:1]}
	for what, tc := range map[string]struct {
		e       VoterSet
		members []gossip.Member
		want    []sharding.NodeID
	}{
		"the only one": {one, []gossip.Member{member("a", renewed, gossip.Up)}, []sharding.NodeID{"a"}},
		"it is back":   {one, []gossip.Member{member("a", old, gossip.Up)}, nil},
		"it is away":   {one, []gossip.Member{member("a", old, gossip.Failed)}, nil},
		"another is away": {one, []gossip.Member{
			member("a", renewed, gossip.Up), member("d", sharding.Incarnation{4}, gossip.Left),
		}, nil},
		"one of three": {three, []gossip.Member{
			member("a", renewed, gossip.Up), member("b", three.Voters[1], gossip.Up),
		}, nil},
		"two of three": {three, []gossip.Member{
			member("a", renewed, gossip.Up), member("b", renewed, gossip.Up),
			member("c", three.Voters[2], gossip.Up),
		}, []sharding.NodeID{"a", "b"}},
		"no voter has a name": {
			VoterSet{Voters: one.Voters}, []gossip.Member{member("a", renewed, gossip.Up)}, nil,
		},
	} {
		assert.Equal(t, tc.want, tc.e.lost(tc.members), what)
	}
}
