package worker_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

type grants = []workerapi.Grant

// pass lets virtual time pass, and everything settle.
func pass(d time.Duration) {
	bubble.Sleep(d)
	synctest.Wait()
}

// keyOf returns a key of one of 16 shards.
func keyOf(id sharding.ShardID) string {
	for k := 0; ; k++ {
		if key := fmt.Sprint("key", k); sharding.ShardOf(key, 16) == id {
			return key
		}
	}
}

// sets records the calls of OnChange.
type sets struct {
	mu    sync.Mutex
	calls []string
}

func (s *sets) add(shards []*worker.Shard) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []sharding.ShardID
	for _, shard := range shards {
		ids = append(ids, shard.ID())
	}
	s.calls = append(s.calls, fmt.Sprint(ids))
}

func (s *sets) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.calls, "")
}

func TestOnChangeIsCalledOnceForEachChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, seen := newCluster(t), &sets{}
		c.grant(5, grants{{1, 1}, {2, 1}, {3, 1}}, nil)
		p := c.start(worker.Config{OnChange: func(_ context.Context, shards []*worker.Shard) error {
			seen.add(shards)
			bubble.Sleep(15 * time.Second) // longer than the lease
			return nil
		}})
		pass(14 * time.Second)
		assert.Equal(t, grants{{1, 1}, {2, 1}, {3, 1}}, c.lastCall().Busy)
		_, _, err := p.Acquire(keyOf(1))
		assert.ErrorIs(t, err, worker.ErrNotHeld, "it has not started")

		pass(2 * time.Second)
		assert.Len(t, c.lastCall().Running, 3)
		shard, release, err := p.Acquire(keyOf(1))
		require.NoError(t, err)
		release()

		c.grant(6, grants{{3, 1}, {4, 1}}, grants{{1, 1}, {2, 1}})
		pass(14 * time.Second)
		assert.Equal(t, grants{{1, 1}, {2, 1}, {4, 1}}, c.lastCall().Busy)
		assert.True(t, shard.Held())
		pass(time.Minute)
		assert.Empty(t, c.lastCall().Busy)
		assert.False(t, shard.Held())
		assert.Equal(t, "[1 2 3][3 4]", seen.String())
	})
}

func TestFailedOnChangeAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, seen := newCluster(t), &sets{}
		var broken atomic.Bool
		c.grant(5, grants{{1, 1}, {2, 1}}, nil)
		c.start(worker.Config{OnChange: func(_ context.Context, shards []*worker.Shard) error {
			seen.add(shards)
			if broken.Load() {
				return errors.New("disk full")
			}
			return nil
		}})
		pass(time.Second)
		broken.Store(true)
		c.grant(6, grants{{2, 1}, {3, 1}}, grants{{1, 1}})
		pass(4 * time.Second)
		assert.Equal(t, grants{{1, 1}, {3, 1}}, c.lastCall().Busy)
		broken.Store(false)
		pass(4 * time.Second)
		call := c.lastCall()
		assert.Equal(t, []grants{{{2, 1}}, nil, {{3, 1}}}, []grants{call.Running, call.Busy, call.Failed})
		assert.Equal(t, "disk full", call.Error)
		assert.Equal(t, "[1 2][2 3]"+strings.Repeat("[2]", 6), seen.String(), "with a backoff")
	})
}

func TestRequestsEndBeforeTheHandlerIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		var cancelled atomic.Bool
		c.grant(5, grants{{1, 7}}, nil)
		p := c.start(worker.Config{Handle: func(ctx context.Context, _ *worker.Shard) error {
			<-ctx.Done()
			cancelled.Store(true)
			return nil
		}})
		pass(time.Second)
		shard, first, err := p.Acquire(keyOf(1))
		require.NoError(t, err)
		assert.Equal(t, sharding.Epoch(7), shard.Epoch())
		assert.True(t, shard.Contains(keyOf(1)))
		assert.False(t, shard.Contains(keyOf(2)))
		_, second, _ := p.Acquire(keyOf(1))

		c.grant(6, nil, grants{{1, 7}})
		<-shard.Done()
		first()
		first() // counts once
		pass(time.Second)
		assert.False(t, cancelled.Load())
		second()
		pass(time.Second)
		assert.True(t, cancelled.Load())
		assert.Empty(t, c.lastCall().Busy)
	})
}

func TestFailureWaitsForRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.grant(5, grants{{1, 7}}, nil)
		p := c.start(worker.Config{Handle: func(context.Context, *worker.Shard) error {
			bubble.Sleep(2 * time.Second)
			return errors.New("broken")
		}})
		pass(time.Second)
		_, release, err := p.Acquire(keyOf(1))
		require.NoError(t, err)
		pass(10 * time.Second)
		assert.Empty(t, c.lastCall().Failed)
		_, _, err = p.Acquire(keyOf(1))
		assert.ErrorIs(t, err, worker.ErrNotHeld)
		release()
		pass(time.Second)
		assert.Equal(t, grants{{1, 7}}, c.lastCall().Failed)
	})
}

func TestHeldIsFalseRightAfterASuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.grant(5, grants{{1, 7}}, nil)
		p := c.start(worker.Config{})
		pass(time.Second)
		id, known := p.ShardOf(keyOf(9))
		assert.True(t, known)
		assert.Equal(t, sharding.ShardID(9), id)
		shard, release, err := p.Acquire(keyOf(1))
		require.NoError(t, err)
		release()

		p.suspended.Store(int64(time.Minute)) // no timer fires
		assert.False(t, shard.Held())
		_, _, err = p.Acquire(keyOf(1))
		assert.ErrorIs(t, err, worker.ErrNotHeld)

		pass(2 * time.Second)
		assert.False(t, shard.Held(), "it has started again, as another Shard")
		again, release, err := p.Acquire(keyOf(1))
		require.NoError(t, err)
		release()
		assert.True(t, again.Held())
	})
}

func TestBrokenCallbacksCostNoRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, hung := newCluster(t), make(chan struct{})
		defer close(hung)
		var checks atomic.Int32
		c.grant(5, grants{{0, 1}, {1, 1}, {2, 1}, {3, 1}}, nil)
		c.start(worker.Config{
			Health: func(context.Context) error {
				if checks.Add(1) == 1 {
					return errors.New(strings.Repeat("ü\xff", 5000))
				}
				<-hung
				return nil
			},
			Handle: func(ctx context.Context, s *worker.Shard) error {
				switch s.ID() {
				case 1:
					panic(strings.Repeat("€", 5000))
				case 2:
					runtime.Goexit()
				case 3:
					return (*json.SyntaxError)(nil) // its Error panics
				}
				for _, metric := range []string{"", "a\n", strings.Repeat("x", 300), "a", "b", "c", "d", "e"} {
					for _, value := range []float64{workerapi.MaxLoad, math.NaN(), math.Inf(1), -1, 1e13 + 1} {
						s.SetLoad(metric, value)
					}
				}
				<-ctx.Done()
				return nil
			},
		})
		pass(time.Minute) // the cluster validates every call
		calls, _ := c.callsFrom(0)
		assert.Contains(t, calls[0].Unhealthy, "ü", "the first call has the health")
		call, most := c.lastCall(), []float64{workerapi.MaxLoad}
		assert.Equal(t, grants{{0, 1}}, call.Running)
		assert.Equal(t, grants{{1, 1}, {2, 1}, {3, 1}}, call.Failed)
		assert.Equal(t, map[string][]float64{"a": most, "b": most, "c": most, "d": most}, call.Load)
		assert.Contains(t, call.Unhealthy, "has not returned")
		assert.EqualValues(t, 2, checks.Load())
	})
}

func TestLargestWorkerFitsIntoACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var old, next grants
		for k := range uint64(workerapi.MaxShards) {
			old = append(old, workerapi.Grant{sharding.MaxShards - 1 - k, workerapi.MaxEpoch})
			next = append(next, workerapi.Grant{sharding.MaxShards/2 - k, workerapi.MaxEpoch})
		}
		c := newCluster(t)
		c.grant(5, old, nil)
		p := c.start(worker.Config{OnChange: func(_ context.Context, shards []*worker.Shard) error {
			for _, s := range shards {
				for _, metric := range []string{"a", "b", "c", "d"} {
					s.SetLoad(metric, 1.2345678901234567e-6)
				}
			}
			return nil
		}})
		pass(time.Second)
		assert.Len(t, c.lastCall().Load["d"], workerapi.MaxShards)
		c.grant(6, next, old)
		pass(time.Second)
		assert.Len(t, c.lastCall().Running, workerapi.MaxShards)
		calls, _ := c.callsFrom(0)
		assert.Less(t, len(calls), 8, "starts and stops share calls")
		c.grant(7, nil, nil)
		p.leave()
	})
}

// lockedBuffer is a log.
type lockedBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *lockedBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.String(), text)
}

func TestLogHasEachDetailOnceAndFewFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, log := newCluster(t), &lockedBuffer{}
		c.answer(answer{Reply: map[string]any{"detail": "unknown-metric"}})
		c.start(worker.Config{Logger: slog.New(slog.NewTextHandler(log, nil))})
		pass(time.Minute)
		assert.Equal(t, 1, log.count("unknown-metric"))
		c.answer(answer{Status: 503, Body: "no-leader"})
		pass(time.Minute)
		assert.InDelta(t, 6, log.count("no-leader"), 1)
	})
}

func TestRejectionIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.answer(answer{Status: 403, Body: `{"type":"urn:drover:problem:forbidden","detail":"why","hint":"next"}`})
		p := c.start(worker.Config{})
		<-p.exited
		assert.ErrorContains(t, p.err, "403: why (next)")
		assert.Error(t, p.Run(t.Context()), "a second run")
	})
}

func TestNewRejectsBadConfigurations(t *testing.T) {
	for want, change := range map[string]func(*worker.Config){
		"no address": func(c *worker.Config) { c.Addresses = nil },
		"no type":    func(c *worker.Config) { c.Type = "" },
		"name":       func(c *worker.Config) { c.Name = "a b" },
		"token":      func(c *worker.Config) { c.Token = "secret\n" },
		"zone":       func(c *worker.Config) { c.Zone = "\x1b" },
		"Linger":     func(c *worker.Config) { c.Linger = -1 },
		"Prepare":    func(c *worker.Config) { c.Prepare = true },
		"choose one": func(c *worker.Config) {
			c.Handle = func(context.Context, *worker.Shard) error { return nil }
			c.OnChange = func(context.Context, []*worker.Shard) error { return nil }
		},
	} {
		config := worker.Config{Addresses: hosts, Type: "poller", Name: "w1"}
		change(&config)
		_, err := worker.New(config)
		assert.ErrorContains(t, err, want)
	}
}

// This test has real sockets, and the real clock of leases.
func TestHTTPS(t *testing.T) {
	calls := make(chan workerapi.Call, 100)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var call workerapi.Call
		if json.NewDecoder(r.Body).Decode(&call) != nil {
			<-r.Context().Done()
			return
		}
		calls <- call
		reply := workerapi.Reply{State: workerapi.Up, Revision: 1, Shards: 1, LeaseMS: 3_600_000}
		if call.State == "" {
			reply.Run = grants{{0, 1}}
		}
		json.NewEncoder(w).Encode(reply)
	}))
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	ctx, leave := context.WithTimeout(t.Context(), time.Minute)
	defer leave()
	var held atomic.Bool
	w, err := worker.New(worker.Config{
		Addresses: []string{server.Listener.Addr().String()}, TLS: &tls.Config{RootCAs: roots},
		Type: "poller", Name: "w1", Address: "w1:9000", Zone: "a", Capacity: 200, Tags: map[string]string{"k": "v"},
		Logger: slog.New(slog.DiscardHandler),
		Handle: func(ctx context.Context, s *worker.Shard) error {
			held.Store(s.Held())
			leave()
			<-ctx.Done()
			return nil
		},
	})
	require.NoError(t, err)
	require.NoError(t, w.Run(ctx))
	require.True(t, held.Load())
	first := <-calls
	assert.Equal(t, workerapi.Call{
		Name: "w1", ID: first.ID, Address: "w1:9000", Zone: "a", Capacity: 200,
		Names: true, Tags: map[string]string{"k": "v"},
	}, first)
}

// The first connection goes silent after one call, as when a load balancer has dropped it.
func TestDeadHTTP2ConnectionIsReplaced(t *testing.T) {
	ctx, leave := context.WithTimeout(t.Context(), time.Minute)
	defer leave()
	var first atomic.Value
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case first.CompareAndSwap(nil, r.RemoteAddr):
		case first.Load() == r.RemoteAddr:
			<-r.Context().Done()
			return
		default:
			leave()
		}
		json.NewEncoder(w).Encode(workerapi.Reply{State: workerapi.Up, Revision: 1, Shards: 1, LeaseMS: 1000})
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	w, err := worker.New(worker.Config{
		Addresses: []string{server.URL}, HTTPClient: server.Client(), Type: "poller", Name: "w1",
		Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	require.NoError(t, w.Run(ctx))
	assert.ErrorIs(t, ctx.Err(), context.Canceled, "no call came on another connection")
}
