package durabletest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// chronicle is a log that keeps its latest events. Its state is small, so it is written often.
func chronicle(keep int, parts ...durable.Part[Log]) sharding.Kind {
	return durable.New("log", durable.Options[Log]{History: keep}, append(parts,
		durable.Apply(Wrote, func(l *Log, line string) { l.Lines = []string{line} }),
		durable.On(Write, func(_ *Log, t *durable.Turn, line string) (int, error) {
			Wrote.Emit(t, line)
			return 0, nil
		}),
		durable.On(durable.Command[Log, durable.None, bool]{Name: "end"},
			func(_ *Log, t *durable.Turn, _ durable.None) (bool, error) {
				t.Delete()
				return t.New(), nil
			}),
	)...)
}

// numbers reads a history: the number of the first event, and how many there are. Each has to be what was written.
func numbers(t *testing.T, s *durabletest.System, after uint64) (first uint64, n int) {
	t.Helper()
	for p, err := range durable.History(t.Context(), s, logs.Ref("a"), after) {
		require.NoError(t, err)
		if n == 0 {
			first = p.Number
		}
		require.Equal(t, first+uint64(n), p.Number)
		line, err := Wrote.Decode(p)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("%04d", p.Number), line[:4])
		require.Equal(t, time.Duration(p.Number-1)*time.Second, p.At.Sub(start))
		n++
	}
	return first, n
}

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// The latest events of an entity are there to be read, whatever its state includes and whatever restarts; no others.
func TestHistory(t *testing.T) {
	const keep, written = 250, 700
	s := durabletest.New(t, chronicle(keep))
	for i := range written {
		_, err := Write.Ask(t.Context(), s, logs.Ref("a"), fmt.Sprintf("%04d", i+1)+strings.Repeat("x", 100))
		require.NoError(t, err)
		s.Advance(time.Second)
		if i%100 == 42 {
			s.Restart()
		}
		first, n := numbers(t, s, max(uint64(i), 3)-3)
		require.Equal(t, min(i+1, 4), n, "behind a number")
		require.Equal(t, uint64(i+2-n), first)
	}
	first, n := numbers(t, s, 0)
	assert.Equal(t, keep, n)
	assert.Equal(t, uint64(written-keep+1), first)
	_, n = numbers(t, s, written)
	assert.Zero(t, n)

	end := durable.Command[Log, durable.None, bool]{Name: "end"}
	for _, isNew := range []bool{false, true} {
		got, err := end.Ask(t.Context(), s, logs.Ref("a"), durable.None{})
		require.NoError(t, err)
		assert.Equal(t, isNew, got)
		_, n = numbers(t, s, 0)
		assert.Zero(t, n, "the entity has ended, and its history with it")
	}
}

// Over HTTP and the command line a history is a command like any other.
func TestHistoryAsJSON(t *testing.T) {
	s := durabletest.New(t, chronicle(1))
	ask := func(command string) (string, error) {
		reply, err := s.AskEntity(t.Context(), "log", "a", append([]byte{byte(sharding.FormatJSON)}, command...))
		return string(reply[min(1, len(reply)):]), err
	}
	for _, line := range []string{"tea", "milk"} {
		_, err := ask(`{"write":"` + line + `"}`)
		require.NoError(t, err)
	}
	got, err := ask(`{"history":{}}`)
	require.NoError(t, err)
	assert.JSONEq(t, `{"events":[{"number":2,"at":"2030-01-01T00:00:00Z","name":"wrote","version":1,"event":"milk"}],
		"more":false}`, got)
	got, err = ask(`{"history":{"after":2}}`)
	require.NoError(t, err)
	assert.JSONEq(t, `{"events":[],"more":false}`, got)

	s.Restart()
	s.Host("log", logKind)
	_, err = ask(`{"history":{}}`)
	require.ErrorIs(t, err, sharding.ErrBadMessage)
	require.ErrorContains(t, err, "the kind log keeps no history: set Options.History")
}

// Old events are read in their present version, and by nobody who knows another one.
func TestHistoryOfOldEvents(t *testing.T) {
	s := durabletest.New(t, chronicle(10))
	_, err := Write.Ask(t.Context(), s, logs.Ref("a"), "tea")
	require.NoError(t, err)
	s.Restart()
	s.Host("log", durable.New("log", durable.Options[Log]{History: 10}, getPart[Log](),
		durable.Apply(wrote3, func(*Log, line3) {}), to2, to3))
	for p, err := range durable.History(t.Context(), s, logs.Ref("a"), 0) {
		require.NoError(t, err)
		got, err := wrote3.Decode(p)
		require.NoError(t, err)
		assert.Equal(t, line3{"tea", "?"}, got)
		_, err = wrote2.Decode(p)
		require.ErrorContains(t, err, `event 1, "wrote", has version 3, and this program knows versions up to 2`)
		_, err = durable.Event[Log, line3]{Name: "wrote", Version: 4}.Decode(p)
		require.ErrorContains(t, err, "upgrade the node that has the entity")
		_, err = durable.Event[Log, line3]{Name: "read", Version: 3}.Decode(p)
		require.ErrorContains(t, err, `event 1 is "wrote", and not "read"`)
	}
}

// A kind cannot keep what it does not have.
func TestHistoryWithoutEvents(t *testing.T) {
	defer func() { assert.Contains(t, fmt.Sprint(recover()), "it keeps a history, and has no events") }()
	durable.New("x", durable.Options[int]{History: 1}, getPart[int]())
}

// Thousands of events go when their state is written, and when their entity ends: a part at once, the rest soon after.
func TestEventsGo(t *testing.T) {
	s := durabletest.New(t, chronicle(0, durable.On(durable.Command[Log, int, int]{Name: "many"},
		func(_ *Log, t *durable.Turn, n int) (int, error) {
			for range n {
				Wrote.Emit(t, "x")
			}
			return n, nil
		})))
	_, err := durable.Command[Log, int, int]{Name: "many"}.Ask(t.Context(), s, logs.Ref("a"), 5000)
	require.NoError(t, err)
	assert.Greater(t, s.Rows("log", "a"), 1000)
	s.Advance(0)
	assert.Equal(t, 2, s.Rows("log", "a"), "the state, and numbers")
}

// The kit finds a command that changes a state by an event and in another way too, whenever the state is written.
func TestKitFindsWhatNoEventSays(t *testing.T) {
	for _, size := range []int{1, 100_000} {
		f := &failing{TB: t}
		s := durabletest.New(f, durable.New("log", durable.Options[Log]{},
			durable.Apply(Wrote, func(l *Log, line string) { l.Lines = append(l.Lines, line) }),
			durable.On(Cheat, func(l *Log, t *durable.Turn, line string) (int, error) {
				Wrote.Emit(t, strings.Repeat(line, size))
				l.Lines = append(l.Lines, line)
				return 0, nil
			})))
		func() {
			defer func() { assert.Equal(t, f, recover()) }()
			_, _ = Cheat.Ask(t.Context(), s, logs.Ref("a"), "x")
		}()
		assert.Contains(t, f.said, "has changed it without an event")
	}
}

// What passes a limit is refused by name and size, and the entity stays as it was.
func TestLimitsOfWhatIsKept(t *testing.T) {
	grow := func(l *Log) { l.Lines = append(l.Lines, strings.Repeat("x", 64<<20)) }
	kind, change := editor(&grow)
	s := durabletest.New(t, kind)
	ref := durable.Type[Log]("doc").Ref("a")
	err := change(t, s)
	require.ErrorIs(t, err, &durable.Error{Code: "too-large"})
	require.EqualError(t, err, "the state of doc/a would have 67108877 bytes, and an entity keeps at most 8388608: "+
		"keep less, or divide it among more entities; a map or list that grows belongs in a collection")
	assert.Empty(t, durabletest.State(s, ref))
	grow = func(l *Log) { l.Lines = append(l.Lines, "tea") }
	require.NoError(t, change(t, s))
	grow = func(l *Log) { l.Lines[0] = strings.Repeat("x", 8<<20) }
	require.ErrorContains(t, change(t, s), "the state of doc/a would have")
	assert.Equal(t, []string{"tea"}, durabletest.State(s, ref).Lines)

	s = durabletest.New(t, logKind)
	write := func(size int) error {
		_, err := Write.Ask(t.Context(), s, logs.Ref("a"), strings.Repeat("x", size))
		return err
	}
	require.EqualError(t, write(1<<20), `an event "wrote" of log/a would have 1048602 bytes, and an entity keeps at `+
		`most 1048576: keep less, or divide it among more entities`)
	n := 0
	for ; err == nil || n == 0; n++ {
		err = write(1_000_000)
	}
	require.ErrorContains(t, err, "the state of log/a would have 9000")
	assert.Len(t, durabletest.State(s, logs.Ref("a")).Lines, 8)
	require.NoError(t, write(1000), "there is room for less")
}
