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

// inProxiedWorld runs a test in virtual time, with two hosts and a proxy.
func inProxiedWorld(t *testing.T, test func(t *testing.T, w *world, owner, proxy *node)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b", "proxy*")
		proxy := w.node("proxy")
		_, err := proxy.ask(t, "e", probeMsg{})
		require.NoError(t, err)
		owner, _ := w.owner("e")
		test(t, w, owner, proxy)
	})
}

// sendAsk asks the entity "e", and returns a function with which the caller leaves before the reply.
func (n *node) sendAsk(t *testing.T, m probeMsg, key protocol.Command) (leave func()) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := make(chan error)
	go func() {
		_, err := n.Ask(ctx, "t", "e", payload(m), key)
		ended <- err
	}()
	synctest.Wait()
	return func() {
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
		synctest.Wait()
	}
}

func (n *node) tellEntity(t *testing.T, m probeMsg) {
	require.NoError(t, n.Tell("t", "e", payload(m), protocol.Command{}))
	synctest.Wait()
}

func (n *node) requireSum(t *testing.T, want int) {
	t.Helper()
	sum, err := n.ask(t, "e", probeMsg{})
	require.NoError(t, err)
	require.Equal(t, want, sum)
}

func TestAskOfADepartedCallerIsNotStarted(t *testing.T) {
	inProxiedWorld(t, func(t *testing.T, w *world, owner, proxy *node) {
		for i, caller := range []*node{owner, proxy} {
			leaveRunning := caller.sendAsk(t, probeMsg{Add: 1, Do: "block"}, protocol.Command{})
			leaveWaiting := caller.sendAsk(t, probeMsg{Add: 100}, protocol.Command{})
			caller.tellEntity(t, probeMsg{Add: 10})
			leaveRunning()
			leaveWaiting()
			w.kinds.gate <- struct{}{}
			caller.requireSum(t, 11*(i+1))
		}
		messages, bytes := owner.Budget().Used()
		assert.Zero(t, messages+bytes)
	})
}

func TestRetryOfAWithdrawnAskRunsOnce(t *testing.T) {
	inProxiedWorld(t, func(t *testing.T, w *world, _, proxy *node) {
		key := protocol.Command{Client: sharding.NewIncarnation(), Seq: 1}
		proxy.tellEntity(t, probeMsg{Do: "block"})
		leave := proxy.sendAsk(t, probeMsg{Add: 1}, key)
		require.NoError(t, proxy.Tell("t", "e", payload(probeMsg{Add: 1}), key))
		leave()
		close(w.kinds.gate)
		proxy.requireSum(t, 1)
		_, err := proxy.Ask(t.Context(), "t", "e", payload(probeMsg{Add: 1}), key)
		require.NoError(t, err)
		proxy.requireSum(t, 1)
	})
}

func TestAbandonedBatchIsNotStarted(t *testing.T) {
	inProxiedWorld(t, func(t *testing.T, w *world, owner, proxy *node) {
		for i, caller := range []*node{owner, proxy} {
			abandon, err := caller.AskBatch("t", []Request{
				{Entity: "e", Payload: payload(probeMsg{Add: 1, Do: "block"})},
				{Entity: ""},
				{Entity: "e", Payload: payload(probeMsg{Add: 10})},
				{Entity: "e", Payload: payload(probeMsg{Add: 100})},
			}, time.Minute, func(int, []byte, func() error) {})
			require.NoError(t, err)
			synctest.Wait()
			abandon()
			synctest.Wait()
			w.kinds.gate <- struct{}{}
			caller.requireSum(t, i+1)
		}
	})
}

func TestWithdrawalFollowsAHandoff(t *testing.T) {
	inProxiedWorld(t, func(t *testing.T, w *world, owner, proxy *node) {
		proxy.tellEntity(t, probeMsg{Do: "block"})
		proxy.tellEntity(t, probeMsg{Add: 1, Do: "block"})
		proxy.sendAsk(t, probeMsg{Add: 10}, protocol.Command{})()
		leaveAfterwards := proxy.sendAsk(t, probeMsg{Add: 100}, protocol.Command{})
		time.AfterFunc(1500*time.Millisecond, func() { w.kinds.gate <- struct{}{} }) // after the grace period
		w.move("e", w.other(owner))
		synctest.Wait()
		leaveAfterwards()
		close(w.kinds.gate)
		proxy.requireSum(t, 1)
	})
}

func TestAskThatWaitsForAConnectionIsWithdrawn(t *testing.T) {
	inProxiedWorld(t, func(t *testing.T, w *world, owner, proxy *node) {
		w.cutOff(proxy, owner)
		proxy.sendAsk(t, probeMsg{Add: 1}, protocol.Command{})()
		w.mu.Lock()
		clear(w.cut)
		w.mu.Unlock()
		proxy.PeerUp(owner.self)
		proxy.requireSum(t, 0)
	})
}

// frameCounter counts the data frames that a node sends.
type frameCounter struct {
	Sender
	frames *atomic.Int64
}

func (c frameCounter) SendData(to sharding.Member, frame []byte) error {
	c.frames.Add(1)
	return c.Sender.SendData(to, frame)
}

func TestWithdrawalsAreSentOnlyWhenUseful(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, frames := newWorld(t, "a"), &atomic.Int64{}
		defer close(w.kinds.gate)
		proxy := w.start(sharding.Member{Node: "proxy", Incarnation: sharding.NewIncarnation()}, false,
			func(c *Config) { c.Sender = frameCounter{c.Sender, frames} })
		require.Eventually(t, func() bool { return proxy.active.Load() > 0 }, patience, poll)
		proxy.requireSum(t, 0)
		proxy.tellEntity(t, probeMsg{Do: "block"})

		frames.Store(0)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := proxy.askFor(ctx, "e", probeMsg{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.EqualValues(t, 1, frames.Swap(0), "the owner knows the deadline")

		proxy.sendAsk(t, probeMsg{}, protocol.Command{})()
		assert.EqualValues(t, 2, frames.Load())
	})
}
