package relay

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

type local struct{ rpc.Transport }

func (local) SelfPeer() transport.Peer { return transport.Peer{} }

// newRelay returns that of a leader, which takes 50 ms for a batch that check accepts, and echoes each call's name.
func newRelay(check func(context.Context, sharding.TypeName, []workerapi.Call) error) *Relay {
	self, mux := sharding.Member{Node: "a"}, &rpc.Mux{}
	mux.Handle(Method, Serve(func(
		ctx context.Context, t sharding.TypeName, calls []workerapi.Call,
	) (replies []workerapi.Reply, err error) {
		bubble.Sleep(50 * time.Millisecond)
		for _, c := range calls {
			replies = append(replies, workerapi.Reply{State: workerapi.Up, Detail: c.Name})
		}
		return replies, check(ctx, t, calls)
	}))
	return &Relay{
		Calls: &rpc.Client{Self: self, Transport: local{}, Local: mux}, Leader: func() sharding.Member { return self },
		Check: func(sharding.TypeName) error { return nil }, CutOff: func() bool { return false },
	}
}

func callOf(n, shards int) *workerapi.Call {
	c := &workerapi.Call{Name: fmt.Sprint("w", n), ID: fmt.Sprintf("process-%08d", n)}
	for i := range shards {
		c.Running = append(c.Running, workerapi.Grant{uint64(i), workerapi.MaxEpoch})
	}
	return c
}

func TestBatchesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		batches := 0
		r := newRelay(func(_ context.Context, _ sharding.TypeName, calls []workerapi.Call) error {
			grants := 0
			for _, c := range calls {
				grants += len(c.Running)
			}
			batches++
			assert.LessOrEqual(t, len(calls), maxBatch)
			assert.LessOrEqual(t, grants, 3*workerapi.MaxGrants)
			return nil
		})
		var wg sync.WaitGroup
		for n := range workerapi.MaxWorkers {
			c := callOf(n, 0)
			if n < 6 {
				c = callOf(n, workerapi.MaxGrants)
			}
			wg.Go(func() {
				reply, err := r.Call(t.Context(), "t", c)
				assert.NoError(t, err)
				assert.Equal(t, c.Name, reply.Detail)
			})
		}
		wg.Wait()
		synctest.Wait()
		assert.Less(t, batches, 12)
		assert.Empty(t, r.queues)
	})
}

// Renewals with a digest wait for others to share their entry in the log, but never delay a call with news.
func TestRenewalsShareABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var batches []int
		r := newRelay(func(_ context.Context, _ sharding.TypeName, calls []workerapi.Call) error {
			batches = append(batches, len(calls))
			return nil
		})
		var wg sync.WaitGroup
		began := time.Now()
		for n, digest := range []string{"a", "b", ""} {
			c := callOf(n, 0)
			c.Digest = digest
			wg.Go(func() {
				time.Sleep(time.Duration(n) * 2 * linger)
				_, err := r.Call(t.Context(), "t", c)
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		assert.Equal(t, []int{3}, batches)
		assert.Equal(t, 4*linger+50*time.Millisecond, time.Since(began), "the last arrival, and one round")
	})
}

func TestTypesDoNotDelayEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelay(func(ctx context.Context, typ sharding.TypeName, _ []workerapi.Call) error {
			if typ == "stuck" {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		began := time.Now()
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := r.Call(t.Context(), "stuck", callOf(1, 0))
			assert.True(t, rpc.HasKind(err, problem.Unavailable), err)
			assert.Equal(t, callTimeout, time.Since(began))
		})
		bubble.Sleep(time.Second)
		_, err := r.Call(t.Context(), "t", callOf(2, 0))
		require.NoError(t, err)
		assert.Less(t, time.Since(began), 1100*time.Millisecond)
		wg.Wait()
		bubble.Sleep(callTimeout)
	})
}

func TestCallOutlastsAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(2 * time.Second)
		r := newRelay(func(context.Context, sharding.TypeName, []workerapi.Call) error {
			if time.Now().Before(elected) {
				return rpc.ErrNotLeader
			}
			return nil
		})
		superseded := make(chan error, 1)
		go func() {
			_, err := r.Call(t.Context(), "t", callOf(1, 0))
			superseded <- err
		}()
		bubble.Sleep(time.Second)
		_, err := r.Call(t.Context(), "t", callOf(1, 1))
		require.NoError(t, err)
		assert.True(t, rpc.HasKind(<-superseded, problem.Throttled), "a worker has one call in a queue")
	})
}

func TestLeaderIsAwaitedUntilItHasASuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var deposed atomic.Bool
		r := newRelay(func(ctx context.Context, _ sharding.TypeName, _ []workerapi.Call) error {
			select {
			case <-ctx.Done():
				deposed.Store(false)
			case <-time.After(2 * time.Second):
			}
			return ctx.Err()
		})
		r.Leader = func() sharding.Member {
			if deposed.Load() {
				return sharding.Member{}
			}
			return r.Calls.Self
		}
		_, err := r.Call(t.Context(), "t", callOf(1, 0))
		require.NoError(t, err, "the leader is slow")

		began := time.Now()
		time.AfterFunc(500*time.Millisecond, func() { deposed.Store(true) })
		_, err = r.Call(t.Context(), "t", callOf(1, 0))
		require.NoError(t, err)
		assert.Greater(t, time.Since(began), 2500*time.Millisecond, "the first attempt was abandoned")
	})
}

func TestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRelay(nil)
		const id, timeout = "process-00000001", 10 * time.Second
		self, other := []sharding.Incarnation{workerapi.Incarnation("t", id)}, []sharding.Incarnation{{1}}
		// wait returns how long a wait takes if something happens after a second.
		wait := func(after uint64, event func()) time.Duration {
			began := time.Now()
			defer time.AfterFunc(time.Second, event).Stop()
			require.NoError(t, r.Wait(t.Context(), "t", id, after, timeout))
			return time.Since(began)
		}
		assert.Equal(t, timeout, wait(5, func() { r.Changed(5, self, nil) }), "this node's map lags")
		assert.Equal(t, timeout, wait(5, func() { r.Changed(6, other, nil) }))
		assert.Equal(t, time.Second, wait(5, func() { r.Changed(7, self, self) }), "a full map")
		assert.Zero(t, wait(5, func() {}))
		assert.Equal(t, time.Second, wait(7, func() { _ = r.Wait(t.Context(), "t", id, 7, time.Millisecond) }))
		bubble.Sleep(100 * time.Millisecond)
		assert.Equal(t, timeout-100*time.Millisecond, wait(7, func() {}), "timeouts coincide")
		assert.Equal(t, time.Second, wait(7, func() { r.Changed(8, nil, self) }))
		assert.Zero(t, wait(7, func() {}), "it has been removed")
		assert.Empty(t, r.waiting)
		assert.Len(t, r.changed, 1)
	})
}

func TestNodeThatIsCutOffHoldsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		r := newRelay(func(ctx context.Context, _ sharding.TypeName, _ []workerapi.Call) error {
			if hangs.Load() {
				<-ctx.Done()
			}
			return rpc.ErrNotLeader
		})
		cutAt := time.Now().Add(time.Second)
		r.CutOff = func() bool { return !time.Now().Before(cutAt) }
		known := cutAt
		for _, hang := range []bool{true, true, false} { // the first call is under way when the node finds out
			hangs.Store(hang)
			_, err := r.Call(t.Context(), "t", callOf(1, 0))
			assert.True(t, rpc.HasKind(err, problem.Unavailable), err)
			assert.WithinRange(t, time.Now(), known, known.Add(2*retryInterval))
			known = time.Now()
		}
	})
}
