//go:build unix

package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http/httptest"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	admin "github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// These benchmarks run three nodes and a service in this process, with 100 shards. Use -benchtime 1x.

type benchOrder struct {
	Tenant   int   `json:"tenant"`
	Status   int   `json:"status"`
	PlacedAt int   `json:"placedAt"`
	Written  int64 `json:"written"` // µs since 1970
}

func orderID(i int) string { return fmt.Sprintf("t%d:%d", i%100, i) }

type orderCluster struct {
	dataCluster
	receive atomic.Pointer[func(json.RawMessage) error]
}

func startOrders(b *testing.B, types ...string) *orderCluster {
	c := &orderCluster{}
	receive := func(_ context.Context, _ string, changes json.RawMessage) (bool, error) {
		if receive := c.receive.Load(); receive != nil {
			return true, (*receive)(changes)
		}
		return true, nil
	}
	put := func(state *json.RawMessage, _ *durable.Turn, doc json.RawMessage) (bool, error) {
		*state = doc
		return true, nil
	}
	kind := durable.New("order", durable.Options[json.RawMessage]{},
		durable.On(durable.Command[json.RawMessage, json.RawMessage, bool]{Name: "put"}, put),
		durable.Outside[json.RawMessage](durable.Effect[json.RawMessage, bool]{Name: "receive"}, receive))
	handler, err := service.NewHandler(kind, service.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(b, err)
	server := httptest.NewServer(handler)
	b.Cleanup(server.Close)
	keys := fmt.Sprintf("entity = \"http\"\nurl = %q\nshards = 100\nkey_separator = \":\"\n", server.URL)
	c.dataCluster = startClusterOf(b, keys, types...)
	b.ReportMetric(0, "ns/op")
	return c
}

func orderDoc(i, placedAt int) string {
	text, _ := json.Marshal(benchOrder{i % 100, i % 7, placedAt, time.Now().UnixMicro()}) // only numbers
	return string(text)
}

// fill imports orders, which leaves none in memory.
func (c *orderCluster) fill(n int) {
	for from := 0; from < n; from += 1000 {
		var lines bytes.Buffer
		for i := from; i < min(from+1000, n); i++ {
			fmt.Fprintf(&lines, `{"id":%q,"state":%s}`+"\n", orderID(i), orderDoc(i, i))
		}
		v, err := c.admin.Import(c.Context(), spec.ImportRequest{Type: "order"}, &lines)
		require.NoError(c.B, err)
		require.Equal(c.B, min(1000, n-from), v.Created)
	}
}

func (c *orderCluster) define(typ sharding.TypeName, key, value string) time.Duration {
	request := spec.SetRequest{Name: spec.RuleSetting(typ, key), Value: value}
	require.NoError(c.B, admin.Do(c.Context(), c.admin, spec.Set, request))
	return c.settle(typ)
}

// settle returns how long it takes until all indexes are built, and all feeds have caught up.
func (c *orderCluster) settle(typ sharding.TypeName) time.Duration {
	began := time.Now()
	require.Eventually(c.B, func() bool {
		x, errIndexes := admin.Call(c.Context(), c.admin, spec.Indexes, spec.IndexesRequest{Type: typ})
		f, errFeeds := admin.Call(c.Context(), c.admin, spec.Feeds, spec.FeedsRequest{Type: typ})
		return errIndexes == nil && errFeeds == nil && (len(f.Feeds) == 0 || f.Feeds[0].CaughtUp()) &&
			!slices.ContainsFunc(x.Indexes, func(v spec.IndexView) bool { return v.Built < v.Shards })
	}, 10*time.Minute, 100*time.Millisecond)
	return time.Since(began)
}

func reportTimes(b *testing.B, name string, times []time.Duration) {
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, name+"-p50-ms")
	b.ReportMetric(times[len(times)*99/100].Seconds()*1000, name+"-p99-ms")
}

// BenchmarkIndexQuery builds an index, and asks it and a table in PostgreSQL for 50 orders.
func BenchmarkIndexQuery(b *testing.B) {
	c, n := startOrders(b, "order"), *dataEntities
	c.fill(n)
	took := c.define("order", "indexes.status", `{ by = ["status", "-placedAt"], show = ["placedAt"] }`)
	b.ReportMetric(float64(n)/took.Seconds(), "built/s")
	c.define("order", "indexes.tenant", `{ by = ["tenant", "-placedAt"], show = ["placedAt"] }`)
	measure := func(name string, find func(i int) (int, error)) {
		var times []time.Duration
		for i := range 500 {
			began := time.Now()
			found, err := find(i)
			times = append(times, time.Since(began))
			require.NoError(b, err)
			require.Equal(b, 50, found)
		}
		reportTimes(b, name, times)
	}
	find := func(name, prefix string, equal ...any) (int, error) {
		found, _, err := c.client.FindPage(b.Context(), "order", name,
			client.Query{Equal: equal, Prefix: prefix, Limit: 50})
		return len(found), err
	}
	measure("all-shards", func(i int) (int, error) { return find("status", "", i%7) })
	measure("shard-key", func(i int) (int, error) { return find("tenant", fmt.Sprintf("t%d:", i%100), i%100) })

	// The client picks the node of a query regardless of the owner.
	b.ReportMetric(c.each(16, n/10, func(i int) error {
		errPut := c.put("order", orderID(i), orderDoc(i, n+i))
		found, err := find("status", orderID(i), i%7, n+i)
		if found != 1 {
			return fmt.Errorf("the write of order %d is missed: %w", i, errors.Join(errPut, err))
		}
		return nil
	}), "writes-found/s")

	db := pgtest.Start(b)
	db.SQL(fmt.Sprintf(`CREATE TABLE orders AS
		SELECT 't' || i %% 100 || ':' || i AS id, i %% 7 AS status, i AS placed FROM generate_series(1, %d) i;
		CREATE INDEX ON orders (status, placed DESC, id); ANALYZE orders`, n))
	selectRows := db.Prepare(b, `SELECT id, placed FROM orders WHERE status = $1 ORDER BY placed DESC, id LIMIT 50`)
	measure("postgres", func(i int) (int, error) { return selectRows(i % 7) })
}

// BenchmarkProjectedWrites compares peak writes with those of a type without an index or a feed.
func BenchmarkProjectedWrites(b *testing.B) {
	const entities = 10_000
	types := []string{"plain", "same-key", "new-key", "feed"}
	c := startOrders(b, types...)
	c.define("same-key", "indexes.x", "tenant,status")
	c.define("new-key", "indexes.x", "status,written")
	c.define("feed", "feeds.x", "receive")
	write := func(typ string) func(int) error {
		return func(i int) error { return c.put(typ, orderID(i%entities), orderDoc(i%entities, i%entities)) }
	}
	for _, typ := range types {
		c.each(256, entities, write(typ))
		c.settle(sharding.TypeName(typ))
	}
	plain := c.sustain(256, math.MaxInt, write("plain"))
	b.ReportMetric(plain, "plain-writes/s")
	for _, typ := range types[1:] {
		b.ReportMetric(c.sustain(256, math.MaxInt, write(typ))/plain, typ+"-ratio")
		c.settle(sharding.TypeName(typ))
	}
}

// BenchmarkFeed measures the delay at 2 000 writes a second, and the recovery from an outage of the receiver. The heap
// is that of all three nodes.
func BenchmarkFeed(b *testing.B) {
	c, n := startOrders(b, "order"), *dataEntities
	c.define("order", "feeds.x", "receive")
	var mu sync.Mutex
	var delays []time.Duration
	c.receive.Store(new(func(text json.RawMessage) error {
		var changes []struct{ State benchOrder }
		err := json.Unmarshal(text, &changes)
		mu.Lock()
		defer mu.Unlock()
		for _, change := range changes {
			delays = append(delays, time.Since(time.UnixMicro(change.State.Written)))
		}
		return err
	}))
	began := time.Now()
	b.ReportMetric(c.each(256, 10_000, func(i int) error {
		<-time.After(time.Until(began.Add(time.Duration(i) * time.Second / 2000)))
		return c.put("order", orderID(n+i), orderDoc(i, i))
	}), "writes/s")
	c.settle("order")
	reportTimes(b, "delay", delays)

	c.receive.Store(new(func(json.RawMessage) error { return errors.New("down") }))
	runtime.GC()
	before := liveHeap()
	c.fill(n)
	runtime.GC()
	b.ReportMetric(liveHeap()-before, "outage-heap-MiB")
	c.receive.Store(nil)
	b.ReportMetric(float64(n)/c.settle("order").Seconds(), "caught-up/s")
}
