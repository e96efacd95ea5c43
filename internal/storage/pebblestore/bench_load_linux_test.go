package pebblestore_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// BenchmarkLoadWithDeltas loads an entity with the longest chain of deltas and one without, alternately, from a
// reopened store with a warm cache. A kv decodes next to nothing, so it has the worst ratio.
func BenchmarkLoadWithDeltas(b *testing.B) {
	kinds := builtin.Kinds()
	kv := kinds[slices.IndexFunc(kinds, func(k sharding.Kind) bool { return k.Name() == builtin.KV })]
	for _, kind := range []sharding.Kind{kv, cardMapKind()} {
		for _, kB := range []int{4, 64, 512} {
			b.Run(fmt.Sprintf("%s/%dkB", kind.Name(), kB), func(b *testing.B) { benchmarkLoad(b, kind, 10*kB) })
		}
	}
}

func benchmarkLoad(b *testing.B, kind sharding.Kind, cards int) {
	chained, folded, deltas := rowsAroundRewrite(b, kind, cards)
	dir := b.TempDir()
	store := open(b, dir, nil)
	w := own(b, store, 0)
	for id, rows := range map[string][]sharding.Row{"chained": chained, "folded": folded} {
		for _, r := range rows {
			require.NoError(b, w.append(journal.Row{Entity: id, Key: r.Key, Value: r.Value}))
		}
	}
	w.log.Close()
	require.NoError(b, store.Close())
	store = open(b, dir, nil)
	defer store.Close()
	log, err := store.Open(b.Context(), journal.Place{Type: "t"}, 2, func(journal.Position, error) {})
	require.NoError(b, err)
	defer log.Close()

	load := func(id string) time.Duration {
		host, e := &storedHost{b: b, log: log, id: id}, kind.NewKeeper().(keeper.Keeper)
		began := time.Now()
		err := e.Load(host, host)
		took := time.Since(began)
		require.NoError(b, err)
		require.NoError(b, e.Unreadable())
		require.Greater(b, e.Size(), 50*cards)
		return took
	}
	var with, without []time.Duration
	for b.Loop() {
		with, without = append(with, load("chained")), append(without, load("folded"))
	}
	median := func(d []time.Duration) float64 { return float64(slices.Sorted(slices.Values(d))[len(d)/2]) }
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(deltas), "deltas")
	b.ReportMetric(median(with), "ns/chained")
	b.ReportMetric(median(without), "ns/folded")
	b.ReportMetric(median(with)/median(without), "ratio")
}

// rowsAroundRewrite changes scattered cards of 100 bytes until the entity rewrites its state. It returns the rows from
// just before and after that, and the length of the chain.
func rowsAroundRewrite(b *testing.B, kind sharding.Kind, cards int) (before, after []sharding.Row, deltas int) {
	host, e := &tableHost{}, kind.NewKeeper().(keeper.Keeper)
	require.NoError(b, e.Load(host, host))
	merge := func(changed cardMap) []sharding.Row {
		message, err := json.Marshal(map[string]cardMap{"merge": changed})
		require.NoError(b, err)
		payload := append([]byte{byte(sharding.FormatJSON)}, message...)
		out := e.Handle(sharding.Incoming{Context: host, Now: time.Now(), Payload: payload})
		require.NoError(b, out.Err)
		for _, r := range out.Rows {
			host.Write(r)
		}
		rows, err := host.Rows(nil, 0)
		require.NoError(b, err)
		return slices.Clone(rows)
	}
	key := func(i int) string { return fmt.Sprintf("c%06d", i%cards) }
	all := cardMap{}
	for i := range cards {
		all[key(i)] = card{(rand.Text() + rand.Text() + rand.Text())[:66], 0}
	}
	for before = merge(all); ; before, deltas = after, deltas+1 {
		id := key(deltas * 7919)
		after = merge(cardMap{id: {all[id].Title, deltas + 1}})
		if !slices.ContainsFunc(after, func(r sharding.Row) bool { return keeper.IsDelta(r.Key) }) {
			require.Positive(b, deltas)
			return before, after, deltas
		}
	}
}

type card struct {
	Title  string
	Column int
}

type cardMap map[string]card

func cardMapKind() sharding.Kind {
	type board struct{ Cards cardMap }
	merge := func(s *board, _ *durable.Turn, changed cardMap) (bool, error) {
		if s.Cards == nil {
			s.Cards = cardMap{}
		}
		maps.Copy(s.Cards, changed)
		return true, nil
	}
	return durable.New("map", durable.Options[board]{},
		durable.On(durable.Command[board, cardMap, bool]{Name: "merge"}, merge))
}

// tableHost is the runtime of an entity whose rows are in memory.
type tableHost struct {
	keeper.Table
	keeper.Defaults
	sharding.Context
}

func (*tableHost) Generation() uint64                      { return 1 }
func (*tableHost) Panicked(value any, _ []byte)            { panic(value) }
func (*tableHost) ID() string                              { return "a" }
func (*tableHost) Type() sharding.TypeName                 { return "t" }
func (*tableHost) IsAsk() bool                             { return true }
func (*tableHost) Value(any) any                           { return nil }
func (*tableHost) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }

// storedHost loads an entity from a store instead.
type storedHost struct {
	tableHost
	b   *testing.B
	log journal.Log
	id  string
}

func (h *storedHost) Rows(from []byte, limit int) ([]sharding.Row, error) {
	stored, err := h.log.Rows(h.b.Context(), 0, h.id, from, limit)
	rows := make([]sharding.Row, len(stored))
	for i, r := range stored {
		rows[i] = sharding.Row{Key: r.Key, Value: r.Value}
	}
	return rows, err
}
