//go:build linux

package e2e

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	droverclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

var (
	soakFor  = flag.Duration("e2e.soak", time.Hour, "how long TestLongSoak runs; at least 2m")
	soakRate = flag.Int("e2e.soak-rate", 10, "how many entities TestLongSoak creates and deletes per second")
)

const (
	soakStep    = 3 * time.Second // between operations, each of which is followed by a sample
	soakShards  = 8
	soakTotals  = 8
	soakWorkers = 32
	soakPrimed  = 20 // strategies, to fill the nodes' caches of loaded ones before the first sample

	soakService  = "../sdk/assemblyscript/conformance/conformance.wasm"
	soakStrategy = "../plugins-examples/c/zone-spread.wasm"
)

// Entities come and go on four nodes while shards move, code is swapped, and nodes c and d are restarted and killed.
// Every request succeeds, the data is exact, and resource use is flat. Nodes a and b are never restarted, which would
// hide a leak.
func TestLongSoak(t *testing.T) {
	if end, ok := t.Deadline(); ok && time.Until(end) < *soakFor+2*patience {
		t.Skipf("a soak of %s does not fit into -timeout: pass -timeout 0, or a shorter -e2e.soak", *soakFor)
	}
	s := startSoak(t)
	for range soakPrimed {
		s.shadowStrategy()
	}
	usage := newSoakUsage(t, s.c.nodes, s.c.nodes[:2])
	defer func() { usage.report(s.visits.Load()) }()
	operations := []func(){
		s.move, s.shadowStrategy, s.move, s.swapStrategy, s.shadowService, s.move, s.swapService, s.uploadBadCode,
		s.backUp, s.observe, s.move, s.restart,
	}
	tick := time.NewTicker(soakStep)
	defer tick.Stop()
	for i, began := 0, time.Now(); time.Since(began) < *soakFor && !t.Failed(); i++ {
		operations[i%len(operations)]()
		<-tick.C
		usage.sample()
	}
	s.stop()
	t.Logf("%d entities, %d moves, %d modules, %d restarts and kills", s.visits.Load(), s.moves, s.modules, s.restarts)
	assert.Positive(t, s.moves)
	s.checkData()
}

// soak is a cluster under load. Both of its types run the service of sdk/conformance/README.md.
type soak struct {
	t      *testing.T
	c      *cluster
	client *droverclient.Client
	stop   func()
	visits atomic.Int64
	totals [soakTotals]atomic.Int64 // the acknowledged Sends to each entity of type other

	moves, modules, restarts int
}

func startSoak(t *testing.T) *soak {
	var text strings.Builder
	for _, name := range []string{"visit", "other"} {
		fmt.Fprintf(&text, `[[type]]
name = %q
entity = "wasm"
shards = %d
place = "eager"
strategy = %q
budget = "5s"
persistence = "embedded"
standby = 2
min_replicas = 2
idle_timeout = "10s"
service = { module = %q, budget = "5s", retry_for = "90s" }
`, name, soakShards, absolute(t, soakStrategy), absolute(t, soakService))
	}
	config := filepath.Join(t.TempDir(), "node.toml")
	require.NoError(t, os.WriteFile(config, []byte(text.String()), 0o600))
	s := &soak{t: t, c: newCluster(t)}
	var addresses []string
	for _, name := range []string{"a", "b", "c", "d"} {
		n := s.c.add(name)
		n.config, n.faulty, n.cold = config, true, true // a node in the test binary can report its heap
		limitCache(n)
		n.start()
		addresses = append(addresses, n.http)
	}
	for _, n := range s.c.nodes {
		n.awaitReady()
	}
	eventually(t, "three nodes vote", func() error {
		members, err := s.c.nodes[0].members()
		voters := 0
		for _, m := range members {
			if m.Voter {
				voters++
			}
		}
		if err == nil && voters < 3 {
			err = fmt.Errorf("%d do", voters)
		}
		return err
	})
	var err error
	s.client, err = droverclient.New(droverclient.Config{Addresses: addresses})
	require.NoError(t, err)
	t.Cleanup(func() { s.client.Close() })

	ctx, cancel := context.WithCancel(t.Context())
	pace := time.NewTicker(time.Second / time.Duration(*soakRate))
	var workers sync.WaitGroup
	s.stop = func() { cancel(); workers.Wait(); pace.Stop() }
	t.Cleanup(s.stop)
	for range soakWorkers {
		workers.Go(func() {
			for !t.Failed() {
				select {
				case <-ctx.Done():
					return
				case <-pace.C:
					id := s.visits.Add(1)
					assert.NoError(t, s.visit(id), "entity %d", id)
				}
			}
		})
	}
	return s
}

// visit is the life of one entity: a write, an alarm that a watch sees, a Send, and deletion. Each write has an
// idempotency key, and each watch costs a new connection.
func (s *soak) visit(number int64) error {
	const afterAlarm = 1 + 7
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	id, total := strconv.FormatInt(number, 10), number%soakTotals
	call := func(command string, message, reply any) error {
		for { // The client does not retry an unknown outcome itself if a type keeps its keys so briefly.
			attempt, cancel := context.WithTimeout(durable.WithKey(ctx, command), patience/4)
			err := s.client.Call(attempt, "visit", id, map[string]any{command: message}, reply)
			cancel()
			if err == nil {
				return nil
			}
			if ctx.Err() != nil || !errors.Is(err, sharding.ErrGone) && !errors.Is(err, context.DeadlineExceeded) {
				return fmt.Errorf("%s: %w", command, err)
			}
		}
	}
	var count int
	if err := call("add", 1, &count); err != nil {
		return err
	}
	if count != 1 {
		return fmt.Errorf("the count is %d, want 1", count)
	}
	if err := call("arm", time.Now().Add(100*time.Millisecond).UnixMilli(), nil); err != nil {
		return err
	}
	for answer, err := range s.client.Watch(ctx, "visit", id, map[string]any{"get": nil}) {
		if err != nil {
			return fmt.Errorf("watch: %w", err)
		}
		if count, _ = strconv.Atoi(string(answer)); count != 1 {
			break
		}
	}
	if count != afterAlarm {
		return fmt.Errorf("the count is %d after the alarm, want %d", count, afterAlarm)
	}
	if err := call("send", fmt.Sprint(total), nil); err != nil {
		return err
	}
	s.totals[total].Add(1)
	return call("delete", nil, nil)
}

// checkData checks that every Send has arrived once, and that no deleted entity is left.
func (s *soak) checkData() {
	for i := range s.totals {
		eventually(s.t, fmt.Sprintf("total %d is exact", i), func() error {
			var have int64
			err := s.client.Call(s.t.Context(), "other", fmt.Sprint(i), map[string]any{"get": nil}, &have)
			if want := s.totals[i].Load(); err == nil && have != want {
				err = fmt.Errorf("it is %d, want %d", have, want)
			}
			return err
		})
	}
	for id, err := range s.client.List(s.t.Context(), "visit", "") {
		require.NoError(s.t, err)
		require.Fail(s.t, "a deleted entity is listed", id)
	}
}

func (s *soak) anyNode() *node { return s.c.nodes[seeded.N(len(s.c.nodes))] }

func (s *soak) move() {
	for _, name := range []sharding.TypeName{"visit", "other"} {
		path := fmt.Sprintf("/cluster/shards/%s/%d/move?node=%s", name, seeded.N(soakShards), s.anyNode().name)
		if s.anyNode().do(http.MethodPost, path, nil, nil) == nil { // the shard may be there, or moving
			s.moves++
		}
	}
}

// variant returns a module that no node has seen. It replaces a text in the module's data, because the node ignores
// custom sections when it compiles.
func (s *soak) variant(path, text string, wide bool) []byte {
	s.modules++
	encode := func(text string) []byte {
		if wide { // UTF-16
			text = strings.Join(strings.Split(text, ""), "\x00")
		}
		return []byte(text)
	}
	wasm, err := os.ReadFile(path)
	require.NoError(s.t, err)
	changed := bytes.Replace(wasm, encode(text), encode(fmt.Sprintf("%0*d", len(text), s.modules)), 1)
	require.False(s.t, bytes.Equal(wasm, changed), "%s lacks the text %q", path, text)
	return changed
}

func (s *soak) deploy(path string, wasm []byte) {
	eventually(s.t, "PUT "+path, func() error { return s.anyNode().do(http.MethodPut, path, wasm, nil) })
}

func (s *soak) newStrategy() []byte { return s.variant(soakStrategy, "a typed array", false) }
func (s *soak) newService() []byte  { return s.variant(soakService, "refused", true) }

func (s *soak) shadowStrategy() { s.deploy("/cluster/strategies/other?shadow=1", s.newStrategy()) }
func (s *soak) swapStrategy()   { s.deploy("/cluster/strategies/visit", s.newStrategy()) }
func (s *soak) shadowService()  { s.deploy("/cluster/services/other?shadow=1", s.newService()) }
func (s *soak) swapService()    { s.deploy("/cluster/services/visit", s.newService()) }

func (s *soak) uploadBadCode() {
	require.Error(s.t, s.anyNode().do(http.MethodPut, "/cluster/services/visit", s.newStrategy(), nil))
	require.Error(s.t, s.anyNode().do(http.MethodPut, "/cluster/strategies/visit", s.newService(), nil))
}

func (s *soak) backUp() {
	eventually(s.t, "a backup", func() error { return s.anyNode().do(http.MethodPost, "/cluster/backup", nil, nil) })
}

// observe does what dashboards and scrapers do, each time on a new connection.
func (s *soak) observe() {
	once := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	for _, n := range s.c.nodes {
		for _, path := range []string{
			"/metrics", "/cluster/load", "/cluster/replication", "/cluster/services", "/cluster/events",
		} {
			answer, err := once.Get("http://" + n.http + path)
			require.NoError(s.t, err)
			_, err = io.CopyN(io.Discard, answer.Body, 1) // and hang up, since a stream does not end
			answer.Body.Close()
			require.NoError(s.t, err, path)
		}
	}
}

// restart takes turns with nodes c and d, and with SIGTERM and SIGKILL.
func (s *soak) restart() {
	n := s.c.nodes[2+s.restarts%2]
	if s.restarts/2%2 == 0 {
		n.kill()
	} else {
		n.terminate()
	}
	s.restarts++
	n.start()
	n.awaitReady()
}
