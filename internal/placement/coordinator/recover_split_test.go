package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// newStrandedChild drains the node of a split that has switched. The node fails once only the parent has left it.
func newStrandedChild(t *testing.T, states ...protocol.SplitState) *loaded {
	k := &loaded{keepers: newKeepers(t, 1, 0, "a", "b"), wall: 1}
	k.reshard(2)
	k.advance(1, states...)
	lost := k.shards()[1].Owner
	k.ask(DrainNode{Node: lost.Node, On: true})
	k.pass(2 * time.Second)
	parent := k.shards()[0]
	k.do(request(parent, diskOf(lost.Node), parent.Copies.Joiner()))
	k.do(Received{lost, &protocol.HandOffComplete{Type: "t", Epoch: parent.Epoch}})
	k.apply(&protocol.Entry{Kind: protocol.KindDeregister, Deregister: &protocol.Deregister{Member: lost}})
	require.Equal(t, protocol.Homed, k.shards()[0].State)
	require.Equal(t, protocol.Waiting, k.shards()[1].State)
	return k
}

func (k *loaded) apply(e *protocol.Entry) {
	k.index++
	e.Term = k.term
	k.do(Committed{Index: k.index, Term: k.term, Entry: e})
}

func (k *loaded) giveUp(g protocol.GiveUpStore) {
	k.apply(&protocol.Entry{Kind: protocol.KindGiveUpStore, GiveUpStore: &g})
}

func TestParentTakesBackAChildThatIsGivenUp(t *testing.T) {
	for name, keep := range map[string]*protocol.StoreCount{"lost volume": nil, "stale volume": {Records: 1}} {
		t.Run(name, func(t *testing.T) {
			k := newStrandedChild(t, protocol.SplitSwitched)
			child := k.shards()[1]
			k.giveUp(protocol.GiveUpStore{Store: diskOf(child.Source.Node), Keep: keep})
			require.True(t, k.m.State().Layout("t").IsAlias(1), "the parent would delete the only rows")
			parent := k.shards()[0]
			assert.Greater(t, parent.Epoch, child.Epoch, "no lease has covered it, so the fence ends at once")
			k.pass(time.Second)
			k.pass(time.Second)
			assert.Equal(t, protocol.SplitFilling, k.shards()[1].Split)
			assert.Equal(t, parent.Owner, k.shards()[1].Owner)
		})
	}
}

// Once the child is live, the parent may have deleted some of an entity's rows.
func TestLiveChildThatIsGivenUpIsNotTakenBack(t *testing.T) {
	k := newStrandedChild(t, protocol.SplitSwitched, protocol.SplitLive)
	k.giveUp(protocol.GiveUpStore{Store: diskOf(k.shards()[1].Source.Node)})
	assert.Equal(t, protocol.SplitLive, k.shards()[1].Split)
}

func TestParentThatIsGivenUpTooTakesNothingBack(t *testing.T) {
	k := newSplittable(t)
	k.reshard(4)
	k.advance(2, protocol.SplitSwitched)
	lost := k.shards()[2].Owner
	k.apply(&protocol.Entry{Kind: protocol.KindDeregister, Deregister: &protocol.Deregister{Member: lost}})
	k.giveUp(protocol.GiveUpStore{Store: diskOf(lost.Node)})
	assert.False(t, k.m.State().Layout("t").IsAlias(2))
}
