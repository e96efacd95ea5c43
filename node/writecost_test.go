//go:build unix

package node

import (
	"cmp"
	"context"
	"encoding/base64"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/memnet"
)

var costRounds = flag.Int("cost.rounds", 0,
	"TestWriteCost makes so many rounds of 64 writes, and checks no cost; for scripts/count-statements.sh")

// writeCost is what one write costs a client and three replicas together.
type writeCost struct {
	allocations float64
	logBytes    float64 // in the stores' write-ahead logs, which all rows pass through
}

// The margins cover what scheduling changes, which is mostly the size of batches. Each batch logs its own heads.
const (
	allocationMargin = 1.03
	logMargin        = 1.10
)

// A replicated write with a key costs no more than it did. In virtual time, a busy machine adds no ticks or retries.
// If a change needs more, or saves some, update the figures from the log of this test.
func TestWriteCost(t *testing.T) {
	build, _ := debug.ReadBuildInfo()
	if slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("the race detector changes what is allocated")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	random := rand.NewChaCha8([32]byte{})
	document := func(operation string) func() string {
		return func() string {
			b := make([]byte, 3000)
			_, _ = random.Read(b)
			return `{"` + operation + `":{"text":"` + base64.StdEncoding.EncodeToString(b) + `"}}`
		}
	}
	put, replace := document("put"), document("replace")
	add := func() string { return `{"add":1}` }
	merge := func() string { return fmt.Sprintf(`{"merge":{"n":%d}}`, random.Uint64()%1e6) }
	for _, c := range []struct {
		name string
		load writeLoad
		most writeCost
	}{
		{"add", writeLoad{"counter", false, add, add}, writeCost{allocations: 182, logBytes: 478}},
		{"keyed-add", writeLoad{"counter", true, add, add}, writeCost{allocations: 196, logBytes: 1077}},
		{"put", writeLoad{"kv", true, put, put}, writeCost{allocations: 224, logBytes: 25602}},
		{"replace", writeLoad{"kv", true, put, replace}, writeCost{allocations: 213, logBytes: 25466}},
		{"merge", writeLoad{"kv", true, put, merge}, writeCost{allocations: 213, logBytes: 1723}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				got := measureWrites(t, c.load)
				t.Logf("a write costs %.1f allocations and %.0f bytes of log", got.allocations, got.logBytes)
				if *costRounds == 0 {
					assert.LessOrEqual(t, got.allocations, c.most.allocations*allocationMargin)
					assert.LessOrEqual(t, got.logBytes, c.most.logBytes*logMargin)
				}
			})
		})
	}
}

// writeLoad describes the writes that are measured.
type writeLoad struct {
	kind        string
	keyed       bool          // each has an idempotency key
	first, next func() string // the messages: of the first writes to an entity, and of those that are measured
}

// measureWrites has 64 callers write over HTTP, to entities that are in memory.
func measureWrites(t *testing.T, load writeLoad) writeCost {
	const callers, entities = 64, 256
	rounds, kind := cmp.Or(*costRounds, 24), load.kind
	f, names, disk := newFleet(t), []string{"a", "b", "c"}, &logCountingFS{FS: vfs.NewMem()}
	f.network, f.storeFS = memnet.New(1), disk
	strategy, err := filepath.Abs("../plugins-examples/wat/round-robin.wasm")
	require.NoError(t, err)
	for _, name := range names {
		for _, other := range names {
			f.network.SetLink(name, other, memnet.Link{Delay: 200 * time.Microsecond})
		}
		c, ty := f.config(name), config.DefaultType()
		ty.Name, ty.Entity, ty.Shards = kind, kind, 30
		ty.Strategy, ty.Place, ty.Persistence, ty.Standby = strategy, config.PlaceEager, config.PersistEmbedded, 2
		c.Raft.BootstrapExpect, c.Types = len(names), []config.Type{ty}
		f.start(c)
	}
	f.settled()
	bubble.Sleep(10 * time.Second) // for the standbys
	transport := bubble.Transport(f.network.Host("test"))
	transport.MaxIdleConnsPerHost = callers
	defer transport.CloseIdleConnections()
	written := 0
	write := func(rounds int, message func() string) {
		for range rounds {
			var all sync.WaitGroup
			for i := range callers {
				written++
				url := fmt.Sprintf("http://%s/entities/%s/e%d", f.nodes[names[i%3]].addr.HTTP, kind, written%entities)
				request, err := http.NewRequestWithContext(context.Background(), http.MethodPost, url,
					strings.NewReader(message()))
				require.NoError(t, err)
				if load.keyed {
					request.Header.Set("Idempotency-Key", fmt.Sprint(written))
				}
				all.Go(func() {
					response, err := transport.RoundTrip(request)
					if assert.NoError(t, err) {
						defer response.Body.Close()
						_, _ = io.Copy(io.Discard, response.Body)
						assert.Equal(t, http.StatusOK, response.StatusCode)
					}
				})
			}
			all.Wait()
		}
		bubble.Sleep(100 * time.Millisecond) // until the standbys have applied all
	}
	write(2*entities/callers, load.first)
	var before, after runtime.MemStats
	logged := disk.bytes.Load()
	runtime.ReadMemStats(&before)
	write(rounds, load.next)
	runtime.ReadMemStats(&after)
	return writeCost{
		allocations: float64(after.Mallocs-before.Mallocs) / float64(rounds*callers),
		logBytes:    float64(disk.bytes.Load()-logged) / float64(rounds*callers),
	}
}

// logCountingFS counts the bytes that are written to write-ahead logs. Those of tables depend on when compactions end.
type logCountingFS struct {
	vfs.FS
	bytes atomic.Int64
}

func (fs *logCountingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return fs.counted(name, f), err
}

func (fs *logCountingFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(from, to, c)
	return fs.counted(to, f), err
}

func (fs *logCountingFS) counted(name string, f vfs.File) vfs.File {
	if f == nil || !strings.HasSuffix(name, ".log") {
		return f
	}
	return countedLog{f, &fs.bytes}
}

type countedLog struct {
	vfs.File
	bytes *atomic.Int64
}

func (f countedLog) Write(b []byte) (int, error) {
	f.bytes.Add(int64(len(b)))
	return f.File.Write(b)
}
