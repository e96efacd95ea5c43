package region

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A message keeps those that wait for its answer, however long it waits for its shard and whoever forwards it.
func TestWhatWaitsKeepsItsChain(t *testing.T) {
	chain := protocol.Chain("").With("t", "asker")
	r := New(Config{Self: member("a"), Type: "t", NumShards: 100, Hosts: true})
	at := sharding.Instant(time.Second)
	r.Step(at, session.MemberCame{Member: member("b")})
	r.Step(at, session.MemberCame{Member: member("c")})
	r.Submit(at, &Submitted{Mode: protocol.Ask, Ask: 7, Entity: "e0", Waiting: chain}, nil)
	d := arriving()
	d.Sender, d.Seq, d.Mode, d.Ask, d.Waiting = member("c"), 1, protocol.Ask, 8, chain
	r.Arrive(at, member("c"), d, nil)
	*d = protocol.Deliver{}

	rec := recordOfE0(member("b"))
	rec.Epoch, rec.Chain = 2, 1
	left := map[uint64]protocol.Chain{}
	changed := session.MapChanged{Revision: sharding.Revision{Index: 1}, Records: []protocol.ShardRecord{rec}}
	for _, c := range r.Step(at, changed) {
		if c, ok := c.(*Transmit); ok {
			if d, ok := c.Message.(*protocol.Deliver); ok {
				left[d.Ask] = d.Waiting
			}
		}
	}
	assert.Equal(t, map[uint64]protocol.Chain{7: chain, 8: chain}, left)
}
