//go:build linux

package fleet

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

const (
	counterPace    = 100 * time.Millisecond // between the writes of a counter
	attemptTimeout = 500 * time.Millisecond
	readPace       = 20 * time.Millisecond
	readTimeout    = 15 * time.Second // outlasts a pause
)

// counterHistory checks the linearizability of a counter whose only writer repeats each increment until it is
// acknowledged. The order of writes is then known, and a history is linearizable exactly if write n returns n, and
// each read returns neither less than a reply that preceded it nor more than the number of writes begun.
type counterHistory struct {
	mu           sync.Mutex
	begun        int64     // writes
	seen         int64     // the highest value in any reply
	acknowledged time.Time // when the latest acknowledged write began
}

// begin records the start of a request, and returns the function that checks its reply.
func (h *counterHistory) begin(isWrite bool) (check func(value int64) error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	least, began := h.seen, time.Now()
	if isWrite {
		h.begun++
		least = h.begun
	}
	return func(value int64) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if isWrite {
			h.acknowledged = began
		}
		if value < least || value > h.begun {
			return fmt.Errorf("a request sent at %s returned %d, but only %d to %d is linearizable",
				began.Format(time.StampMilli), value, least, h.begun)
		}
		h.seen = max(h.seen, value)
		return nil
	}
}

func (h *counterHistory) writtenSince(at time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.acknowledged.After(at)
}

func TestCounterHistoryDetectsViolations(t *testing.T) {
	var h counterHistory
	early := h.begin(false)
	assert.NoError(t, h.begin(true)(1))
	assert.NoError(t, early(0), "a read that overlaps a write")
	assert.Error(t, h.begin(false)(0), "a stale read")
	assert.Error(t, h.begin(false)(2), "a read of a write that has not begun")
	write := h.begin(true)
	assert.NoError(t, h.begin(false)(1))
	assert.NoError(t, h.begin(false)(2))
	assert.Error(t, h.begin(false)(1), "a read that goes back during a write")
	assert.Error(t, write(1), "a lost write")
	assert.Error(t, write(3), "a doubled write")
}

// counterLoad writes one counter in each shard, and reads from one node.
type counterLoad struct {
	c        *serviceCluster
	client   *http.Client
	counters [healthShards]counterHistory
	target   atomic.Pointer[readTarget]

	reads, answeredReads atomic.Int64
}

// readTarget is a node, and the shards that it owned when it was chosen.
type readTarget struct {
	*machine
	shards []int
}

func startCounterLoad(c *serviceCluster) *counterLoad {
	l := &counterLoad{c: c, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}}
	ctx := c.t.Context()
	var clients sync.WaitGroup
	for shard := range healthShards {
		clients.Go(func() { l.write(ctx, shard) })
	}
	// Reads do not wait for each other, so that they queue at a paused node.
	clients.Go(func() {
		for pace := time.Tick(readPace); ctx.Err() == nil; <-pace {
			if target := l.target.Load(); target != nil {
				clients.Go(func() { l.read(ctx, target.machine, target.shards[seeded.N(len(target.shards))]) })
			}
		}
	})
	c.t.Cleanup(func() {
		clients.Wait()
		l.client.CloseIdleConnections()
	})
	return l
}

func (l *counterLoad) write(ctx context.Context, shard int) {
	<-time.After(seeded.N(counterPace))
	for n, pace := 1, time.Tick(counterPace); ctx.Err() == nil; n++ {
		check := l.counters[shard].begin(true)
		for candidates := l.c.nodes; ctx.Err() == nil; <-time.After(readPace) {
			via := candidates[seeded.N(len(candidates))]
			value, err := l.send(ctx, attemptTimeout, via, shard, fmt.Sprint("write-", n), `{"add":1}`)
			if err == nil {
				if !assert.NoError(l.c.t, check(value), "write to shard %d through %s", shard, via.name) {
					return
				}
				break
			}
			if target := l.target.Load(); target != nil { // retries must find a new owner early
				candidates = l.c.except(target.machine)
			}
		}
		<-pace
	}
}

// read has no idempotency key, with which it would be replicated like a write.
func (l *counterLoad) read(ctx context.Context, via *machine, shard int) {
	l.reads.Add(1)
	check := l.counters[shard].begin(false)
	if value, err := l.send(ctx, readTimeout, via, shard, "", `{"get":true}`); err == nil {
		l.answeredReads.Add(1)
		assert.NoError(l.c.t, check(value), "read of shard %d from %s", shard, via.name)
	}
}

func (l *counterLoad) send(
	ctx context.Context, timeout time.Duration, via *machine, shard int, key, body string,
) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	url := fmt.Sprintf("http://%s/entities/counter/%d?timeout=%s",
		via.at("8080"), entityIn(sharding.ShardID(shard)), readTimeout)
	var reply struct{ Value int64 }
	err := callWithKey(ctx, l.client, key, http.MethodPost, url, body, &reply)
	if p, ok := errors.AsType[*problem](err); ok {
		assert.Contains(l.c.t, []string{"urn:drover:problem:unavailable", "urn:drover:problem:unknown-outcome"},
			p.Type, "%s to shard %d through %s: %v", body, shard, via.name, p)
	}
	return reply.Value, err
}

// awaitWrites waits until every counter has acknowledged a write that began after this call.
func (l *counterLoad) awaitWrites() {
	l.c.t.Helper()
	from := time.Now()
	l.c.eventually("every shard acknowledges a write", patience, func() error {
		for shard := range l.counters {
			if !l.counters[shard].writtenSince(from) {
				return fmt.Errorf("shard %d has not", shard)
			}
		}
		return nil
	})
}
