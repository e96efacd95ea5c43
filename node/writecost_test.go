//go:build unix

package node

import (
	"context"
	"encoding/base64"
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
	document := func() string {
		b := make([]byte, 3000)
		_, _ = random.Read(b)
		return `{"put":{"text":"` + base64.StdEncoding.EncodeToString(b) + `"}}`
	}
	for _, c := range []struct {
		kind    string
		message func() string
		most    writeCost
	}{
		{"counter", func() string { return `{"add":1}` }, writeCost{allocations: 196, logBytes: 1077}},
		{"kv", document, writeCost{allocations: 229, logBytes: 25602}},
	} {
		t.Run(c.kind, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				got := measureWrites(t, c.kind, c.message)
				t.Logf("a write costs %.1f allocations and %.0f bytes of log", got.allocations, got.logBytes)
				assert.LessOrEqual(t, got.allocations, c.most.allocations*allocationMargin)
				assert.LessOrEqual(t, got.logBytes, c.most.logBytes*logMargin)
			})
		})
	}
}

// measureWrites has 64 callers write over HTTP, to entities that are in memory.
func measureWrites(t *testing.T, kind string, message func() string) writeCost {
	const callers, entities, rounds = 64, 256, 24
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
	write := func(rounds int) {
		for range rounds {
			var all sync.WaitGroup
			for i := range callers {
				written++
				url := fmt.Sprintf("http://%s/entities/%s/e%d", f.nodes[names[i%3]].addr.HTTP, kind, written%entities)
				request, err := http.NewRequestWithContext(context.Background(), http.MethodPost, url,
					strings.NewReader(message()))
				require.NoError(t, err)
				request.Header.Set("Idempotency-Key", fmt.Sprint(written))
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
	write(2 * entities / callers)
	var before, after runtime.MemStats
	logged := disk.bytes.Load()
	runtime.ReadMemStats(&before)
	write(rounds)
	runtime.ReadMemStats(&after)
	return writeCost{
		allocations: float64(after.Mallocs-before.Mallocs) / (rounds * callers),
		logBytes:    float64(disk.bytes.Load()-logged) / (rounds * callers),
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
