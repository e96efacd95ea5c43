package region

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// newRestarted has the initial count in its configuration, no map, and two messages for a child.
func newRestarted(t *testing.T) *splitting {
	s := newSplitting("a")
	s.Region = New(Config{Self: member("a"), Type: "t", NumShards: 1, Hosts: true})
	s.step(session.MemberCame{Member: member("b")})
	require.Empty(t, append(s.arrive(1, 1), s.arrive(1, 2)...))
	return s
}

func TestMessagesForAChildWaitForTheDoubling(t *testing.T) {
	s, child := newRestarted(t), childIn(protocol.SplitDone)
	out := s.step(session.MapChanged{Records: []protocol.ShardRecord{child}, Layout: layout.NewLayout(1, 2, "", nil)})
	out = append(out, s.step(session.Ordered{Directive: &protocol.StartShard{Type: "t", Shard: child}})...)
	out = append(out, s.step(session.Covered{Revision: sharding.Revision{Index: 2}, Until: ms(60_000)})...)
	assert.Equal(t, []string{"1/1 to 1", "1/2 to 1"}, deliveries(out))
}

func TestMessagesForAChildThatNeverComesExpire(t *testing.T) {
	s := newRestarted(t)
	var reasons []string
	for _, c := range s.Step(ms(1000).Add(forgetAfter), Ticked{}) {
		if letter, ok := c.(DeadLetter); ok {
			reasons = append(reasons, letter.Reason)
		}
	}
	assert.Equal(t, []string{DeadMisrouted, DeadMisrouted}, reasons)
	messages, _ := s.Buffered()
	assert.Zero(t, messages)
}
