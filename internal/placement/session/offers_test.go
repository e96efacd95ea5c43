package session

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestOffers(t *testing.T) {
	workers := protocol.RegionInfo{Type: "workers", Workers: &protocol.WorkerSettings{}}
	s := New(Config{
		Regions: []protocol.RegionInfo{{Type: "t", Hosts: true}, workers},
		Offers:  map[sharding.TypeName]TypeOffer{"t": {Offer: Undecided}, "workers": {Offer: OfferedOnceActivated}},
	})
	registered := func(ev Event) []protocol.RegionInfo {
		for _, c := range s.Step(1, ev) {
			send, _ := c.(SendLeader)
			if m, is := send.Message.(*protocol.Register); is {
				return m.Regions
			}
		}
		return nil
	}
	leading := func(active uint8) Event {
		m := &protocol.Leading{Term: 1, Active: active}
		return DirectiveReceived{From: member("l"), Coordinator: true, Message: m}
	}
	filed := func(o Offer) Event { return StrategyFiled{Type: "t", TypeOffer: TypeOffer{o, true}} }
	assert.Nil(t, registered(leading(protocol.VersionOfSafeDefaults-1)))
	assert.Equal(t, []protocol.RegionInfo{{Type: "t"}}, registered(filed(Withheld)))
	assert.Equal(t, []protocol.RegionInfo{{Type: "t", Hosts: true}}, registered(filed(Offered)))
	assert.Equal(t,
		[]protocol.RegionInfo{{Type: "t", Hosts: true, Findings: protocol.FindingPolicy{Enforce: true}}, workers},
		registered(leading(protocol.VersionOfSafeDefaults)))
}

func TestAStatedOnFindingIsRegisteredOnceActivated(t *testing.T) {
	s := New(Config{Regions: []protocol.RegionInfo{{Type: "t", Findings: protocol.FindingPolicy{Stated: true}}}})
	var stated []bool
	for _, active := range []uint8{protocol.VersionOfSafeDefaults - 1, protocol.VersionOfSafeDefaults} {
		leading := &protocol.Leading{Term: 1, Active: active}
		for _, c := range s.Step(1, DirectiveReceived{From: member("l"), Coordinator: true, Message: leading}) {
			send, _ := c.(SendLeader)
			if m, is := send.Message.(*protocol.Register); is {
				stated = append(stated, m.Regions[0].Findings.Stated)
			}
		}
	}
	assert.Equal(t, []bool{false, true}, stated)
}
