package dataplane

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// budgetIsReleased waits until nothing waits on any node, and the whole budget is free.
func (w *world) budgetIsReleased(why string) {
	w.t.Helper()
	for _, n := range w.all() {
		require.Eventually(w.t, func() bool { return n.waits(0) }, patience, poll, "%s, on %s", why, n.self)
	}
}

// waits says whether so many messages wait on the node, and no bytes without them.
func (n *node) waits(want int64) bool {
	messages, bytes := n.Budget().Used()
	return messages == want && (bytes > 0) == (want > 0)
}

// However a message ends, its part of the budget is released.
func TestBudgetIsReleasedHoweverAMessageEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b", "c*")
		c := w.node("c")
		_, err := c.ask(t, "e", probeMsg{Add: 1})
		require.NoError(t, err)
		w.budgetIsReleased("answered")
		_, err = c.ask(t, "e", probeMsg{Do: "fail"})
		require.Error(t, err)
		_, err = c.ask(t, "e", probeMsg{Do: "panic"})
		require.Error(t, err)
		_, err = c.Ask(t.Context(), "t", "e", []byte("\x01["), protocol.Command{})
		require.ErrorIs(t, err, sharding.ErrBadMessage)
		w.budgetIsReleased("failed")

		later := make(chan error, 1)
		go func() { _, err := c.ask(t, "later", probeMsg{Do: "later"}); later <- err }()
		answer := <-w.kinds.later
		for range 5 { // behind it, in the mailbox
			require.NoError(t, c.Tell("t", "later", payload(probeMsg{Add: 1}), protocol.Command{}))
		}
		owner, _ := w.owner("later")
		require.Eventually(t, func() bool { return owner.waits(5) }, patience, poll, "five wait")
		answer(1, nil)
		require.NoError(t, <-later)
		w.budgetIsReleased("answered later")

		for i := range 4 { // some wait with the former owner while the shard moves
			from, _ := w.owner("e")
			for range 50 {
				require.NoError(t, c.Tell("t", "e", payload(probeMsg{Add: 1}), protocol.Command{}))
			}
			w.move("e", w.other(from))
			w.budgetIsReleased(fmt.Sprint("moved ", i))
		}
		away, _ := w.owner("e") // what waits for a connection, until its time has run out or there is one
		w.cutOff(c, away)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err = c.askFor(ctx, "e", probeMsg{})
		require.ErrorIs(t, err, sharding.ErrUnavailable)
		w.budgetIsReleased("expired")
		require.NoError(t, c.Tell("t", "e", payload(probeMsg{Add: 1}), protocol.Command{}))
		require.Eventually(t, func() bool { return c.waits(1) }, patience, poll)
		w.mu.Lock()
		clear(w.cut)
		w.mu.Unlock()
		c.PeerUp(away.self)
		w.budgetIsReleased("reached")
	})
}

// The bounds are the node's: what one type keeps is missing to the others, and a sender over the budget is told at
// once.
func TestTypesShareTheBudget(t *testing.T) {
	w := newWorld(t, "a")
	n := w.start(sharding.Member{Node: "full", Incarnation: sharding.NewIncarnation()}, false, func(c *Config) {
		c.MaxMessages, c.Sender = 10, deaf{} // it never hears of an owner
		for _, name := range []sharding.TypeName{"one", "two"} {
			c.Types = append(c.Types, Type{Info: protocol.RegionInfo{Type: name, NumShards: 1}})
		}
	})
	for range 6 {
		require.NoError(t, n.Tell("one", "e", nil, protocol.Command{}))
		require.NoError(t, n.Tell("two", "e", nil, protocol.Command{}))
	}
	require.Eventually(t, func() bool { _, letters := n.DeadLetters().List(); return letters == 2 }, patience, poll)
	list, _ := n.DeadLetters().List()
	assert.Equal(t, region.DeadBufferFull, list[0].Reason)
	assert.EqualValues(t, 2, n.Budget().Refused())
	_, err := n.Ask(t.Context(), "two", "e", nil, protocol.Command{})
	require.ErrorIs(t, err, sharding.ErrUnavailable)
	assert.ErrorContains(t, err, region.DeadBufferFull)
}
