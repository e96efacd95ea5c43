package durabletest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// diary has the answers of its effects.
type diary struct{ Answers []string }

// diaryEdit is one turn. Each entry is its position, padded to Size bytes.
type diaryEdit struct {
	Append, Size   int
	Trim           uint64
	Delete, Refuse bool
	LogAfter       *uint64
}

var (
	diaryRef    = durable.Type[diary]("diary").Ref("a")
	editDiary   = durable.Command[diary, diaryEdit, uint64]{Name: "edit"}
	diaryIsRead = durable.Command[diary, durable.Result[string], int]{Name: "read"}
	readDiary   = durable.Effect[int, string]{Name: "read"}
)

func diaryEntry(position uint64, size int) string {
	text := strconv.FormatUint(position, 10)
	return text + strings.Repeat(".", max(size-len(text)-len(`""`), 0))
}

func diaryKind(parts ...durable.Part[diary]) sharding.Kind {
	return durable.New("diary", durable.Options[diary]{}, append(parts,
		durable.On(editDiary, func(_ *diary, t *durable.Turn, e diaryEdit) (uint64, error) {
			for range e.Append {
				t.Append(diaryEntry(t.NextPosition(), e.Size))
			}
			if t.Trim(e.Trim); e.Delete {
				t.Delete()
			}
			if e.LogAfter != nil {
				readDiary.StartWith(t, 0, diaryIsRead, durable.EffectOptions{LogAfter: e.LogAfter})
			}
			if e.Refuse {
				return 0, &durable.Error{Code: "no"}
			}
			return t.NextPosition(), nil
		}),
		durable.Outside[diary](readDiary, func(ctx context.Context, _ string, _ int) (string, error) {
			entries, err := durable.EffectLog(ctx)
			if len(entries) == 0 {
				return "none", err
			}
			return fmt.Sprint(len(entries), " from ", entries[0].Position), err
		}),
		durable.On(diaryIsRead, func(d *diary, _ *durable.Turn, r durable.Result[string]) (int, error) {
			if r.Refused != nil {
				r.Value = r.Refused.Code
			}
			d.Answers = append(d.Answers, r.Value)
			return 0, nil
		}),
	)...)
}

func diaryPage(t *testing.T, s *durabletest.System, q keeper.LogQuery) keeper.LogPage {
	t.Helper()
	reply, err := s.AskEntity(t.Context(), diaryRef.Type, diaryRef.ID, keeper.EncodeLog(q))
	require.NoError(t, err)
	p, err := keeper.DecodeLog[keeper.LogPage](reply)
	require.NoError(t, err)
	return p
}

func storedEntries(s *durabletest.System) (n int) {
	for _, r := range s.AllRows(diaryRef.Type, diaryRef.ID) {
		if keeper.IsAside(r.Key) {
			n++
		}
	}
	return n
}

// logModel is the obvious implementation of a log.
type logModel struct {
	sizes   []int // of all entries that were ever appended
	trimmed uint64
}

func (m *logModel) last() uint64 { return uint64(len(m.sizes)) }

func (m *logModel) edit(e diaryEdit) {
	for range e.Append {
		m.sizes = append(m.sizes, e.Size)
	}
	if m.trimmed = max(m.trimmed, min(e.Trim, m.last())); e.Delete {
		m.trimmed = m.last()
	}
}

func (m *logModel) page(q keeper.LogQuery) keeper.LogPage {
	p := keeper.LogPage{First: m.trimmed + 1, Last: m.last(), After: q.After}
	room := cmp.Or(q.Bytes, keeper.MaxPageBytes)
	for i := range m.last() {
		at := i + 1
		if q.Backward {
			at = m.last() - i
		}
		if at < p.First || at <= q.After || at >= cmp.Or(q.Before, keeper.LogEnd) {
			continue
		}
		e := contract.Entry{Position: at, Value: []byte(`"` + diaryEntry(at, m.sizes[at-1]) + `"`)}
		if room -= e.Size(); room < 0 && p.Entries != nil || len(p.Entries) == cmp.Or(q.Limit, keeper.MaxPageEntries) {
			break
		}
		if q.Backward {
			p.Entries = append([]contract.Entry{e}, p.Entries...)
		} else {
			p.Entries = append(p.Entries, e)
		}
	}
	return p
}

// Pages equal those of the model after any turns and crashes, and only the entries that they show stay in the store.
func TestLogAgainstAModel(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r, s, m := rand.New(rand.NewPCG(seed, 0)), durabletest.New(t, diaryKind()), &logModel{}
			oneOf := func(n ...int) int { return n[r.IntN(len(n))] }
			position := func() uint64 { return r.Uint64N(m.last()+3) * uint64(oneOf(0, 1, 1)) }
			for range 100 {
				e := diaryEdit{Append: r.IntN(6), Size: oneOf(0, 0, 90, 3000), Refuse: r.IntN(8) == 0}
				switch r.IntN(20) {
				case 0:
					e.Append, e.Size = 1200, 0 // more than one step of a sweep
				case 1:
					e.Delete = true
				case 2, 3, 4:
					e.Trim = position()
				}
				if next, err := editDiary.Ask(t.Context(), s, diaryRef, e); e.Refuse {
					require.Error(t, err)
				} else {
					require.NoError(t, err)
					m.edit(e)
					require.Equal(t, m.last()+1, next)
				}
				if r.IntN(3) == 0 {
					s.Restart()
				}
				if r.IntN(4) == 0 {
					s.Advance(0)
					require.EqualValues(t, m.last()-m.trimmed, storedEntries(s))
				}
				q := keeper.LogQuery{
					After: position(), Before: position(), Backward: r.IntN(2) == 0,
					Limit: oneOf(0, 1, 7, 50), Bytes: oneOf(0, 1, 500, 8000),
				}
				require.Equal(t, m.page(q), diaryPage(t, s, q), "%+v", q)
			}
		})
	}
}

// A sweep takes bounded steps, and goes on after a crash without a further message.
func TestSweepOfALog(t *testing.T) {
	s := durabletest.New(t, diaryKind())
	for _, e := range []diaryEdit{{Append: 3500}, {Delete: true}} {
		_, err := editDiary.Ask(t.Context(), s, diaryRef, e)
		require.NoError(t, err)
	}
	require.Equal(t, 2500, storedEntries(s))
	s.Restart()
	s.Advance(0)
	require.Zero(t, storedEntries(s))
	require.Equal(t, keeper.LogPage{First: 3501, Last: 3500}, diaryPage(t, s, keeper.LogQuery{}))
}

// No fault loses or repeats an entry, or changes what an effect gets.
func TestLogThroughEveryFault(t *testing.T) {
	durabletest.EveryFault(t, []sharding.Kind{diaryKind()}, func(t *testing.T, s *durabletest.System) {
		for _, e := range []diaryEdit{
			{Append: 2}, {Append: 1, Delete: true}, {Append: 3, Trim: 4, LogAfter: new(uint64(0))}, {Append: 1},
		} {
			_, err := editDiary.Ask(t.Context(), s, diaryRef, e)
			require.NoError(t, err)
		}
		s.Settle()
		var values string
		for e, err := range durable.ReadLog(t.Context(), s, diaryRef, 0) {
			require.NoError(t, err)
			values += string(e.Value)
		}
		assert.Equal(t, `"5""6""7"`, values)
		assert.Equal(t, []string{"2 from 5"}, durabletest.State(s, diaryRef).Answers)
		assert.Equal(t, 3, storedEntries(s))
	})
}

func TestLimitsOfALog(t *testing.T) {
	s := durabletest.New(t, diaryKind())
	for want, e := range map[string]diaryEdit{
		"an entry of the log": {Append: 1, Size: contract.MaxEntry + 1},
		"10001 entries":       {Append: contract.MaxAppends + 1},
	} {
		_, err := editDiary.Ask(t.Context(), s, diaryRef, e)
		refusal, ok := errors.AsType[*durable.Error](err)
		require.True(t, ok, "%v", err)
		assert.Equal(t, "too-large", refusal.Code)
		assert.Contains(t, refusal.Text, want)
	}
	_, err := editDiary.Ask(t.Context(), s, diaryRef, diaryEdit{Append: 16, Size: contract.MaxEntry})
	require.ErrorContains(t, err, "do less with one message")
	for _, e := range []diaryEdit{
		{Append: 4, Size: contract.MaxEntry, LogAfter: new(uint64(0))}, {LogAfter: new(uint64(1))},
	} {
		next, err := editDiary.Ask(t.Context(), s, diaryRef, e)
		require.NoError(t, err)
		require.EqualValues(t, 5, next)
	}
	s.Settle()
	assert.Equal(t, []string{"too-large", "3 from 2"}, durabletest.State(s, diaryRef).Answers)
}

// Such an effect could never read the log, and would be retried for ever.
func TestEffectAsksForALogThatIsNotKept(t *testing.T) {
	event, emit := durable.Event[diary, int]{Name: "event"}, durable.Command[diary, int, int]{Name: "emit"}
	s := durabletest.New(t, diaryKind(durable.Apply(event, func(*diary, int) {}),
		durable.On(emit, func(_ *diary, t *durable.Turn, n int) (int, error) { event.Emit(t, n); return 0, nil })))
	_, err := emit.Ask(t.Context(), s, diaryRef, 1)
	require.NoError(t, err)
	_, err = editDiary.Ask(t.Context(), s, diaryRef, diaryEdit{LogAfter: new(uint64(0))})
	require.ErrorContains(t, err, "set Options.History")
	_, err = editDiary.Ask(t.Context(), s, diaryRef, diaryEdit{Append: 1})
	require.ErrorContains(t, err, "use Emit")
}

// The damaged row is the one that counts the positions.
func TestDeleteOfADamagedEntityReusesNoPosition(t *testing.T) {
	for _, trim := range []uint64{0, 1200, 2499, 2500} {
		t.Run(fmt.Sprint("trimmed to ", trim), func(t *testing.T) {
			s := durabletest.New(t, diaryKind())
			_, err := editDiary.Ask(t.Context(), s, diaryRef, diaryEdit{Append: 2500, Trim: trim})
			require.NoError(t, err)
			s.Advance(0)
			s.Write(diaryRef.Type, diaryRef.ID, sharding.Row{Key: []byte("m"), Value: []byte("\xff")})
			_, err = s.AskEntity(t.Context(), diaryRef.Type, diaryRef.ID, keeper.Request{Op: keeper.Delete}.Payload())
			require.NoError(t, err)
			s.Restart()
			s.Advance(0)
			assert.Zero(t, storedEntries(s))

			_, err = editDiary.Ask(t.Context(), s, diaryRef, diaryEdit{Append: 1})
			require.NoError(t, err)
			p := diaryPage(t, s, keeper.LogQuery{})
			require.Len(t, p.Entries, 1)
			if trim < 2500 {
				assert.EqualValues(t, 2501, p.First)
			}
			assert.Greater(t, p.First, uint64(2500))
			assert.Less(t, p.First, uint64(contract.MaxPosition/2))
		})
	}
}
