package region

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// splitting is a region of a type whose shard 0 is being split. Node a owns it in epoch 1, and its child in epoch 2.
type splitting struct {
	*Region
	layout    *layout.Layout
	departing string
}

func newSplitting(self string) *splitting {
	s := &splitting{Region: New(Config{Self: member(self), Type: "t", NumShards: 1, Hosts: true})}
	for i := 0; s.departing == "" || sharding.ShardOf(s.departing, 2) != 1; i++ {
		s.departing = fmt.Sprint("e", i)
	}
	s.step(session.MemberCame{Member: member("a")})
	s.step(session.MemberCame{Member: member("b")})
	parent := protocol.ShardRecord{State: protocol.Homed, Owner: member("a"), Epoch: 1, Granted: 1}
	s.layout = layout.NewLayout(1, 2, "", func(sharding.ShardID) bool { return true })
	records := []protocol.ShardRecord{parent, childIn(protocol.SplitFilling)}
	s.step(session.MapChanged{Records: records, Layout: s.layout})
	for _, r := range records {
		s.step(session.Ordered{Directive: &protocol.StartShard{Type: "t", Shard: r}})
	}
	s.step(session.Covered{Revision: sharding.Revision{Index: 2}, Until: ms(60_000)})
	return s
}

func childIn(state protocol.SplitState) protocol.ShardRecord {
	return protocol.ShardRecord{
		Shard: 1, State: protocol.Homed, Owner: member("a"), Epoch: 2, Granted: 2, Split: state,
	}
}

func (s *splitting) step(ev Event) []Command { return s.Step(ms(1000), ev) }

func (s *splitting) advance(to protocol.SplitState) []Command {
	if s.layout.HasAliases() {
		s.layout = layout.NewLayout(1, 2, "", nil)
	}
	return s.step(session.MapChanged{Records: []protocol.ShardRecord{childIn(to)}, Layout: s.layout})
}

// arrive brings a tell of node b for the departing entity.
func (s *splitting) arrive(shard sharding.ShardID, seq uint64) []Command {
	return s.step(Arrived{member("b"), &protocol.Deliver{
		Type: "t", Shard: shard, Epoch: sharding.Epoch(shard + 1), Sender: member("b"), Seq: seq, Entity: s.departing,
	}})
}

// deliveries lists "numbered for shard/number to shard".
func deliveries(commands []Command) (out []string) {
	for _, c := range commands {
		if d, ok := c.(*DeliverLocal); ok {
			out = append(out, fmt.Sprintf("%d/%d to %d", d.Deliver.Shard, d.Deliver.Seq, d.Shard))
		}
	}
	return out
}

func TestSenderTellsTheChildItsLastNumber(t *testing.T) {
	s := newSplitting("b")
	sent := func() *protocol.Deliver {
		return s.step(Submitted{Entity: s.departing})[0].(*Transmit).Message.(*protocol.Deliver)
	}
	sent()
	assert.Zero(t, sent().Shard, "an alias routes to its parent")
	assert.Contains(t, s.advance(protocol.SplitSwitched),
		&Transmit{To: member("a"), Message: &protocol.SenderSplit{Type: "t", Child: 1, Seq: 2}})
	d := sent()
	assert.Equal(t, []uint64{1, 2, 1}, []uint64{uint64(d.Shard), uint64(d.Epoch), d.Seq})
}

func TestChildServesNothingBeforeTheSwitch(t *testing.T) {
	s := newSplitting("a")
	assert.Equal(t, []string{"0/1 to 0"}, deliveries(s.arrive(0, 1)))
	assert.Empty(t, deliveries(s.arrive(1, 1)))
	assert.Equal(t, []string{"1/1 to 1"}, deliveries(s.advance(protocol.SplitSwitched)))
}

func TestLateMessageGoesToTheChildUnlessItIsOvertaken(t *testing.T) {
	s := newSplitting("a")
	s.advance(protocol.SplitSwitched)
	assert.Equal(t, []string{"0/1 to 1"}, deliveries(s.arrive(0, 1)))
	assert.Equal(t, []string{"1/1 to 1"}, deliveries(s.arrive(1, 1)))
	assert.Equal(t, 1, count(s.arrive(0, 2), DeadOvertaken))
}

func TestChildHoldsMessagesBehindForwardedOnes(t *testing.T) {
	s := newSplitting("a")
	handed := &protocol.StartShard{Handed: true, Shard: protocol.ShardRecord{Source: member("c")}}
	s.shards[0].receiver.TakeOver(s.quota, handed, true, 0) // as after a handoff of the parent
	s.advance(protocol.SplitSwitched)
	s.step(SenderSplitArrived{member("b"), protocol.SenderSplit{Type: "t", Child: 1, Seq: 1}})
	require.Empty(t, deliveries(s.arrive(1, 1)))
	assert.Equal(t, []string{"0/1 to 1", "1/1 to 1"}, deliveries(s.arrive(0, 1)))
}

// One update of the map may cover several steps.
func TestRuntimeHearsThatASplitIsDone(t *testing.T) {
	s := newSplitting("a")
	child := layout.Child{ID: 1, Count: 2}
	assert.Contains(t, s.advance(protocol.SplitLive), SplitLocal{child, 2, protocol.SplitLive})
	assert.Contains(t, s.advance(protocol.SplitDone), SplitLocal{child, 2, protocol.SplitDone})
	assert.NotContains(t, s.advance(protocol.SplitDone), SplitLocal{child, 2, protocol.SplitDone})
}

// A node restarts with the doubled count in its file, and hears from others before its first map.
func TestSplitBeforeTheFirstMap(t *testing.T) {
	parent := protocol.ShardRecord{State: protocol.Homed, Owner: member("a"), Epoch: 1, Granted: 1}
	records := []protocol.ShardRecord{parent, childIn(protocol.SplitFilling)}
	for layout, want := range map[*layout.Layout][]string{
		layout.NewLayout(1, 2, "", func(sharding.ShardID) bool { return true }): {"0/1 to 0", "0/1 to 0"},
		// the type was never split, so the peer's message is wrong
		layout.NewLayout(2, 2, "", nil): {"1/1 to 1"},
	} {
		s := newSplitting("a")
		s.Region = New(Config{Self: member("a"), Type: "t", NumShards: 2, Hosts: true})
		s.step(session.MemberCame{Member: member("b")})
		out := append(s.arrive(0, 1), s.step(Submitted{Entity: s.departing})...)
		for _, r := range records {
			out = append(out, s.step(session.Ordered{Directive: &protocol.StartShard{Type: "t", Shard: r}})...)
		}
		out = append(out, s.step(session.MapChanged{Records: records, Layout: layout})...)
		out = append(out, s.step(session.Covered{Revision: sharding.Revision{Index: 2}, Until: ms(60_000)})...)
		assert.Equal(t, want, deliveries(out))
	}
}
