package machine_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// step is one operation of the command "run".
type step struct {
	Do, Key, Value string
	N              int
	Range          durable.Range
}

var words = durable.Collection[string]{Name: "words"}

func runSteps(_ *tallyState, t *durable.Turn, steps []step) (seen []string, err error) {
	for _, s := range steps {
		switch s.Do {
		case "get":
			value, _ := words.Get(t, s.Key)
			seen = append(seen, value)
		case "set":
			words.Set(t, s.Key, s.Value)
		case "fill":
			for i := range s.N {
				words.Set(t, fmt.Sprint(s.Key, i), s.Value)
			}
		case "delete":
			words.Delete(t, s.Key)
		case "count":
			seen = append(seen, fmt.Sprint(words.Count(t)))
		case "range":
			for _, item := range words.Range(t, s.Range) {
				seen = append(seen, item.Key+"="+item.Value)
			}
		case "drop":
			t.Delete()
		case "fail":
			return nil, errors.New("failed")
		}
	}
	return seen, nil
}

// modelSteps is runSteps on a map.
func modelSteps(before map[string]string, steps []step) (m map[string]string, seen []string, ok bool) {
	m = maps.Clone(before)
	for _, s := range steps {
		switch r := s.Range; s.Do {
		case "get":
			seen = append(seen, m[s.Key])
		case "set":
			m[s.Key] = s.Value
		case "fill":
			for i := range s.N {
				m[fmt.Sprint(s.Key, i)] = s.Value
			}
		case "delete":
			delete(m, s.Key)
		case "count":
			seen = append(seen, fmt.Sprint(len(m)))
		case "range":
			keys := slices.DeleteFunc(slices.Sorted(maps.Keys(m)), func(k string) bool {
				return !strings.HasPrefix(k, r.Prefix) || k < r.From || k <= r.After || r.Before != "" && k >= r.Before
			})
			if r.Reverse {
				slices.Reverse(keys)
			}
			for _, k := range keys[:min(len(keys), r.Limit)] {
				seen = append(seen, k+"="+m[k])
			}
		case "drop":
			clear(m)
		case "fail":
			return before, nil, false
		}
	}
	return m, seen, true
}

func wordsKind() sharding.Kind {
	return durable.New("t", durable.Options[tallyState]{},
		durable.On(durable.Command[tallyState, []step, []string]{Name: "run"}, runSteps),
		durable.Read(durable.Command[tallyState, []step, []string]{Name: "read"}, runSteps),
		durable.Read(durable.Command[tallyState, step, []string]{Name: "one"},
			func(s *tallyState, t *durable.Turn, m step) ([]string, error) {
				return runSteps(s, t, []step{m})
			}))
}

// wiredService runs a kind as a service, through the JSON of the protocol.
type wiredService struct {
	contract.Service
	served contract.Served
	calls  int
}

func (s *wiredService) Describe(context.Context) (*contract.Description, error) {
	return new(s.served.Describe()), nil
}

func (s *wiredService) Turns(_ context.Context, e *contract.Entity) (*contract.Result, error) {
	s.calls++
	var request contract.Request
	if err := json.Unmarshal(contract.AppendTurns(nil, "t", []*contract.Entity{e}), &request); err != nil {
		return nil, err
	}
	result, _ := s.served.Turns(context.Background(), slog.Default(), "t", request.Entities[0], contract.MaxBody)
	result.Turns = append([]contract.Outcome{}, result.Turns...)
	text, err := json.Marshal(contract.Results{Entities: []*contract.Result{result}})
	if err != nil {
		return nil, err
	}
	results, _, err := contract.DecodeResults(text, []*contract.Entity{e})
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

// liveRig is a dataRig that keeps its entity in memory.
type liveRig struct {
	dataRig
	entity *machine.Entity // nil: it has to be loaded
	wired  *wiredService   // nil for a compiled-in kind

	broken  bool // queries fail
	written int  // bytes
	read    int  // rows of queries
}

func (r *liveRig) Service() contract.Service { return r.wired }

func (r *liveRig) Select(q keeper.Query) ([]sharding.Row, error) {
	if r.broken {
		return nil, assert.AnError
	}
	rows, err := r.Table.Select(q)
	r.read += len(rows)
	return rows, err
}

// inBothForms runs a test with a compiled-in kind, and with the same kind as a service.
func inBothForms(t *testing.T, kind sharding.Kind, test func(*testing.T, *liveRig)) {
	for _, service := range []*wiredService{nil, {}} {
		t.Run(fmt.Sprint("service=", service != nil), func(t *testing.T) {
			r := &liveRig{dataRig: dataRig{t: t}, wired: service}
			r.deploy(kind)
			test(t, r)
		})
	}
}

func (r *liveRig) deploy(kind sharding.Kind) {
	r.kind, r.entity = kind, nil
	if r.wired != nil {
		served, err := kind.NewKeeper().(*machine.Entity).Servable()
		require.NoError(r.t, err)
		r.kind, r.wired.served = durable.New("t", durable.Options[keeper.ServiceState]{}), served
	}
}

func (r *liveRig) load() *machine.Entity {
	if r.entity == nil {
		r.entity = r.kind.NewKeeper().(*machine.Entity)
		require.NoError(r.t, r.entity.Load(r, r))
	}
	return r.entity
}

// send handles the first messages, at least one.
func (r *liveRig) send(payloads ...[]byte) []keeper.Reply {
	var following []keeper.Following
	for _, p := range payloads[1:] {
		following = append(following, keeper.Following{Context: r, Payload: p})
	}
	in := sharding.Incoming{Context: r, Now: r.now(), Payload: payloads[0]}
	out, replies := r.load().HandleBatch(in, following, func(int) bool { return true })
	for _, row := range out.Rows {
		r.Write(row)
		r.written += len(row.Key) + len(row.Value)
	}
	return slices.Insert(replies, 0, keeper.Reply{Reply: out.Reply, Err: out.Err, NotStarted: out.Unbegun})
}

func commandWith(name string, message any) []byte {
	text, _ := json.Marshal(message)
	return wire.JSONCommand(name, text)
}

func (r *liveRig) try(name string, message any) keeper.Reply {
	return r.send(commandWith(name, message))[0]
}

func (r *liveRig) ask(name string, message any) string {
	r.t.Helper()
	reply := r.try(name, message)
	require.NoError(r.t, reply.Err)
	return string(reply.Reply[1:])
}

func (r *liveRig) operate(request keeper.DataRequest) keeper.DataReply {
	r.t.Helper()
	out := r.send(keeper.EncodeData(keeper.FormatData, request))[0]
	require.NoError(r.t, out.Err)
	reply, err := keeper.DecodeData[keeper.DataReply](out.Reply)
	require.NoError(r.t, err)
	return reply
}

// settle runs the timers that are due, each after a restart.
func (r *liveRig) settle() {
	for n := 0; ; n++ {
		due, _ := r.load().Due()
		if at := r.entity.Expires(); due.IsZero() && (at == 0 || at > r.now().UnixNano()) {
			return
		}
		require.Less(r.t, n, 1000)
		r.entity = nil
		r.send(nil)
	}
}

func (r *liveRig) rowsWith(prefix string) []sharding.Row {
	rows, _ := r.Rows([]byte(prefix), 0)
	return slices.DeleteFunc(rows, func(row sharding.Row) bool { return !strings.HasPrefix(string(row.Key), prefix) })
}

func (r *liveRig) words() map[string]string {
	all := map[string]string{}
	for _, row := range r.rowsWith(keeper.EntryPrefix) {
		entry, _ := collection.EntryIn(row)
		all[entry.Key] = strings.Trim(string(entry.Value), `"`)
	}
	return all
}

func (r *liveRig) purge() {
	for reply := (keeper.DataReply{More: true}); reply.More; {
		reply = r.operate(keeper.DataRequest{Op: keeper.Purge, From: reply.From})
	}
}

func randomSteps(rnd *rand.Rand) (steps []step) {
	letters := []string{"\x00", "a", "b", "\ud7ff", "\ue000", "\U0010ffff"}
	key := func() string { return letters[rnd.IntN(6)] + strings.Repeat(letters[rnd.IntN(6)], rnd.IntN(2)) }
	bound := func() string { return strings.Repeat(key(), rnd.IntN(4)/3) }
	for range 1 + rnd.IntN(6) {
		steps = append(steps, step{
			Do:  []string{"get", "set", "set", "delete", "delete", "count", "range", "range"}[rnd.IntN(8)],
			Key: key(), Value: fmt.Sprint(rnd.IntN(5)),
			Range: durable.Range{
				Prefix: bound(), From: bound(), After: bound(), Before: bound(), Reverse: rnd.IntN(2) == 0,
				Limit: 1 + rnd.IntN(6),
			},
		})
	}
	switch n := rnd.IntN(200); {
	case n < 20:
		steps = append(steps, step{Do: "fail"})
	case n < 24:
		steps = append(steps, step{Do: "drop"})
	case n < 25:
		steps = append(steps, step{Do: "fill", Key: "b", N: 1100, Value: fmt.Sprint(rnd.IntN(5))})
	}
	return steps
}

// Collections behave like a map through batches, failed turns, restarts, deletions, reverts and purges.
func TestCollectionsFollowAModel(t *testing.T) {
	for seed := range uint64(3) {
		inBothForms(t, wordsKind(), func(t *testing.T, r *liveRig) {
			rnd, model := rand.New(rand.NewPCG(seed, 0)), map[string]string{}
			r.off = seed == 0
			savedModels := map[history.State]map[string]string{}
			for range 500 {
				r.elapsed += time.Duration(rnd.IntN(40)) * time.Second
				before, states := model, r.load().SavedStates()
				switch n := rnd.IntN(100); {
				case n == 0:
					r.purge()
					model = map[string]string{}
					require.Empty(t, r.rowsWith("\xff"))
				case n < 10 && len(states) > 0:
					r.settle()
					if states = r.load().SavedStates(); len(states) == 0 {
						continue
					}
					target := states[rnd.IntN(len(states))]
					reply := r.operate(keeper.DataRequest{Op: keeper.Revert, Number: target.Number, Force: true})
					if target.Checksum != 0 {
						require.Empty(t, reply.Detail)
						model = savedModels[target]
					}
					r.settle()
				default:
					model = runRandomTurns(r, rnd, model)
				}
				for _, s := range r.load().SavedStates() {
					if savedModels[s] == nil {
						savedModels[s] = before
					}
				}
				if rnd.IntN(4) == 0 {
					r.settle()
					require.True(t, maps.Equal(model, r.words()))
					r.entity = nil
				}
			}
			r.elapsed += 2 * time.Hour
			r.settle()
			assert.Empty(t, r.rowsWith(keeper.UndoPrefix), "the undo log expires with the history")
		})
	}
}

func runRandomTurns(r *liveRig, rnd *rand.Rand, model map[string]string) map[string]string {
	var turns [][]step
	var payloads [][]byte
	for i := range 1 + rnd.IntN(6) {
		turns = append(turns, randomSteps(rnd))
		payloads = append(payloads, commandWith("run", turns[i]))
	}
	for i, reply := range r.send(payloads...) {
		if reply.NotStarted {
			require.True(r.t, r.entity.Clearing(), "%v", reply.Err)
			continue
		}
		after, want, ok := modelSteps(model, turns[i])
		require.Equal(r.t, ok, reply.Err == nil, "%v", reply.Err)
		if ok {
			var got []string
			require.NoError(r.t, json.Unmarshal(reply.Reply[1:], &got))
			require.Equal(r.t, want, got, "%+v", turns[i])
		}
		model = after
	}
	return model
}

func TestAnEntryCostsTheSameInAnyCollection(t *testing.T) {
	inBothForms(t, wordsKind(), func(t *testing.T, r *liveRig) {
		r.ask("run", []step{{Do: "fill", Key: "k", N: 20_000}})
		r.entity, r.read, r.written = nil, 0, 0
		for i := range 100 {
			r.ask("run", []step{{Do: "get", Key: "k7"}, {Do: "set", Key: "k7", Value: fmt.Sprint(i)}, {Do: "count"}})
		}
		assert.Equal(t, 100, r.read)
		assert.Less(t, r.written, 100*120)
		assert.Len(t, r.rowsWith(keeper.UndoPrefix), 1, "an entry is logged once for each saved state")
		if r.wired != nil {
			r.ask("one", step{Do: "get", Key: "k1"})
			r.wired.calls = 0
			assert.Equal(t, `["99"]`, r.ask("one", step{Do: "get", Key: "k7"}))
			assert.Equal(t, 1, r.wired.calls, "the node has learnt the field that names the key")
		}
	})
}

func TestLimitsOfCollections(t *testing.T) {
	inBothForms(t, wordsKind(), func(t *testing.T, r *liveRig) {
		large := strings.Repeat("x", contract.MaxValue-2)
		r.ask("run", []step{{Do: "fill", Key: "k", N: contract.MaxTurnReads + 1}})
		r.ask("run", []step{{Do: "fill", Key: "x", N: 3, Value: large}})
		r.ask("run", []step{{Do: "fill", Key: "y", N: 3, Value: large}})
		all := step{Do: "range", Range: durable.Range{Limit: contract.MaxTurnReads}}
		r.ask("run", []step{all})
		r.written = 0
		for want, steps := range map[string][]step{
			"reads more":          {all, {Do: "get", Key: "z"}},
			"read them in pages":  {{Do: "range", Range: durable.Range{From: "x", Limit: 6}}},
			"writes more":         {{Do: "fill", Key: "z", N: 5, Value: large}},
			"replaces or deletes": {{Do: "fill", Key: "x", N: 3}, {Do: "fill", Key: "y", N: 3}},
			"divide it":           {{Do: "set", Key: "z", Value: large + "x"}},
			"1 to 512 bytes":      {{Do: "set", Key: strings.Repeat("k", 513)}},
			"want 1 to 10000":     {{Do: "range"}},
		} {
			assert.ErrorContains(t, r.try("run", steps).Err, want)
		}
		assert.ErrorContains(t, r.try("read", []step{{Do: "set", Key: "z"}}).Err, "durable.Read")
		r.broken = true
		assert.True(t, r.try("run", []step{{Do: "get", Key: "k1"}}).NotStarted)
		assert.True(t, r.try("run", []step{{Do: "set", Key: "k1"}}).NotStarted)
		assert.Zero(t, r.written)

		r.broken = false
		r.operate(keeper.DataRequest{Op: keeper.Revert, Number: 1}) // it replaces more than one step can
		assert.True(t, r.try("read", []step{{Do: "count"}}).NotStarted, "no turn sees a part of a revert")
		r.settle()
		assert.Equal(t, `["10001"]`, r.ask("read", []step{{Do: "count"}}))
	})
}

func TestAMapMovesIntoACollection(t *testing.T) {
	type card struct{ Title, Column string }
	type board struct{ Cards map[string]card }
	type olderCard struct{ Column string }
	cards, olderCards := durable.Collection[card]{Name: "cards"}, durable.Collection[olderCard]{Name: "cards"}
	first := durable.New("t", durable.Options[board]{}, durable.On(durable.Command[board, board, int]{Name: "put"},
		func(b *board, _ *durable.Turn, to board) (int, error) {
			*b = to
			return 0, nil
		}))
	second := durable.New("t", durable.Options[board]{Version: 2},
		durable.From[board](1, func(b board) board { return b }),
		durable.Migrate(func(b *board, t *durable.Turn) bool {
			for id, c := range b.Cards {
				cards.Set(t, id, c)
			}
			changed := b.Cards != nil
			b.Cards = nil
			return changed
		}),
		durable.Read(durable.Command[board, string, card]{Name: "get"},
			func(_ *board, t *durable.Turn, id string) (card, error) {
				return cards.GetMany(t, []string{id, "other"})[id], nil
			}),
		durable.On(durable.Command[board, string, int]{Name: "finish"},
			func(_ *board, t *durable.Turn, id string) (int, error) {
				if _, found := olderCards.Get(t, id); !found {
					return 0, assert.AnError
				}
				olderCards.Update(t, id, olderCard{"done"})
				return cards.Count(t), nil
			}))
	inBothForms(t, first, func(t *testing.T, r *liveRig) {
		r.ask("put", board{map[string]card{"a": {"A", "todo"}, "b": {"B", "todo"}}})
		r.deploy(second)
		r.written = 0
		assert.JSONEq(t, `{"Title":"A","Column":"todo"}`, r.ask("get", "a"))
		require.Error(t, r.try("finish", "c").Err)
		assert.Zero(t, r.written)
		r.send(commandWith("get", "b"), commandWith("finish", "a"))
		assert.Equal(t, "2", r.ask("finish", "a"))
		r.entity = nil
		assert.JSONEq(t, `{"Title":"A","Column":"done"}`, r.ask("get", "a"), "an unknown field stays")
		assert.JSONEq(t, `{"Cards":null}`, string(r.operate(keeper.DataRequest{Op: keeper.History}).States[0].State))

		r.operate(keeper.DataRequest{Op: keeper.Revert, Number: 1})
		assert.Empty(t, r.words())
		assert.JSONEq(t, `{"Title":"A","Column":"todo"}`, r.ask("get", "a"))
	})
}

// parcel writes a field that it does not read.
type parcel struct{ Grams int }

func (p parcel) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Grams int
		Heavy bool `json:",omitempty"`
	}{p.Grams, p.Grams > 100})
}

func TestComputedFieldIsNotUnknown(t *testing.T) {
	type depot struct{ Last parcel }
	parcels := durable.Collection[parcel]{Name: "parcels"}
	kind := durable.New("t", durable.Options[depot]{}, durable.On(durable.Command[depot, int, int]{Name: "weigh"},
		func(d *depot, t *durable.Turn, grams int) (int, error) {
			was, _ := parcels.Get(t, "a")
			d.Last = parcel{grams}
			parcels.Set(t, "a", d.Last)
			return was.Grams, nil
		}))
	inBothForms(t, kind, func(t *testing.T, r *liveRig) {
		r.ask("weigh", 200)
		assert.Equal(t, "200", r.ask("weigh", 300))
		assert.Equal(t, "300", r.ask("weigh", 1))
	})
}

func TestDeletionRemovesEntriesOfADamagedCatalog(t *testing.T) {
	inBothForms(t, wordsKind(), func(t *testing.T, r *liveRig) {
		r.ask("run", []step{{Do: "fill", Key: "k", N: 1500}})
		r.ask("run", []step{{Do: "set", Key: "k1", Value: "v"}})
		r.Write(sharding.Row{Key: []byte{rows.KeyCatalog}, Value: []byte{0xff}})
		r.entity = nil
		require.ErrorContains(t, r.try("read", []step{}).Err, "cannot be read")
		require.NoError(t, r.send(keeper.Request{Op: keeper.Delete}.Payload())[0].Err)
		r.settle()
		assert.Empty(t, r.rowsWith("\xff"))
	})
}

// The etag of an inspection guards a revert against changes of entries, which a put leaves alone.
func TestRevertIsGuardedByTheEntries(t *testing.T) {
	inBothForms(t, wordsKind(), func(t *testing.T, r *liveRig) {
		set := func(key string) (etag string) {
			r.ask("run", []step{{Do: "set", Key: key}})
			return r.entity.Report(keeper.Inspect).ETag
		}
		set("a")
		stale, _ := set("b"), set("c")
		revert := keeper.DataRequest{Op: keeper.Revert, Number: 1, ETag: stale}
		assert.Equal(t, keeper.Conflict, r.operate(revert).Outcome)
		put := keeper.DataRequest{Op: keeper.Put, State: []byte(`{"N":1}`), ETag: stale}
		assert.Equal(t, keeper.Replaced, r.operate(put).Outcome)
		revert.ETag = set("d")
		assert.Equal(t, keeper.Reverted, r.operate(revert).Outcome)
	})
}

func TestAFailedRevertCanBeUndone(t *testing.T) {
	for _, entries := range []int{1, 2500} {
		inBothForms(t, wordsKind(), func(t *testing.T, r *liveRig) {
			r.ask("run", []step{{Do: "set", Key: "a"}})
			r.ask("run", []step{{Do: "set", Key: "b"}})
			r.ask("run", []step{{Do: "fill", Key: "k", N: entries}})
			before := r.words()
			r.Write(rows.Delete(r.rowsWith(keeper.UndoPrefix)[0].Key))
			r.operate(keeper.DataRequest{Op: keeper.Revert, Number: 1})
			for range 5 {
				r.send(nil)
			}
			require.ErrorContains(t, r.try("read", []step{}).Err, "undo log is missing")
			r.operate(keeper.DataRequest{Op: keeper.Revert, Number: 2})
			r.settle()
			assert.Equal(t, before, r.words())
			r.ask("read", []step{})
		})
	}
}
