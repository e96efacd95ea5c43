package dataplane

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// lose has a node vanish, as one that is killed: nothing comes from it, nobody reaches it, and the cluster takes its
// shards after a while.
func (w *world) lose(n *node) {
	w.mu.Lock()
	for _, other := range w.nodes {
		if other != n {
			w.cut[wire{other.self, n.self, false}] = errCut
		}
		w.cut[wire{n.self, other.self, false}] = errCut
	}
	w.cut[wire{n.self, w.coord.self, true}] = errCut
	w.mu.Unlock()
	for _, other := range w.all() {
		if other != n {
			other.PeerDown(n.self)
		}
	}
	w.coord.inbox.Put(coordinator.MemberSeen{Member: n.self, Status: coordinator.MemberFailed})
}

// on returns an id of an entity whose shard a node has.
func (w *world) on(n *node, not ...string) string {
	w.t.Helper()
	for i := 0; ; i++ {
		id := fmt.Sprint("on", i)
		if owner, _ := w.owner(id); owner == n && !strings.Contains(strings.Join(not, " ")+" ", id+" ") {
			return id
		}
	}
}

// A message for a node that died before this one had a connection to it goes to the shard's next owner, in order, told
// or asked.
func TestFirstMessagesToADeadNodeAreDelivered(t *testing.T) {
	w := newWorld(t, "a", "b", "c*")
	for i := range 4 * shards { // all have an owner
		_, err := w.node("a").ask(t, fmt.Sprint("e", i), probeMsg{})
		require.NoError(t, err)
	}
	id, sender := w.on(w.node("b")), w.node("c")
	w.lose(w.node("b"))
	for range 20 {
		require.NoError(t, sender.Tell("t", id, payload(probeMsg{Add: 1}), protocol.Command{}))
	}
	v, err := sender.ask(t, id, probeMsg{})
	require.NoError(t, err)
	assert.Equal(t, 20, v)
	assert.Zero(t, sender.Counters().DeadLetters.Load())
}

// What the transport gives back ends where it was sent from, with a reason.
func TestUnsentFramesAreReported(t *testing.T) {
	w := newWorld(t, "a", "b")
	a, b := w.node("a"), w.node("b")
	unsent := func(m protocol.Message) {
		frame, err := protocol.AppendFrame(nil, m)
		require.NoError(t, err)
		a.HandleUnsent(b.self, frame)
		clear(frame) // it was lent
	}
	ask, reply := a.asks.Begin()
	d := protocol.Deliver{Type: "t", Sender: a.self, Seq: 1, Entity: "e", Mode: protocol.Ask, Ask: ask}
	unsent(&d)
	r := <-reply
	assert.Equal(t, protocol.StatusUnavailable, r.Status)
	assert.Contains(t, string(r.Payload), "no connection to node b")
	d.Mode, d.Ask = protocol.Tell, 0
	unsent(&d)
	unsent(&protocol.Route{Path: "/r"})
	unsent(&protocol.SenderMoved{Type: "t", From: 1, Seq: 2})
	letters, _ := a.DeadLetters().List()
	require.Len(t, letters, 2)
	assert.Equal(t, []string{"e", "/r"}, []string{letters[0].Entity, letters[1].Path})
	for _, l := range letters {
		assert.Contains(t, l.Reason, "no connection to node b")
	}

	routed := make(chan protocol.Message, 1)
	a.cfg.OnRoute = func(from sharding.Member, frame []byte) error {
		assert.Equal(t, b.self, from)
		m, err := protocol.DecodeFrame(append([]byte(nil), frame...))
		routed <- m
		return err
	}
	unsent(&protocol.Route{Path: "/r", Ask: 7})
	got := (<-routed).(*protocol.RouteReply)
	assert.Equal(t, []any{uint64(7), protocol.RouteBusy}, []any{got.Ask, got.Status})
}

// An ask whose node is given up ends at once, and says that nobody knows how far it came. One that its node handed on
// with the shard, and one that never left, go on.
func TestAsksOfANodeThatIsGivenUpEnd(t *testing.T) {
	w := newWorld(t, "a", "b", "c*")
	a, b, c := w.node("a"), w.node("b"), w.node("c")
	for i := range 4 * shards {
		_, err := a.ask(t, fmt.Sprint("e", i), probeMsg{})
		require.NoError(t, err)
	}
	type answer struct {
		v   int
		err error
	}
	ask := func(id string, m probeMsg) <-chan answer {
		ch := make(chan answer, 1)
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			v, err := c.askFor(ctx, id, m)
			ch <- answer{v, err}
		}()
		return ch
	}
	begun := func(id string) {
		require.Eventually(t, func() bool {
			w.kinds.mu.Lock()
			defer w.kinds.mu.Unlock()
			return strings.Contains(strings.Join(w.kinds.begun, "\n"), id+" ")
		}, patience, poll)
	}
	stuck := w.on(b)
	other := w.on(b, stuck)
	w.move(other, a)
	w.move(other, b)
	w.kinds.mu.Lock()
	w.kinds.begun = nil
	w.kinds.mu.Unlock()
	lost := ask(stuck, probeMsg{Do: "block"})
	begun(stuck)
	c.Gone(a.self)    // it has nothing to do with it
	c.call(func() {}) // behind Gone
	assert.Equal(t, 1, c.asks.Len())
	w.lose(b)
	late := ask(other, probeMsg{Add: 5})
	c.Gone(b.self)
	got := <-lost
	require.ErrorIs(t, got.err, sharding.ErrGone)
	require.ErrorIs(t, got.err, context.Canceled, "as other errors of an unknown outcome")
	assert.ErrorContains(t, got.err, "the outcome is unknown: the node was given up: b")
	got = <-late
	require.NoError(t, got.err, "it never left this node")
	assert.Equal(t, 5, got.v)
	close(w.kinds.gate)
	assert.Zero(t, c.asks.Len())
}

// An ask that was handed on with its shard is not lost with the node that it was sent to.
func TestAsksThatWereHandedOnOutliveTheirNode(t *testing.T) {
	w := newWorld(t, "a", "b", "c*")
	c := w.node("c")
	_, err := c.ask(t, "e", probeMsg{})
	require.NoError(t, err)
	from, rec := w.owner("e")
	to := w.other(from)
	w.move("e", to)
	_, now := w.owner("e")
	require.Greater(t, now.Epoch, rec.Epoch)
	n, reply := c.asks.Begin()
	c.asks.Note(n, destination{to: from.self, typ: "t", shard: rec.Shard, epoch: rec.Epoch})
	c.Gone(from.self)
	c.call(func() {}) // behind Gone
	assert.Empty(t, reply)
	c.asks.Note(n, destination{to: to.self, typ: "t", shard: rec.Shard, epoch: now.Epoch})
	c.Gone(to.self)
	assert.Equal(t, statusGone, (<-reply).Status)
}

func TestAsksEndWhenTheirShardIsRevoked(t *testing.T) {
	w := newWorld(t, "a", "b", "c*")
	defer close(w.kinds.gate)
	const id = "e"
	_, err := w.node("c").ask(t, id, probeMsg{})
	require.NoError(t, err)
	owner, rec := w.owner(id)
	askers := []*node{owner, w.node("c")}
	ended := make(chan error, len(askers))
	for _, n := range askers {
		go func() {
			_, err := n.ask(t, id, probeMsg{Do: "block"})
			ended <- err
		}()
		require.Eventually(t, func() bool { return n.asks.Len() == 1 }, patience, poll)
	}
	rec.Epoch, rec.Chain, rec.Granted = rec.Epoch+1, rec.Epoch+1, 1<<40
	revoked := session.ToRegion{Type: "t", Event: session.MapChanged{Records: []protocol.ShardRecord{rec}}}
	for _, n := range askers {
		n.call(func() { n.endRevokedAsks(revoked) })
	}
	for range askers {
		err := <-ended
		require.ErrorIs(t, err, sharding.ErrGone)
		require.ErrorContains(t, err, "revoked")
	}
}
