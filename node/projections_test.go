//go:build unix

package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	user "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// card is the state of a board, and the value of its entries.
type card struct {
	N      int      `json:"n"`
	Labels []string `json:"labels"`
}

// boardWrite sets the state and the first Cards entries, and appends N to the log.
type boardWrite struct {
	N, Labels, Cards int
	Key              string // precedes the keys and the labels
	Trim             uint64
}

var cmdBoardWrite = durable.Command[card, boardWrite, bool]{Name: "write"}

// boards is a desk whose type ticket has indexes of its states and cards, and a feed.
type boards struct {
	*desk
	receiver
	refuses atomic.Pointer[string] // the receiver fails for the IDs with this prefix
	logs    sync.Map               // the positions that were delivered, and the negative sizes of gaps
	// unchecked has the service answer a check as a replica that does not know it may.
	unchecked atomic.Bool
}

func newBoards(d *desk, asService bool, change func(*config.Type)) *boards {
	b := &boards{desk: d}
	write := func(state *card, t *durable.Turn, w boardWrite) (bool, error) {
		*state = card{N: w.N}
		for i := range w.Labels {
			state.Labels = append(state.Labels, fmt.Sprint(w.Key, i))
		}
		for i := range w.Cards {
			durable.Collection[card]{Name: "cards"}.Set(t, fmt.Sprint(w.Key, i), *state)
		}
		t.Append(w.N)
		t.Trim(w.Trim)
		return true, nil
	}
	kind := durable.New("ticket", durable.Options[card]{Version: 2},
		durable.From[card](1, func(c card) card { return card{N: c.N + 100} }),
		durable.On(cmdBoardWrite, write), durable.Outside[card](effectReceive, b.receive))
	handler, err := service.NewHandler(kind, service.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(d.t, err)
	server := bubble.Serve(d.t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if b.unchecked.Load() && strings.Contains(string(body), "$drover.check") {
			io.WriteString(w, `{"entities":[{"turns":[{"bad":"unknown answer"}]}]}`)
			return
		}
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		handler.ServeHTTP(w, r)
	}))
	d.t.Cleanup(server.Close)
	d.url, d.more = server.URL, append(d.more, kind)
	d.configure = func(c *Config) {
		ty := &c.Types[0]
		if !asService {
			ty.Entity, ty.URL, ty.Service = "ticket", "", c.Types[2].Service
		}
		ty.History, c.Migration.PauseCPU = time.Hour, 100
		change(ty)
	}
	return b
}

func (b *boards) receive(_ context.Context, _ string, changes []durable.Change) (bool, error) {
	for _, c := range changes {
		if prefix := b.refuses.Load(); prefix != nil && strings.HasPrefix(c.ID, *prefix) {
			return false, errors.New("no room")
		}
		b.logs.Store(-int(c.Gap), true)
		for _, e := range c.Log {
			b.logs.Store(int(e.Position), true)
		}
	}
	b.apply(changes)
	return true, nil
}

func (b *boards) set(key, value string) { b.all()[0].clusterSet(b.t, "type.ticket."+key, value) }

func (b *boards) define() {
	b.set("indexes.states", `{ by = ["-n"], show = ["n"] }`)
	b.set("indexes.cards", `{ on = "cards", by = ["-n"], show = ["n"] }`)
	b.set("feeds.copy", `{ effect = "receive", log = true }`)
}

func (b *boards) write(id string, w boardWrite) error {
	ctx, cancel := context.WithTimeout(b.t.Context(), patience)
	defer cancel()
	_, err := cmdBoardWrite.Ask(ctx, b.all()[0].Node, durable.Type[card]("ticket").Ref(id), w)
	return err
}

func (b *boards) count(name, prefix string) (int, error) {
	v, err := client.Call(b.t.Context(), b.api(), spec.Count,
		spec.CountRequest{Type: "ticket", Index: name, Prefix: prefix})
	return v.Count, err
}

func (b *boards) feed() spec.FeedView {
	v, err := client.Call(b.t.Context(), b.api(), spec.Feeds, spec.FeedsRequest{Type: "ticket"})
	require.NoError(b.t, err)
	return v.Feeds[0]
}

// check waits until the indexes answer and the feed has caught up. All must then equal the export.
func (b *boards) check() {
	b.t.Helper()
	require.EventuallyWithT(b.t, func(t *assert.CollectT) {
		_, errStates := b.count("states", "")
		_, errCards := b.count("cards", "")
		require.NoError(t, errors.Join(errStates, errCards))
		require.True(t, b.feed().CaughtUp(), "%+v", b.feed())
	}, 2*patience, 100*time.Millisecond)
	line := func(id, key string, value ...json.RawMessage) string { // it sorts like the two indexes
		var c card
		require.NoError(b.t, json.Unmarshal(slices.Concat(value...), &c))
		return fmt.Sprintf("%t %09d %s %s", key != "", 1e8-c.N, id, key)
	}
	var exported, received, found []string
	for text := range bytes.Lines(b.export(spec.ExportRequest{Type: "ticket"})) {
		var c durable.Change
		require.NoError(b.t, json.Unmarshal(text, &c))
		exported = append(exported, line(c.ID, c.Key, c.State, c.Value))
	}
	for _, c := range b.present("") {
		received = append(received, line(c.ID, c.Key, c.State, c.Value))
	}
	for _, r := range []spec.FindRequest{{Index: "states", Limit: 7}, {Index: "cards", Limit: 500}} {
		for more := true; more; more = r.After != "" {
			r.Type = "ticket"
			page, err := client.Call(b.t.Context(), b.api(), spec.Find, r)
			require.NoError(b.t, err)
			for _, m := range page.Results {
				found = append(found, line(m.ID, m.Key, m.Fields))
			}
			r.After = page.Next
		}
	}
	slices.Sort(exported)
	slices.Sort(received)
	require.NotEmpty(b.t, exported)
	require.Equal(b.t, exported, found, "the indexes")
	require.Equal(b.t, exported, received, "the receiver")
}

// underLoad writes while it runs an operation, and then checks.
func (b *boards) underLoad(operate func()) {
	b.t.Helper()
	ctx, stop := context.WithCancel(b.t.Context())
	defer stop()
	var writers sync.WaitGroup
	writers.Go(func() {
		for i := 0; sleepIn(ctx, 10*time.Millisecond); i++ {
			_ = b.write(fmt.Sprint("e", i%30), boardWrite{N: 1 + i%17, Cards: i % 4}) // the export has what counts
		}
	})
	operate()
	sleepIn(ctx, 300*time.Millisecond)
	stop()
	writers.Wait()
	b.check()
}

func TestProjectionsEqualTheExport(t *testing.T) {
	var file []byte
	onBothEngines(t, func(t *testing.T, d *desk) {
		b := newBoards(d, true, func(ty *config.Type) {
			if d.database == "" {
				ty.Standby, ty.MinReplicas = 2, 2
			}
		})
		b.open("a", "b", "c")
		require.NoError(t, b.write("e1", boardWrite{N: 1, Cards: 2200}))
		b.underLoad(b.define)
		b.refuses.Store(new("bad"))
		for i := range 12 {
			require.NoError(t, b.write(fmt.Sprint("bad", i), boardWrite{N: 1, Cards: 1}))
		}
		b.awaitFailures(24)
		b.underLoad(func() {
			b.load(spec.ImportRequest{Type: "ticket"},
				`{"id":"new","version":2,"state":{"n":3,"labels":null}}`+"\n"+
					`{"id":"new","collection":"cards","key":"k","value":{"n":4}}`)
			b.refuses.Store(new("")) // so that marks are split
			b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "e1", AcceptDataLoss: true})
			_, err := client.Call(t.Context(), b.api(), spec.Reshard,
				spec.ReshardRequest{Type: "ticket", Shards: 8, Confirm: true})
			require.NoError(t, err)
			b.set("indexes.states", `{ by = ["-n"], show = ["n", "labels"] }`)
			require.Eventually(t, func() bool {
				v, err := client.Call(t.Context(), b.api(), spec.ReshardStatus, spec.ReshardTarget{Type: "ticket"})
				return err == nil && v.State == spec.ReshardIdle
			}, 2*patience, 100*time.Millisecond)
			require.Eventually(t, func() bool { return len(b.failures("bad")) == 24 },
				2*patience, 100*time.Millisecond)
			require.Eventually(t, func() bool {
				_, err := client.Call(t.Context(), b.api(), spec.RetryFeed,
					spec.RetryFeedRequest{Type: "ticket", Feed: "copy", Prefix: "bad1"})
				return err == nil
			}, patience, poll)
			b.kill(b.nodes["c"])
			b.refuses.Store(nil)
		})
		file = b.backUp()
	})
	bubble.Run(t, "restored", func(t *testing.T) {
		restored := newBoards(newDesk(t), true, func(ty *config.Type) {
			ty.Shards, ty.Feeds = 3, map[string]any{"copy": "receive"}
		})
		restored.open("r")
		bubble.Sleep(1500 * time.Millisecond) // the empty shards complete their builds
		require.NoError(t, restored.api().RestoreHeld(t.Context(), bytes.NewReader(file)))
		require.Eventually(t, func() bool { return restored.feed().Built == 3 }, patience, poll)
		bubble.Sleep(300 * time.Millisecond)
		assert.Empty(t, restored.present(""), "a drill delivers nothing")
		require.NoError(t, client.Do(t.Context(), restored.api(), spec.Release, spec.None{}))
		restored.check()
	})
}

// onBoards runs a test on one node, in virtual time.
func onBoards(t *testing.T, asService bool, test func(*testing.T, *boards)) {
	bubble.Test(t, func(t *testing.T) {
		b := newBoards(newDesk(t), asService, func(*config.Type) {})
		b.storeFS = vfs.NewMem()
		b.open("a")
		b.define()
		test(t, b)
	})
}

// The rows of the cards' labels need several records, although the cards themselves fit into one step.
func TestQueriesSeeNoPartOfATask(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		const cards, labels = 180, 100
		id := strings.Repeat("x", 1000)
		require.NoError(t, b.write("other", boardWrite{N: 1, Cards: 1}))
		require.NoError(t, b.write(id, boardWrite{N: 1, Cards: cards, Labels: labels}))
		b.set("indexes.labels", `{ on = "cards", by = ["labels"] }`)
		expect := func(want int) {
			n, err := b.count("labels", "x")
			require.NoError(t, err)
			require.Equal(t, want, n)
			b.check()
		}
		expect(cards * labels)
		require.ErrorContains(t, b.write(id, boardWrite{N: 2, Cards: cards}), "indexes and feeds")
		before := time.Now().Format(time.RFC3339Nano)
		bubble.Sleep(time.Second)
		_, err := client.Call(t.Context(), b.api(), spec.DeleteEntity,
			spec.DeleteRequest{Type: "ticket", ID: id, AcceptDataLoss: true})
		require.NoError(t, err)
		expect(0)
		_, err = client.Call(t.Context(), b.api(), spec.Revert, spec.RevertRequest{Type: "ticket", ID: id, To: before})
		require.NoError(t, err)
		expect(cards * labels)
	})
}

// The entity has only the upgraded state in memory, but the index has the keys of the stored one.
func TestIndexFollowsAnUpgrade(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		_, err := b.put(spec.PutRequest{Type: "ticket", ID: "ada", Version: 1}, `{"n":1}`)
		require.NoError(t, err)
		request := spec.CountRequest{Type: "ticket", Index: "states", Equal: "[1]", Partial: true}
		v, err := client.Call(t.Context(), b.api(), spec.Count, request)
		require.NoError(t, err)
		require.Equal(t, 1, v.Count)
		require.NoError(t, b.write("ada", boardWrite{N: 2}))
		b.check()
	})
}

func TestIndexLimits(t *testing.T) {
	onBoards(t, true, func(t *testing.T, b *boards) {
		require.NoError(t, b.write("old", boardWrite{N: 1, Labels: 101}))
		b.set("indexes.labels", "labels")
		_, err := b.count("labels", "")
		require.ErrorContains(t, err, `"old"`)
		assert.Contains(t, fmt.Sprint(b.all()[0].admin.Ready().Warnings), "index labels")
		var writers sync.WaitGroup
		for i := range 20 { // they share calls of the service
			writers.Go(func() {
				assert.ErrorContains(t, b.write("new", boardWrite{N: i, Labels: 101}), "100 elements")
			})
		}
		writers.Wait()
		require.NoError(t, b.write("old", boardWrite{N: 2, Labels: 102}), "an index must not break an existing entity")
		require.NoError(t, b.write("old", boardWrite{N: 2, Labels: 100}))
		n, err := b.count("labels", "")
		require.NoError(t, err)
		assert.Equal(t, 100, n)
		err = client.Do(t.Context(), b.api(), spec.Set, spec.SetRequest{Name: "type.sum.indexes.x", Value: "sum"})
		assert.ErrorContains(t, err, "events")
	})
}

func TestFeedIsolatesAFailingChange(t *testing.T) {
	onBoards(t, true, func(t *testing.T, b *boards) {
		b.refuses.Store(new("bad"))
		for round := 1; round <= 2; round++ {
			require.NoError(t, b.write("bad", boardWrite{N: round, Trim: uint64(round - 1)}))
			require.NoError(t, b.write(fmt.Sprint("good", round), boardWrite{N: 1, Cards: 499}))
			bubble.Sleep(4 * time.Second)
			require.Len(t, b.present(""), 500*round)
			bubble.Sleep(40 * time.Second)
		}
		v := b.feed()
		assert.Equal(t, []int{1, 1}, []int{v.Pending, v.Failing})
		assert.Contains(t, v.Error, `"bad"`)
		assert.Contains(t, fmt.Sprint(b.all()[0].admin.Ready().Warnings), "feed copy")
		for _, want := range []string{
			`feed_lag_seconds\S+ 8\d`, `feed_failing_changes\S+ 1\n`, `feed_delivered_total\S+ 1\d{3}\n`,
			`index_building_shards\S+ 0`, `index_blocked_shards\S+ 0`,
		} {
			assert.Regexp(t, "drover_"+want, scrape(t, b.all()[0].addr.HTTP))
		}
		b.logs.Clear()
		b.refuses.Store(nil)
		b.check()
		require.NoError(t, b.write("bad", boardWrite{N: 3}))
		b.check()
		for position, want := range map[int]bool{-1: true, 1: false, 2: true, 3: true} {
			_, delivered := b.logs.Load(position)
			assert.Equal(t, want, delivered, position)
		}
		assert.Len(t, b.present("")[0].Log, 1, "only the new entry")
	})
}

// The long ID makes the marks exceed the sender's memory.
func TestFeedCatchesUpFromTheStore(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		b.set("indexes.cards", spec.NoProjection)
		b.refuses.Store(new(""))
		bubble.Sleep(2 * time.Second)
		for i := range 7 {
			require.NoError(t, b.write(fmt.Sprintf("%01000d", i), boardWrite{N: 1, Cards: 2999}))
		}
		bubble.Sleep(time.Second)
		assert.Less(t, b.feed().Pending, 21_000)
		assert.Empty(t, b.feed().DeliveredUpTo)
		b.refuses.Store(nil)
		require.Eventually(t, func() bool { return b.feed().CaughtUp() }, patience, time.Second)
		assert.Len(t, b.present(""), 21_000)
	})
}

func TestErasureWaitsForFeeds(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		const secret = "Zq7Kx2Wv9Jm4Tb8R"
		b.set("indexes.labels", "labels")
		require.NoError(t, b.write("ada", boardWrite{N: 1, Cards: 2, Labels: 2, Key: secret}))
		b.check()
		b.refuses.Store(new(""))
		b.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "ada", AcceptDataLoss: true})
		done := func() bool {
			v, err := client.Get(t.Context(), b.api(), spec.Erasure)
			return err == nil && v.Done
		}
		bubble.Sleep(30 * time.Second)
		require.False(t, done())
		b.refuses.Store(nil)
		require.Eventually(t, done, 5*time.Minute, time.Second)
		assert.False(t, b.all()[0].storeHas(t, secret))
		assert.Empty(t, b.present(""))
	})
}

func TestFollowerLearnsOfAnEdit(t *testing.T) {
	onBoards(t, false, func(t *testing.T, b *boards) {
		require.NoError(t, b.write("ada", boardWrite{N: 1}))
		c, err := user.New(user.Config{Addresses: []string{b.all()[0].addr.HTTP}, HTTPClient: bubble.Client(t)})
		require.NoError(t, err)
		defer c.Close()
		ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
		defer stop()
		var edits []time.Time
		note := func(at time.Time) { edits = append(edits, at) }
		for _, err := range c.FollowWithEdits(ctx, "ticket", "ada", "", note) {
			if err == nil {
				bubble.Sleep(time.Second)
				_, err := b.put(spec.PutRequest{Type: "ticket", ID: "ada", Version: 2}, `{"n":2}`)
				require.NoError(t, err)
			}
		}
		require.NoError(t, b.write("ada", boardWrite{N: 3}))
		page, err := c.ReadLog(t.Context(), "ticket", "ada", user.LogQuery{})
		require.NoError(t, err)
		assert.Equal(t, []time.Time{time.UnixMilli(page.Edited)}, edits)
	})
}

// A kind with events stores no present state, so its feed has to apply them.
func TestFeedOfAKindWithEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := &boards{desk: newDesk(t)}
		added := durable.Event[eventTotal, int]{Name: "added"}
		b.more[1] = durable.New("sum", durable.Options[eventTotal]{History: 5},
			durable.Apply(added, func(s *eventTotal, n int) { s.Sum += n }),
			durable.Outside[eventTotal](effectReceive, b.receive),
			durable.On(durable.Command[eventTotal, int, bool]{Name: "write"},
				func(_ *eventTotal, t *durable.Turn, n int) (bool, error) { added.Emit(t, n); return true, nil }))
		b.open("a").ask("sum", "x", "write", "2")
		b.all()[0].clusterSet(t, "type.sum.feeds.copy", `{ effect = "receive", log = true }`)
		for _, want := range []string{`{"sum":2}`, `{"sum":5}`} {
			bubble.Sleep(2 * time.Second)
			require.Len(t, b.present(""), 1)
			assert.JSONEq(t, want, string(b.present("")[0].State))
			assert.Len(t, b.present("")[0].Log, 1)
			b.ask("sum", "x", "write", "3")
		}
		bubble.Sleep(time.Second)
		_, err := client.Call(t.Context(), b.api(), spec.DeleteEntity,
			spec.DeleteRequest{Type: "sum", ID: "x", AcceptDataLoss: true})
		require.NoError(t, err)
		bubble.Sleep(time.Second)
		assert.Empty(t, b.present(""))
	})
}

// Once removed, a file's index stays removed.
func TestIndexFromAFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBoards(newDesk(t), false, func(ty *config.Type) { ty.Indexes = map[string]any{"labels": "labels"} })
		m := b.open("a").all()[0]
		require.NoError(t, b.write("old", boardWrite{N: 1, Labels: 2}))
		require.Eventually(t, func() bool { n, _ := b.count("labels", ""); return n == 2 }, patience, time.Second)
		b.set("indexes.labels", spec.NoProjection)
		require.NoError(t, b.stop(m))
		m = b.start(m.cfg)
		b.settled()
		require.NoError(t, b.write("old", boardWrite{N: 1, Labels: 3}))
		bubble.Sleep(3 * time.Second)
		_, err := b.count("labels", "")
		require.ErrorContains(t, err, "has no index")
		shard, _ := m.data.ShardOf("ticket", "old")
		h, err := m.data.Acquire(t.Context(), journal.Place{Type: "ticket", Shard: shard}, shardlog.ForLog)
		require.NoError(t, err)
		defer h.Close()
		rows, err := h.Journal().Rows(t.Context(), 0, "", []byte(split.ProjectionPrefix), 1)
		require.NoError(t, err)
		assert.Empty(t, rows)
	})
}
