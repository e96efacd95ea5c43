//go:build unix

package node_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	admin "github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/node"
	"github.com/droverhq/drover/sharding"
)

// These benchmarks run three nodes in this process, with one standby per shard. Use -benchtime 1x.

var dataEntities = flag.Int("data.entities", 20_000, "the size of the benchmarks of stored data")

type dataCluster struct {
	*testing.B
	client *client.Client
	admin  *admin.Client
}

// startDataCluster starts nodes with types of the kind kv. Those whose name ends in "history" keep one.
func startDataCluster(b *testing.B, types ...string) dataCluster {
	return startClusterOf(b, "entity = \"kv\"\nshards = 24\n", types...)
}

// startClusterOf gives each type some keys of node.toml. Its entities must have the command put.
func startClusterOf(b *testing.B, keys string, types ...string) dataCluster {
	var first node.Addresses
	for i := range 3 {
		dir := b.TempDir()
		text := fmt.Sprintf("name = \"n%d\"\ndata_dir = %q\ngossip.join = [%s]\n", i, dir+"/data", quoted(first.Gossip))
		for _, key := range []string{"gossip.bind", "transport.bind", "http.address"} {
			text += key + " = \"127.0.0.1:0\"\n"
		}
		for _, name := range types {
			text += fmt.Sprintf("[[type]]\nname = %q\nstrategy = \"builtin:hash\"\n"+
				"persistence = \"embedded\"\nstandby = 1\nmin_replicas = 2\n", name) + keys
			if strings.HasSuffix(name, "history") {
				text += "history = \"24h\"\n"
			}
		}
		file := filepath.Join(dir, "node.toml")
		require.NoError(b, os.WriteFile(file, []byte(text), 0o600))
		cfg, err := node.LoadConfig(file, nil)
		require.NoError(b, err)
		started := make(chan node.Addresses, 1)
		n, err := node.New(cfg, node.Options{
			Logger: slog.New(slog.DiscardHandler), Started: func(a node.Addresses) { started <- a },
		})
		require.NoError(b, err)
		ended := make(chan error, 1)
		go func() { ended <- n.Run(b.Context()) }()
		b.Cleanup(func() { <-ended })
		require.NoError(b, n.WaitReady(b.Context()))
		if a := <-started; i == 0 {
			first = a
		}
	}
	c := dataCluster{B: b}
	var err error
	c.client, err = client.New(client.Config{Addresses: []string{first.HTTP}})
	require.NoError(b, err)
	b.Cleanup(func() { c.client.Close() })
	c.admin, err = admin.New(first.HTTP, "")
	require.NoError(b, err)
	for _, name := range types { // gives all shards their replicas
		c.each(64, 1000, func(i int) error { return c.put(name, fmt.Sprint("warm-", i), "0") })
	}
	return c
}

func (c dataCluster) put(typ, id, doc string) error {
	var reply json.RawMessage
	return c.client.Call(c.Context(), sharding.TypeName(typ), id, json.RawMessage(`{"put":`+doc+`}`), &reply)
}

// each calls do with the numbers below n, from several callers, and returns the calls per second.
func (c dataCluster) each(callers, n int, do func(int) error) float64 {
	var next atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for range callers {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && !c.Failed(); i = int(next.Add(1)) - 1 {
				if err := do(i); err != nil {
					c.Error(err)
				}
			}
		})
	}
	wg.Wait()
	require.False(c.B, c.Failed())
	return float64(n) / time.Since(began).Seconds()
}

// sustain is each, but ends after 20 s.
func (c dataCluster) sustain(callers, n int, do func(int) error) float64 {
	const chunk = 5000
	calls, began := 0, time.Now()
	for ; time.Since(began) < 20*time.Second; calls += chunk {
		if calls+chunk > n {
			c.Logf("the entities lasted for only %s: raise -data.entities", time.Since(began))
			break
		}
		c.each(callers, chunk, func(i int) error { return do(calls + i) })
	}
	return float64(calls) / time.Since(began).Seconds()
}

// load imports the states that doc gives, as the command does: a thousand lines per request.
func (c dataCluster) load(typ string, from, to int, doc func(int) string) {
	for ; from < to; from += spec.MaxImportFailures {
		var lines bytes.Buffer
		n := min(to-from, spec.MaxImportFailures)
		for i := from; i < from+n; i++ {
			fmt.Fprintf(&lines, `{"id":"e%d","state":{"Version":1,"Doc":%s}}`+"\n", i, doc(i))
		}
		v, err := c.admin.Import(c.Context(), spec.ImportRequest{Type: sharding.TypeName(typ)}, &lines)
		require.NoError(c.B, err)
		require.Equal(c.B, n, v.Created)
	}
}

func liveHeap() float64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return float64(sample[0].Value.Uint64()) / (1 << 20)
}

// beside runs work while eight callers each write every 10 ms. It returns their p99, the time that the work took, and
// the largest growth of the heap in MiB.
func (c dataCluster) beside(work func()) (p99, took time.Duration, heap float64) {
	runtime.GC()
	before := liveHeap()
	ctx, stop := context.WithCancel(c.Context())
	var mu sync.Mutex
	var times []time.Duration
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
				began := time.Now()
				if err := c.put("callers", fmt.Sprint("warm-", i), "1"); err != nil {
					c.Error(err)
				}
				mu.Lock()
				times, heap = append(times, time.Since(began)), max(heap, liveHeap()-before)
				mu.Unlock()
			}
		})
	}
	began := time.Now()
	work()
	took = time.Since(began)
	stop()
	wg.Wait()
	slices.Sort(times)
	return times[len(times)*99/100], took, heap
}

func ticketDoc(i int) string {
	return fmt.Sprintf(`{"n":%d,"price":0.10,"subject":"größe %d","body":"%s"}`, 1<<53+i, i, strings.Repeat("x", 120))
}

// BenchmarkImportAndExport also checks that the export has exactly what was imported.
func BenchmarkImportAndExport(b *testing.B) {
	c, n := startDataCluster(b, "callers", "imported", "written"), *dataEntities
	idle, _, _ := c.beside(func() { <-time.After(3 * time.Second) })
	b.ReportMetric(idle.Seconds()*1000, "idle-p99-ms")
	measure := func(name string, work func()) {
		p99, took, heap := c.beside(work)
		b.ReportMetric(float64(n)/took.Seconds(), name+"-entities/s")
		b.ReportMetric(float64(p99)/float64(idle), name+"-p99/idle")
		b.ReportMetric(heap, name+"-heap-MiB")
	}
	measure("import", func() { c.load("imported", 0, n, ticketDoc) })

	file, err := os.Create(filepath.Join(b.TempDir(), "export.jsonl"))
	require.NoError(b, err)
	defer file.Close()
	measure("export", func() {
		require.NoError(b, c.admin.Export(b.Context(), spec.ExportRequest{Type: "imported", Prefix: "e"}, file))
	})
	seen, lines := make([]bool, n), bufio.NewScanner(io.NewSectionReader(file, 0, 1<<62))
	for lines.Scan() {
		var line struct {
			ID    string
			State struct{ Doc json.RawMessage }
		}
		require.NoError(b, json.Unmarshal(lines.Bytes(), &line))
		i, err := strconv.Atoi(line.ID[1:])
		require.True(b, err == nil && !seen[i] && string(line.State.Doc) == ticketDoc(i), line.ID)
		seen[i] = true
	}
	require.NoError(b, lines.Err())
	require.False(b, slices.Contains(seen, false))

	measure("client", func() {
		c.each(256, n, func(i int) error { return c.put("written", fmt.Sprint("e", i), ticketDoc(i)) })
	})
	b.ReportMetric(0, "ns/op")
}

// BenchmarkHistory compares a type with a history and one without. A cold entity is not in memory, and
// saves a copy with its write.
func BenchmarkHistory(b *testing.B) {
	const callers = 64
	c := startDataCluster(b, "plain", "history")
	doc := func(i int) string { return fmt.Sprintf(`"%d %s"`, i, strings.Repeat("x", 1000)) }
	types := []string{"plain", "history"}
	for _, typ := range types {
		c.load(typ, 0, *dataEntities, doc)
	}
	compare := func(name string, n int, id func(int) string) {
		rates := map[string]float64{}
		for _, typ := range types {
			rates[typ] = c.sustain(callers, n, func(i int) error { return c.put(typ, id(i), doc(-i)) })
			b.ReportMetric(rates[typ], name+"-"+typ+"-writes/s")
		}
		b.ReportMetric(rates["history"]/rates["plain"], name+"-ratio")
	}
	compare("hot", math.MaxInt, func(i int) string { return fmt.Sprint("warm-", i%callers) })
	compare("cold", *dataEntities, func(i int) string { return fmt.Sprint("e", i) })
	b.ReportMetric(0, "ns/op")
}
