//go:build linux

package fleet

import (
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

const (
	writeInterval = 500 * time.Millisecond // per entity
	writeTimeout  = 2 * time.Second
)

// ledger is what the only client of an entity of testdata/ledger.mjs knows about it.
type ledger struct {
	acknowledged int
	uncertain    map[int]bool // failed writes that may still take effect, once
}

// acknowledge checks the reply to a write.
func (l *ledger) acknowledge(number int, reply []int) error {
	previous := l.acknowledged
	l.acknowledged = number
	if len(reply) < 2 || reply[0] != previous || reply[len(reply)-1] != number {
		return fmt.Errorf("a write is lost: %d and %d were acknowledged, but the entity has %v",
			previous, number, reply)
	}
	for _, n := range reply[1 : len(reply)-1] {
		if !l.uncertain[n] {
			return fmt.Errorf("write %d was applied twice or after its rejection: the entity has %v", n, reply)
		}
		delete(l.uncertain, n)
	}
	return nil
}

func TestLedgerDetectsLostAndDoubledWrites(t *testing.T) {
	check := func(reply ...int) error {
		return (&ledger{acknowledged: 2, uncertain: map[int]bool{3: true}}).acknowledge(5, reply)
	}
	assert.NoError(t, check(2, 5))
	assert.NoError(t, check(2, 3, 5))
	for _, reply := range [][]int{{}, {0, 5}, {1, 3, 5}, {2, 3}, {2, 2, 5}, {2, 3, 3, 5}, {2, 4, 5}, {2, 5, 5}} {
		assert.Error(t, check(reply...), "%v", reply)
	}
}

// write is one request of the load.
type write struct {
	shard        sharding.ShardID
	via          string
	began, ended time.Time // ended is zero while the request is in flight
	err          error
}

// writeLoad writes to one entity in each shard, through ready nodes and without retries.
type writeLoad struct {
	f            *fleet
	paused       atomic.Bool
	extraTimeout atomic.Int64 // nanoseconds beyond writeTimeout

	mu         sync.Mutex
	writes     []write // in the order in which they began
	violations int     // lost or doubled writes
}

func (l *writeLoad) start() {
	var clients sync.WaitGroup
	for shard := range sharding.ShardID(healthShards) {
		clients.Go(func() { l.run(l.f.t.Context(), shard) })
	}
	l.f.t.Cleanup(clients.Wait)
}

// entityIn returns the ID of an entity in the shard.
func entityIn(shard sharding.ShardID) (id int) {
	for sharding.ShardOf(fmt.Sprint(id), healthShards) != shard {
		id++
	}
	return id
}

func (l *writeLoad) run(ctx context.Context, shard sharding.ShardID) {
	id := entityIn(shard)
	c := &http.Client{Transport: &http.Transport{IdleConnTimeout: 5 * time.Second}}
	defer c.CloseIdleConnections()
	known := ledger{uncertain: map[int]bool{}}
	for number := 1; ; number++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(writeInterval/2 + seeded.N(writeInterval)):
		}
		via := l.f.balanced(seeded.N(1 << 30))
		if via == nil || l.paused.Load() {
			continue
		}
		padding := "" // makes every fourth write larger than a packet
		for number%4 == 0 && len(padding) < 3000 {
			padding += cryptorand.Text()
		}
		timeout := writeTimeout + time.Duration(l.extraTimeout.Load())
		url := fmt.Sprintf("http://%s/entities/counter/%d?timeout=%s", via.at("8080"), id, timeout)
		body := fmt.Sprintf(`{"write":{"number":%d,"acknowledged":%d,"padding":%q}}`,
			number, known.acknowledged, padding)
		l.mu.Lock()
		index := len(l.writes)
		l.writes = append(l.writes, write{shard: shard, via: via.name, began: time.Now()})
		l.mu.Unlock()

		var reply []int
		err := call(c, 2*timeout, http.MethodPost, url, body, &reply)

		l.mu.Lock()
		l.writes[index].ended, l.writes[index].err = time.Now(), err
		switch judgeAnswer(err) {
		case acknowledged:
			if err := known.acknowledge(number, reply); err != nil {
				l.violations++
				l.f.t.Errorf("shard %d through %s: %v", shard, via.name, err)
			}
		case unknown:
			known.uncertain[number] = true
		}
		l.mu.Unlock()
	}
}

func (l *writeLoad) violationCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.violations
}

// since returns the writes that began between from and now, once they have ended.
func (l *writeLoad) since(from time.Time) (out writes) {
	to := time.Now()
	index := func(at time.Time) int {
		i, _ := slices.BinarySearchFunc(l.writes, at, func(w write, at time.Time) int { return w.began.Compare(at) })
		return i
	}
	l.f.eventually("the requests end", patience, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		out = slices.Clone(l.writes[index(from):index(to)])
		if slices.ContainsFunc(out, func(w write) bool { return w.ended.IsZero() }) {
			return errors.New("one is in flight")
		}
		return nil
	})
	return out
}

type writes []write

func (ws writes) failed() writes {
	return slices.DeleteFunc(slices.Clone(ws), func(w write) bool { return w.err == nil })
}

// check requires that no write failed and that every entity accepted one.
func (ws writes) check() (err error) {
	if failed := ws.failed(); len(failed) > 0 {
		err = fmt.Errorf("%d of %d requests failed", len(failed), len(ws))
	}
	var silent []sharding.ShardID
	for shard := range sharding.ShardID(healthShards) {
		if !slices.ContainsFunc(ws, func(w write) bool { return w.shard == shard && w.err == nil }) {
			silent = append(silent, shard)
		}
	}
	if len(silent) > 0 {
		err = errors.Join(err, fmt.Errorf("shards %v accepted no write", silent))
	}
	return err
}

func (ws writes) median() time.Duration {
	if len(ws) == 0 {
		return 0
	}
	var latencies []time.Duration
	for _, w := range ws {
		latencies = append(latencies, w.ended.Sub(w.began))
	}
	slices.Sort(latencies)
	return latencies[len(latencies)/2].Round(10 * time.Microsecond)
}
