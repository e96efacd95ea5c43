//go:build linux

package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	goservice "github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/sharding"
)

type boardState struct{ Edits int } // the sum over its cards

type boardCard struct {
	Title string
	Edits int // shows a command that was lost or ran twice
}

// cardEdit creates, changes or deletes the cards from From up to, but excluding, To.
type cardEdit struct {
	From, To int
	Delete   bool
}

type boardTotals struct{ Cards, Edits int }

func cardKey(i int) string { return fmt.Sprintf("card-%09d", i) }

func cardTitle(key string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key))) }

func boardKind() sharding.Kind {
	cards := durable.Collection[boardCard]{Name: "cards"}
	edit := func(s *boardState, t *durable.Turn, e cardEdit) (bool, error) {
		var keys []string
		for i := e.From; i < e.To; i++ {
			keys = append(keys, cardKey(i))
		}
		old := cards.GetMany(t, keys)
		for _, key := range keys {
			if e.Delete {
				cards.Delete(t, key)
				s.Edits -= old[key].Edits
			} else {
				cards.Update(t, key, boardCard{cardTitle(key), old[key].Edits + 1})
				s.Edits++
			}
		}
		return true, nil
	}
	totals := func(s *boardState, t *durable.Turn, _ bool) (boardTotals, error) {
		return boardTotals{cards.Count(t), s.Edits}, nil
	}
	return durable.New("board", durable.Options[boardState]{},
		durable.On(durable.Command[boardState, cardEdit, bool]{Name: "edit"}, edit),
		durable.Read(durable.Command[boardState, bool, boardTotals]{Name: "totals"}, totals))
}

// board is one entity with a collection, its service, its cluster, and a model of its entries.
type board struct {
	t        *testing.T
	id       string
	shard    sharding.ShardID // that has the entity: 0 before the split, and 1 after it
	url      string           // of the service
	handler  atomic.Pointer[http.Handler]
	nodes    []*node
	standby  bool     // whether the shard has one
	pids     sync.Map // by node name
	client   *goclient.Client
	commands int   // numbers the idempotency keys
	edits    []int // the expected Edits of each card; 0 if it does not exist
}

func newBoard(t *testing.T) *board {
	b := &board{t: t, id: "b"}
	for sharding.ShardOf(b.id, 2) != 1 {
		b.id += "b"
	}
	b.deploy("good")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		(*b.handler.Load()).ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	b.url = server.URL
	return b
}

func (b *board) deploy(release string) {
	handler, err := goservice.NewHandler(boardKind(), goservice.WithRelease(release))
	require.NoError(b.t, err)
	b.handler.Store(&handler)
}

// startCluster starts three nodes with an empty store.
func (b *board) startCluster(store string) {
	config := filepath.Join(b.t.TempDir(), "node.toml")
	require.NoError(b.t, os.WriteFile(config, fmt.Appendf(nil, `[[type]]
name = "board"
entity = "http"
url = %q
shards = %d
strategy = "builtin:leastshard"
persistence = "embedded"
standby = 1
history = "24h"
service.timeout = "1m"
`, b.url, b.shard+1), 0o600))
	set := slices.DeleteFunc(slices.Clone(quick), func(s string) bool { return strings.HasPrefix(s, "type.") })
	set = append(set, "migration.pause_cpu=100")
	c := keepers(b.t, append(set, inStore(b.t, store, "board")...), func(n *node) {
		n.config = config
		limitCache(n)
	})
	b.nodes, b.standby = c.nodes, store == "embedded"
	b.nodes[0].must(http.MethodPost, "/cluster/pause", nil, nil)
	var addresses []string
	for _, n := range b.nodes {
		addresses = append(addresses, n.http)
		b.pids.Store(n.name, n.cmd.Process.Pid)
	}
	caller, err := goclient.New(goclient.Config{Addresses: addresses})
	require.NoError(b.t, err)
	b.t.Cleanup(func() { caller.Close() })
	b.client = caller
}

func (b *board) start(n *node) {
	n.start()
	b.pids.Store(n.name, n.cmd.Process.Pid)
	n.awaitReady()
}

// await waits for work whose duration grows with the number of entries.
func (b *board) await(what string, done func() bool) {
	deadline := time.Now().Add(patience + time.Duration(*boardEntries)*time.Millisecond/2)
	for !done() {
		require.True(b.t, time.Now().Before(deadline), "timed out waiting until %s", what)
		<-time.After(50 * time.Millisecond)
	}
}

// placement waits until the shard has all its replicas and is not moving.
func (b *board) placement() (row shardRow) {
	b.await("the shard is settled", func() bool {
		var m shardMap
		err := b.nodes[0].get("/cluster/shards?type=board", &m)
		row = m.by()[b.shard]
		return err == nil && row.State == "homed" && (row.Standby != "") == b.standby
	})
	return row
}

func (b *board) owner() *node { return b.nodes[0].c.node(b.placement().Node) }

// call retries a command with one idempotency key until it succeeds.
func (b *board) call(command string, message, reply any) {
	b.commands++
	ctx := durable.WithKey(b.t.Context(), fmt.Sprint("command-", b.commands))
	body, err := json.Marshal(map[string]any{command: message})
	require.NoError(b.t, err)
	eventually(b.t, command, func() error { return b.client.Call(ctx, "board", b.id, json.RawMessage(body), reply) })
}

// edit applies an edit to the entity, in several commands, and to the model.
func (b *board) edit(e cardEdit) {
	const perCommand = 1000
	for from := e.From; from < e.To; from += perCommand {
		b.call("edit", cardEdit{from, min(from+perCommand, e.To), e.Delete}, nil)
	}
	b.edits = append(b.edits, make([]int, max(0, e.To-len(b.edits)))...)
	for i := e.From; i < e.To; i++ {
		b.edits[i]++
		if e.Delete {
			b.edits[i] = 0
		}
	}
}

// verify compares the state, the count and a checksum of all entries with the model.
func (b *board) verify(step string) {
	var want, got boardTotals
	wantSum, gotSum := sha256.New(), sha256.New()
	for i, edits := range b.edits {
		if edits > 0 {
			key := cardKey(i)
			fmt.Fprintln(wantSum, key, cardTitle(key), edits)
			want = boardTotals{want.Cards + 1, want.Edits + edits}
		}
	}
	b.call("totals", true, &got)
	require.Equal(b.t, want, got, step)
	listed, path := 0, "/cluster/entities/board/"+b.id+"/entries?collection=cards&limit=1000&after="
	for after, more := "", true; more; more = after != "" {
		var page struct {
			Entries []struct {
				Key   string
				Value boardCard
			}
			Next string
		}
		eventually(b.t, "a page of entries", func() error { return b.nodes[0].get(path+after, &page) })
		for _, e := range page.Entries {
			fmt.Fprintln(gotSum, e.Key, e.Value.Title, e.Value.Edits)
		}
		listed, after = listed+len(page.Entries), page.Next
	}
	require.Equal(b.t, want.Cards, listed, step)
	require.Equal(b.t, wantSum.Sum(nil), gotSum.Sum(nil), step)
}
