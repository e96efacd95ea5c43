package dataplane

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// lossy accepts the data frames for one member, and drops them, as a connection does before it is reset.
type lossy struct {
	Sender
	to *atomic.Pointer[node]
}

func (l lossy) SendData(to sharding.Member, frame []byte) error {
	if n := l.to.Load(); n != nil && n.self == to {
		return nil
	}
	return l.Sender.SendData(to, frame)
}

// resetWorld has an asker, the owner of the entity "e", and another host.
type resetWorld struct {
	*world
	asker, owner, next *node
	drops              map[*node]*atomic.Pointer[node]
}

func resetTest(t *testing.T, test func(*testing.T, resetWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := resetWorld{world: newWorld(t, "proxy*"), drops: map[*node]*atomic.Pointer[node]{}}
		start := func(name sharding.NodeID, hosts bool) *node {
			to := &atomic.Pointer[node]{}
			n := w.start(sharding.Member{Node: name, Incarnation: sharding.NewIncarnation()}, hosts,
				func(c *Config) { c.Sender = lossy{c.Sender, to} })
			w.drops[n] = to
			return n
		}
		w.asker, w.owner, w.next = start("a", false), start("b", true), start("c", true)
		<-time.After(time.Second)
		_, err := w.asker.ask(t, "e", probeMsg{})
		require.NoError(t, err)
		if owner, _ := w.world.owner("e"); owner != w.owner {
			w.owner, w.next = w.next, w.owner
		}
		for from := range w.drops {
			for to := range w.drops {
				from.PeerUp(to.self)
			}
		}
		test(t, w)
	})
}

func (w resetWorld) ask(m probeMsg) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := w.asker.askFor(context.Background(), "e", m)
		done <- err
	}()
	synctest.Wait()
	return done
}

func (w resetWorld) disconnect(from, to *node) {
	from.PeerDown(to.self)
	to.PeerClosed(from.self)
}

func (w resetWorld) connect(from, to *node) {
	w.drops[from].Store(nil)
	to.PeerOpened(from.self)
	from.PeerUp(to.self)
}

func endsSoon(t *testing.T, done <-chan error) {
	began := time.Now()
	require.ErrorIs(t, <-done, sharding.ErrGone)
	assert.Less(t, time.Since(began), 2*time.Second)
}

func TestResetEndsTheAsksThatItMayHaveLost(t *testing.T) {
	// forwarded returns an ask that waits at the owner while its shard moves.
	forwarded := func(w resetWorld) <-chan error {
		require.NoError(w.t, w.owner.Tell("t", "e", payload(probeMsg{Do: "block"}), protocol.Command{}))
		done := w.ask(probeMsg{})
		time.AfterFunc(1500*time.Millisecond, func() { close(w.kinds.gate) })
		w.move("e", w.next)
		<-time.After(time.Second)
		return done
	}
	direct := func(w resetWorld) <-chan error { return w.ask(probeMsg{}) }
	for name, tc := range map[string]struct {
		stream func(resetWorld) (from, to *node)
		ask    func(resetWorld) <-chan error
	}{
		"the ask":             {func(w resetWorld) (_, _ *node) { return w.asker, w.owner }, direct},
		"the reply":           {func(w resetWorld) (_, _ *node) { return w.owner, w.asker }, direct},
		"the forwarded ask":   {func(w resetWorld) (_, _ *node) { return w.owner, w.next }, forwarded},
		"a new owner's reply": {func(w resetWorld) (_, _ *node) { return w.next, w.asker }, forwarded},
	} {
		t.Run(name, func(t *testing.T) {
			resetTest(t, func(t *testing.T, w resetWorld) {
				from, to := tc.stream(w)
				w.drops[from].Store(to)
				done := tc.ask(w)
				w.disconnect(from, to)
				w.connect(from, to)
				endsSoon(t, done)
			})
		})
	}
}

func TestReplyIsLostWhileItsStreamIsDown(t *testing.T) {
	resetTest(t, func(t *testing.T, w resetWorld) {
		w.drops[w.owner].Store(w.asker)
		w.disconnect(w.owner, w.asker)
		done := w.ask(probeMsg{})
		<-time.After(3 * time.Second)
		w.connect(w.owner, w.asker)
		endsSoon(t, done)
	})
}

func TestResetSparesLaterAsks(t *testing.T) {
	resetTest(t, func(t *testing.T, w resetWorld) {
		w.disconnect(w.asker, w.owner)
		w.connect(w.asker, w.owner)
		done := w.ask(probeMsg{Do: "block"})
		<-time.After(5 * time.Second)
		close(w.kinds.gate)
		require.NoError(t, <-done)
	})
}

// A node that has drained closes its streams, but the asks that it has forwarded are still answered.
func TestExitOfAFormerOwnerSparesItsAsks(t *testing.T) {
	resetTest(t, func(t *testing.T, w resetWorld) {
		require.NoError(t, w.owner.Tell("t", "e", payload(probeMsg{Do: "later"}), protocol.Command{}))
		done := w.ask(probeMsg{Do: "block"})
		time.AfterFunc(1500*time.Millisecond, func() { (<-w.kinds.later)(0, nil) })
		w.move("e", w.next)
		synctest.Wait()
		w.disconnect(w.asker, w.owner)
		w.disconnect(w.owner, w.asker)
		w.disconnect(w.owner, w.next)
		<-time.After(5 * time.Second)
		close(w.kinds.gate)
		require.NoError(t, <-done)
	})
}
