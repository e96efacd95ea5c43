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
		Offers:  map[sharding.TypeName]TypeOffer{"t": {Offer: Undecided}, "workers": {Offer: Withheld}},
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
	leading := DirectiveReceived{From: member("l"), Coordinator: true, Message: &protocol.Leading{Term: 1}}
	filed := func(o Offer) Event { return StrategyFiled{Type: "t", TypeOffer: TypeOffer{o, true}} }
	enforces := protocol.FindingPolicy{Enforce: true}
	hosted := protocol.RegionInfo{Type: "t", Hosts: true, Findings: enforces}
	assert.Nil(t, registered(leading))
	assert.Equal(t, []protocol.RegionInfo{{Type: "t", Findings: enforces}}, registered(filed(Withheld)))
	assert.Equal(t, []protocol.RegionInfo{hosted}, registered(filed(Offered)))
	assert.Equal(t, []protocol.RegionInfo{hosted, workers}, registered(StrategyFiled{Type: "workers"}))
}

// The first Register says all, although the node has yet to learn the cluster version.
func TestTheFirstRegistrationIsComplete(t *testing.T) {
	regions := []protocol.RegionInfo{
		{Type: "t", DefaultStandby: true, Findings: protocol.FindingPolicy{Stated: true}},
		{Type: "workers", Workers: &protocol.WorkerSettings{MaxNames: 8, PrepareTimeout: 1000}},
	}
	s := New(Config{Regions: regions})
	var registered [][]protocol.RegionInfo
	leading := DirectiveReceived{From: member("l"), Coordinator: true, Message: &protocol.Leading{Term: 1}}
	for _, c := range s.Step(1, leading) {
		send, _ := c.(SendLeader)
		if m, is := send.Message.(*protocol.Register); is {
			registered = append(registered, m.Regions)
		}
	}
	assert.Equal(t, [][]protocol.RegionInfo{regions}, registered)
}
