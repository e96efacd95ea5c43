//go:build linux

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/internal/api/spec"
)

var agingLimitMiB = flag.Int64("e2e.aging-limit", 512, "the node's memory limit in TestLongAging, in MiB")

const (
	ticketBytes    = 16 << 10
	ticketsPerStep = 1000
	ticketCallers  = 32
)

// ticket is a state of the service in TestLongAging.
type ticket struct {
	Status   string `json:"status"`
	Revision int    `json:"revision"`
	Text     string `json:"text"`
}

// newTicket returns the same incompressible text for the same arguments.
func newTicket(id, revision int) ticket {
	var seed [32]byte
	copy(seed[:], fmt.Sprint(id, "/", revision))
	text := make([]byte, ticketBytes*3/4)
	_, _ = rand.NewChaCha8(seed).Read(text) // never fails
	return ticket{"open", revision, base64.StdEncoding.EncodeToString(text)}
}

// serveTickets is a service with the commands put, which also postpones an alarm, get and delete.
func serveTickets(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Op       string
		Entities []struct {
			State json.RawMessage
			Turns []struct {
				Command string
				Message json.RawMessage
				Now     int64
			}
		}
	}
	if json.NewDecoder(r.Body).Decode(&request) != nil || request.Op == "describe" {
		fmt.Fprint(w, `{"v":1,"name":"ticket","version":1,"reads":["get"]}`)
		return
	}
	fmt.Fprint(w, `{"entities":[`)
	for i, e := range request.Entities {
		if i > 0 {
			fmt.Fprint(w, ",")
		}
		switch turn := e.Turns[0]; {
		case turn.Command == "put":
			fmt.Fprintf(w, `{"version":1,"state":%s,"turns":[{"reply":null,"alarms":{"expire":{"at":%d}}}]}`,
				turn.Message, turn.Now+(24*time.Hour).Milliseconds())
		case turn.Command == "delete":
			fmt.Fprint(w, `{"turns":[{"reply":null,"delete":true}]}`)
		case e.State == nil:
			fmt.Fprint(w, `{"turns":[{"reply":null}]}`)
		default:
			fmt.Fprintf(w, `{"turns":[{"reply":%s}]}`, e.State)
		}
	}
	fmt.Fprint(w, "]}")
}

// aging is a node with tickets, and the ledger of what it has acknowledged.
type aging struct {
	*node
	t         *testing.T
	api       *goclient.Client
	revisions []int // by ID; 0: deleted
}

// A node grows to ten times its memory limit, with idempotency keys, a history, alarms, deletions and an index. It
// loses nothing, and its memory, its garbage and the cost of a write stay bounded.
func TestLongAging(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // or this process collects its small heap every few calls
	limit := *agingLimitMiB << 20
	a := startAging(t, limit)
	a.growTo(limit / 2)
	young := a.growTo(limit)
	a.growTo(9 * limit)
	old := a.growTo(10 * limit)
	t.Logf("a write takes %s of processor time at a tenth of the size, and %s at the end", young, old)
	assert.Less(t, old, 2*young)

	eventually(t, "the tables are within 1.5 times the live bytes", func() error {
		if tables, live := a.tableBytes(), a.liveBytes(); 2*tables > 3*live {
			return fmt.Errorf("%d MiB of tables for %d MiB", tables>>20, live>>20)
		}
		return nil
	})
	a.verify()
	peak := memoryOf(a.cmd.Process.Pid, "VmHWM")
	t.Logf("%d MiB of tables for %d MiB of live bytes; at most %d MiB of memory",
		a.tableBytes()>>20, a.liveBytes()>>20, peak>>20)
	assert.Less(t, peak, limit+limit/10)
}

func startAging(t *testing.T, limit int64) *aging {
	service := httptest.NewServer(http.HandlerFunc(serveTickets))
	t.Cleanup(service.Close)
	c := newCluster(t, calm...)
	n := c.add("a")
	n.config, n.env = filepath.Join(t.TempDir(), "node.toml"), []string{fmt.Sprint("GOMEMLIMIT=", limit)}
	require.NoError(t, os.WriteFile(n.config, fmt.Appendf(nil, `%s
[[type]]
name = "ticket"
entity = "http"
url = %q
persistence = "embedded"
strategy = "builtin:leastshard"
history = "24h"

[type.indexes.status]
by = ["status", "revision"]
`, readWhole(t, shippedConfig), service.URL), 0o600))
	n.start()
	n.awaitReady()
	return &aging{node: n, t: t, api: newLogClient(t, c)}
}

// growTo writes until the node has so many live bytes, and returns its processor time for each write.
func (a *aging) growTo(bytes int64) time.Duration {
	before, writes := a.metric("process_cpu_seconds_total"), 0
	for writes == 0 || a.liveBytes() < bytes {
		changed := a.plan()
		a.each(len(changed), func(i int) error {
			id := changed[i]
			var message any = map[string]any{"delete": true}
			if revision := a.revisions[id]; revision > 0 {
				message = map[string]any{"put": newTicket(id, revision)}
			}
			return a.api.Call(a.t.Context(), "ticket", fmt.Sprint(id), message, nil)
		})
		writes += len(changed)
	}
	seconds := a.metric("process_cpu_seconds_total") - before
	return time.Duration(seconds / float64(writes) * float64(time.Second))
}

// plan enters one step into the ledger, and returns its tickets: new ones, and a third as many old ones, of which
// every third is deleted.
func (a *aging) plan() (changed []int) {
	old := len(a.revisions)
	random := rand.New(rand.NewPCG(1, uint64(old)))
	for i, id := range random.Perm(old)[:min(old, ticketsPerStep/3)] {
		changed = append(changed, id)
		a.revisions[id] = old // differs from all earlier ones
		if i%3 == 0 {
			a.revisions[id] = 0
		}
	}
	for range ticketsPerStep {
		changed = append(changed, len(a.revisions))
		a.revisions = append(a.revisions, 1)
	}
	return changed
}

// verify compares every ticket, and the index's count, with the ledger.
func (a *aging) verify() {
	var live atomic.Int64
	a.each(len(a.revisions), func(id int) error {
		var got, want ticket
		if revision := a.revisions[id]; revision > 0 {
			want = newTicket(id, revision)
			live.Add(1)
		}
		err := a.api.Call(a.t.Context(), "ticket", fmt.Sprint(id), map[string]any{"get": true}, &got)
		if err == nil && got != want {
			err = fmt.Errorf("ticket %d has revision %d, and should have %d", id, got.Revision, want.Revision)
		}
		return err
	})
	indexed, err := a.api.Count(a.t.Context(), "ticket", "status", goclient.Query{Equal: []any{"open"}})
	require.NoError(a.t, err)
	assert.EqualValues(a.t, live.Load(), indexed)
}

func (a *aging) each(n int, f func(i int) error) {
	var callers sync.WaitGroup
	for first := range ticketCallers {
		callers.Go(func() {
			for i := first; i < n && !a.t.Failed(); i += ticketCallers {
				assert.NoError(a.t, f(i))
			}
		})
	}
	callers.Wait()
	require.False(a.t, a.t.Failed())
}

func (a *aging) liveBytes() int64 {
	var load spec.LoadView
	a.must(http.MethodGet, "/cluster/load", nil, &load)
	if len(load.Nodes) == 0 || load.Nodes[0].Bytes == nil {
		return 0
	}
	return int64(*load.Nodes[0].Bytes)
}

func (a *aging) tableBytes() (bytes int64) {
	tables, err := filepath.Glob(filepath.Join(a.data(), "store", "*.sst"))
	require.NoError(a.t, err)
	for _, table := range tables {
		if info, err := os.Stat(table); err == nil { // or a compaction has removed it
			bytes += info.Size()
		}
	}
	return bytes
}
