//go:build linux

package e2e

import (
	"encoding/base64"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

var (
	balanceSeed = flag.Uint64("e2e.balance", 1, "seed of the sizes and the traffic of TestLongBalance")
	steadyFor   = flag.Duration("e2e.steady", 10*time.Minute, "how long nothing may move in TestLongBalance")
)

const (
	skewedShards  = 256
	skewedCallers = 100
	skewedRate    = 1000 // requests a second; one in five is a write
	skewedBytes   = 128 << 20
	balanceWithin = 2 * time.Minute
)

// skewedLoad has log-normal shard sizes and Zipf traffic. It knows the true load of each shard, so the test does not
// depend on what the nodes report. It never retries: any failed request fails the test.
type skewedLoad struct {
	c      *cluster
	ids    [skewedShards][]string // the first takes the traffic
	bytes  [skewedShards]float64
	upTo   [skewedShards]float64 // cumulative share of the traffic, by rank
	ranked atomic.Pointer[[]int] // shards by rank
	via    atomic.Pointer[[]*node]
	sent   atomic.Int64
	stop   atomic.Bool
	wg     sync.WaitGroup
}

func newSkewedLoad(c *cluster, rng *rand.Rand) *skewedLoad {
	const document = 128 << 10
	l := &skewedLoad{c: c}
	for i := range 400 * skewedShards {
		id := fmt.Sprint("d", i)
		shard := sharding.ShardOf(id, skewedShards)
		l.ids[shard] = append(l.ids[shard], "/entities/kv/"+id)
	}
	sum := 0.0
	for i := range skewedShards {
		l.bytes[i] = math.Round(math.Exp(rng.NormFloat64()-0.5) * skewedBytes / skewedShards)
		sum += 1 / float64(i+1)
		l.upTo[i] = sum
	}
	for i := range l.upTo {
		l.upTo[i] /= sum
	}
	eachOf(c.t, skewedShards, func(shard int) error {
		random := rand.NewChaCha8([32]byte{byte(shard)})
		for k, left := 1, int(l.bytes[shard]); left > 0; k, left = k+1, left-document {
			raw := make([]byte, min(left, document)*3/4)
			_, _ = random.Read(raw)
			body := fmt.Appendf(nil, `{"put":%q}`, base64.StdEncoding.EncodeToString(raw))
			if err := c.nodes[0].do(http.MethodPost, l.ids[shard][k], body, nil); err != nil {
				return err
			}
		}
		return nil
	})
	l.shift(rng)
	l.via.Store(new(slices.Clone(c.nodes)))
	for range skewedCallers {
		seed := rng.Uint64()
		l.wg.Go(func() { l.call(rand.New(rand.NewPCG(seed, 0))) })
	}
	c.t.Cleanup(func() { l.stop.Store(true); l.wg.Wait() })
	return l
}

// shift gives every shard another rank.
func (l *skewedLoad) shift(rng *rand.Rand) { l.ranked.Store(new(rng.Perm(skewedShards))) }

func (l *skewedLoad) call(rng *rand.Rand) {
	for due := time.Now(); !l.stop.Load(); l.sent.Add(1) {
		due = due.Add(time.Duration(rng.ExpFloat64() * skewedCallers / skewedRate * float64(time.Second)))
		<-time.After(time.Until(due))
		rank, _ := slices.BinarySearch(l.upTo[:], rng.Float64())
		body, via := `{"get":true}`, *l.via.Load()
		if rng.IntN(5) == 0 {
			body = `{"put":1}`
		}
		path := l.ids[(*l.ranked.Load())[rank]][0]
		if err := via[rng.IntN(len(via))].do(http.MethodPost, path, []byte(body), nil); err != nil {
			l.c.t.Errorf("%s: %s %s: %v", time.Now().Format(time.StampMilli), path, body, err)
			return
		}
	}
}

func (l *skewedLoad) placement() []shardRow {
	var m shardMap
	l.c.nodes[0].must(http.MethodGet, "/cluster/shards?type=kv", nil, &m)
	require.Len(l.c.t, m.Shards, skewedShards)
	return m.Shards
}

// deviations returns how far the worst node is from its share of the traffic, of the bytes of the shards that it owns,
// and of the bytes of all its replicas.
func (l *skewedLoad) deviations(shards []shardRow) (worst [3]float64) {
	has := [...]map[string]float64{{}, {}, {}}
	below := 0.0
	for rank, shard := range *l.ranked.Load() {
		s := shards[shard]
		has[0][s.Node], below = has[0][s.Node]+l.upTo[rank]-below, l.upTo[rank]
		has[1][s.Node] += l.bytes[shard]
		for _, node := range append([]string{s.Node}, s.Standbys...) {
			has[2][node] += l.bytes[shard]
		}
	}
	for k, byNode := range has {
		total := 0.0
		for _, v := range byNode {
			total += v
		}
		for _, n := range l.c.nodes {
			worst[k] = max(worst[k], math.Abs(byNode[n.name]*float64(len(l.c.nodes))/total-1))
		}
	}
	return worst
}

// watch follows the placement for some time, and returns whether it has changed. It must be balanced at the end.
func (l *skewedLoad) watch(what string, d time.Duration) (changed bool) {
	t, began, sent := l.c.t, time.Now(), l.sent.Load()
	first := l.placement()
	last, initial := first, l.deviations(first)
	var uneven, moved time.Duration
	for time.Since(began) < d {
		<-time.After(min(time.Second, d-time.Since(began)))
		now := l.placement()
		if !assert.ObjectsAreEqual(last, now) {
			moved = time.Since(began)
		}
		if worst := l.deviations(now); slices.Max(worst[:]) > 0.15 {
			uneven = time.Since(began)
		}
		last = now
	}
	worst := l.deviations(last)
	t.Logf("%s: traffic, owned and stored bytes deviate by %.2f, then by %.2f; within 15 %% after %.0f s; "+
		"%d moves of owners, last change after %.0f s; %.0f requests a second", what, initial, worst, uneven.Seconds(),
		shardMap{Shards: last}.moves(shardMap{Shards: first}), moved.Seconds(), float64(l.sent.Load()-sent)/d.Seconds())
	assert.LessOrEqual(t, slices.Max(worst[:]), 0.15, what)
	return moved > 0
}

// Five nodes with two standbys balance skewed traffic and sizes after a join and after a shift of the hot spot, fail no
// request, and then move nothing.
func TestLongBalance(t *testing.T) {
	set := []string{"type.kv.strategy=builtin:balanced", fmt.Sprint("type.kv.shards=", skewedShards)}
	c := keepers(t, slices.Concat(set, production), nil)
	join := func(name string) {
		n := c.add(name)
		n.config = c.nodes[0].config
		n.start()
		n.awaitReady()
	}
	join("d")
	rng := rand.New(rand.NewPCG(*balanceSeed, 0))
	l := newSkewedLoad(c, rng)
	l.watch("four nodes", time.Minute)

	began := time.Now()
	join("e")
	l.via.Store(new(slices.Clone(c.nodes)))
	l.watch("join", balanceWithin-time.Since(began))

	l.shift(rng)
	l.watch("shift", balanceWithin)
	assert.False(t, l.watch("steady", *steadyFor), "shards or standbys have moved under steady load")
}
