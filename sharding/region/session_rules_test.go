package region

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A leader before version 9 would drop the rules, and place a new type anywhere.
func TestNewTypeWithRulesIsWithheld(t *testing.T) {
	s := NewSession(SessionConfig{
		Self: sharding.Member{Node: "a", Incarnation: sharding.Incarnation{1}},
		Regions: []protocol.RegionInfo{
			{Type: "plain", NumShards: 4}, {Type: "ruled", NumShards: 4, Require: "eu"},
			{Type: "keyed", NumShards: 4, KeySeparator: ":"}, {Type: "follower", NumShards: 4, ColocateWith: "plain"},
		},
	})
	leader := sharding.Member{Node: "l", Incarnation: sharding.Incarnation{2}}
	offered := func(at sharding.Instant, active uint8) (types []sharding.TypeName) {
		leading := &protocol.Leading{Term: 1, Active: active}
		for _, c := range s.Step(at, DirectiveReceived{From: leader, Coordinator: true, Message: leading}) {
			send, _ := c.(SendLeader)
			if r, ok := send.Message.(*protocol.Register); ok {
				types = nil
				for _, g := range r.Regions {
					types = append(types, g.Type)
				}
			}
		}
		return types
	}
	assert.Equal(t, []sharding.TypeName{"plain"}, offered(1, 0))
	assert.Equal(t, []sharding.TypeName{"plain", "ruled", "keyed", "follower"}, offered(2, protocol.VersionOfRules))
}

// If its first registration lacked the type, the leader would replace the node's standbys.
func TestStoredTypeWithRulesIsOfferedAtOnce(t *testing.T) {
	regions := []protocol.RegionInfo{{Type: "old", Require: "eu"}, {Type: "new", Require: "eu"}}
	s := NewSession(SessionConfig{Regions: regions, Stored: []sharding.TypeName{"old"}})
	assert.Equal(t, regions[:1], s.offerRegions())
}

// The log drops a policy for findings before version 11, so the node offers it again.
func TestFindingPolicyIsOfferedAfterActivation(t *testing.T) {
	s := NewSession(SessionConfig{Regions: []protocol.RegionInfo{{Findings: protocol.FindingPolicy{Enforce: true}}}})
	leader := sharding.Member{Node: "l", Incarnation: sharding.Incarnation{2}}
	s.Step(1, DirectiveReceived{From: leader, Coordinator: true, Message: &protocol.Leading{Term: 1, Active: 10}})
	assert.True(t, s.rules.findingsDropped)
	s.active = protocol.VersionOfFindings // as after a renewal
	s.reviewRules()
	assert.False(t, s.rules.findingsDropped)
}
