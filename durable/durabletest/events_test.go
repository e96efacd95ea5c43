package durabletest_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// Three releases of a program. The type of an event has changed with each.
type (
	line2 struct{ Text string }
	line3 struct{ Text, By string }
)

func logOf[E any](wrote durable.Event[Log, E], line func(string) E, text func(E) string,
	parts ...durable.Part[Log],
) sharding.Kind {
	return durable.New("log", durable.Options[Log]{}, append(parts,
		durable.Apply(wrote, func(l *Log, e E) { l.Lines = append(l.Lines, text(e)) }),
		durable.On(Write, func(l *Log, t *durable.Turn, s string) (int, error) {
			wrote.Emit(t, line(s))
			return len(l.Lines), nil
		}),
	)...)
}

var (
	wrote2 = durable.Event[Log, line2]{Name: "wrote", Version: 2}
	wrote3 = durable.Event[Log, line3]{Name: "wrote", Version: 3}
	to2    = durable.FromEvent(wrote3, 1, func(s string) line2 { return line2{s} })
	to3    = durable.FromEvent(wrote3, 2, func(l line2) line3 { return line3{l.Text, "?"} })

	log2 = logOf(wrote2, func(s string) line2 { return line2{s} }, func(l line2) string { return l.Text },
		durable.FromEvent(wrote2, 1, func(s string) line2 { return line2{s} }), getPart[Log]())
	log3 = logOf(wrote3, func(s string) line3 { return line3{s, "ada"} },
		func(l line3) string { return l.Text + " by " + l.By }, to2, to3)
)

// Events that were kept since the last state are read by later releases. An older release refuses those of a newer
// one, and so does one that does not know all of them: none is ever left out.
func TestVersionsOfEvents(t *testing.T) {
	f := &failing{TB: t}
	s := durabletest.New(f, logKind)
	write := func(text string) {
		t.Helper()
		_, err := Write.Ask(t.Context(), s, logs.Ref("a"), text)
		require.NoError(t, err)
	}
	for i, k := range []sharding.Kind{logKind, log2, log3} {
		s.Restart()
		s.Host("log", k)
		write(fmt.Sprint(i + 1))
	}
	s.Restart()
	assert.Equal(t, []string{"1 by ?", "2 by ?", "3 by ada"}, durabletest.State(s, logs.Ref("a")).Lines)

	other := durable.Event[Log, string]{Name: "other"}
	apply := func(*Log, string) {}
	for want, k := range map[string]sharding.Kind{
		`event 3: the event "wrote": it has version 3, and this program knows versions up to 2: run the newer`: log2,
		`the kind log does not know the event "wrote": run the newer program, or add durable.Apply`: durable.New("log",
			durable.Options[Log]{}, durable.Apply(other, apply), getPart[Log]()),
		`it has a field that this program does not know`: durable.New("log", durable.Options[Log]{},
			durable.Apply(durable.Event[Log, struct{ Text string }]{Name: "wrote", Version: 3},
				func(*Log, struct{ Text string }) {}),
			durable.FromEvent(wrote3, 1, func(s string) line2 { return line2{s} }),
			durable.FromEvent(wrote3, 2, func(l line2) struct{ Text string } { return l }), getPart[Log]()),
	} {
		s.Restart()
		s.Host("log", k)
		func() {
			defer func() { assert.Equal(t, f, recover()) }()
			get := durable.Command[Log, durable.None, bool]{Name: "get"}
			_, _ = get.Ask(t.Context(), s, logs.Ref("a"), durable.None{})
		}()
		assert.Contains(t, f.said, want)
	}
}

// A chain of versions with a hole is refused when the kind is made.
func TestHolesInVersionsOfEvents(t *testing.T) {
	refused := func(want string, parts ...durable.Part[Log]) {
		t.Helper()
		defer func() { assert.Contains(t, fmt.Sprint(recover()), want) }()
		durable.New("log", durable.Options[Log]{}, append(parts, getPart[Log]())...)
	}
	apply := durable.Apply(wrote3, func(*Log, line3) {})
	refused(`the event "wrote" has version 3, but no conversion from version 1 to version 2: `+
		`add durable.FromEvent`, apply, to3)
	refused(`FromEvent(2) of the event "wrote" gives a`, apply, to2,
		durable.FromEvent(wrote3, 2, func(l line2) line2 { return l }))
	refused(`has no handler: add durable.Apply`, to2)
	refused(`the event "wrote" is there twice`, apply, apply, to2, to3)
	refused(`an event has a name of 0 characters`, durable.Apply(durable.Event[Log, int]{}, func(*Log, int) {}))
	refused(`would be lost, as it is not exported`, durable.Apply(durable.Event[Log, struct{ n int }]{Name: "n"},
		func(*Log, struct{ n int }) {}))
}
