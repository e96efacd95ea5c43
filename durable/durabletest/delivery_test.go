package durabletest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// A post office sends letters and notes what it gets.
type office struct {
	Got, Answers []string
	Rung         int
}

type letters struct {
	To    string
	Texts []string
}

var (
	offices    = durable.Type[office]("office")
	postTo     = durable.Command[office, letters, durable.None]{Name: "post"}
	letter     = durable.Command[office, string, string]{Name: "letter"}
	receiptFor = durable.Command[office, durable.Result[string], durable.None]{Name: "receipt"}
	setBell    = durable.Command[office, time.Time, durable.None]{Name: "set"}
	bell       = durable.Command[office, durable.None, durable.None]{Name: "bell"}
	noBell     = durable.Command[office, durable.None, durable.None]{Name: "cancel"}
	closeDown  = durable.Command[office, durable.None, durable.None]{Name: "close"}
	printOut   = durable.Command[office, string, durable.None]{Name: "print"}
	printer    = durable.Effect[string, string]{Name: "printer"}
)

// post is a release of the office's program.
type post struct {
	without []string           // commands that it does not have
	fail    func(string) error // runs first in letter (with the text), receipt, bell and printer
	runs    map[string]int
	keys    []string // of the effects
}

func (p *post) try(what string) error {
	if p.runs == nil {
		p.runs = map[string]int{}
	}
	if p.runs[what]++; p.fail == nil {
		return nil
	}
	return p.fail(what)
}

func (p *post) kind() sharding.Kind {
	type none = durable.None
	parts := []durable.Part[office]{
		durable.On(postTo, func(_ *office, t *durable.Turn, l letters) (none, error) {
			for _, text := range l.Texts {
				letter.Send(t, offices.Ref(l.To), text, receiptFor)
			}
			return none{}, nil
		}),
		durable.On(setBell, func(_ *office, t *durable.Turn, at time.Time) (none, error) {
			bell.At(t, at, none{})
			return none{}, nil
		}),
		durable.On(noBell, func(_ *office, t *durable.Turn, _ none) (none, error) {
			bell.Cancel(t)
			return none{}, nil
		}),
		durable.On(closeDown, func(_ *office, t *durable.Turn, _ none) (none, error) {
			t.Delete()
			return none{}, nil
		}),
		durable.On(printOut, func(_ *office, t *durable.Turn, text string) (none, error) {
			printer.Start(t, text, receiptFor)
			return none{}, nil
		}),
	}
	for name, part := range map[string]durable.Part[office]{
		"letter": durable.On(letter, func(o *office, _ *durable.Turn, text string) (string, error) {
			o.Got = append(o.Got, text[:min(len(text), 20)])
			return text, p.try(text)
		}),
		"receipt": durable.On(receiptFor, func(o *office, _ *durable.Turn, r durable.Result[string]) (none, error) {
			if r.Refused != nil {
				r.Value = "refused: " + r.Refused.Code
			}
			o.Answers = append(o.Answers, r.Value[:min(len(r.Value), 20)])
			return none{}, p.try("receipt")
		}),
		"bell": durable.Internal(bell, func(o *office, _ *durable.Turn, _ none) (none, error) {
			o.Rung++
			return none{}, p.try("bell")
		}),
		"printer": durable.Outside[office](printer, func(_ context.Context, key, text string) (string, error) {
			p.keys = append(p.keys, key)
			return text, p.try("printer")
		}),
	} {
		if !slices.Contains(p.without, name) {
			parts = append(parts, part)
		}
	}
	return durable.New("office", durable.Options[office]{}, parts...)
}

func failsAt(names ...string) func(string) error {
	return func(what string) error {
		if slices.Contains(names, what) {
			return errors.New("no " + what)
		}
		return nil
	}
}

func do[M, R any](t *testing.T, s *durabletest.System, c durable.Command[office, M, R], id string, m M) R {
	t.Helper()
	r, err := c.Ask(t.Context(), s, offices.Ref(id), m)
	require.NoError(t, err)
	return r
}

func officeOf(s *durabletest.System, id string) office { return durabletest.State(s, offices.Ref(id)) }

func numbered(n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprint(i))
	}
	return texts
}

// Whatever goes wrong, Sends arrive once and in order, also across batches, and each is answered once.
func TestSendsAreExactlyOnceAndInOrder(t *testing.T) {
	texts := numbered(70)
	durabletest.EveryFault(t, []sharding.Kind{(&post{}).kind()}, func(t *testing.T, s *durabletest.System) {
		do(t, s, postTo, "a", letters{"b", texts[:66]})
		do(t, s, postTo, "a", letters{"b", texts[66:]})
		s.Settle()
		assert.Equal(t, texts, officeOf(s, "b").Got)
		assert.ElementsMatch(t, texts, officeOf(s, "a").Answers)
	})
}

// EveryFault has a month-long outage, and a release that does not know a command.
func TestEveryFaultHasOutagesAndOlderReleases(t *testing.T) {
	var longest time.Duration
	stories := map[string]bool{}
	durabletest.EveryFault(t, []sharding.Kind{(&post{}).kind()}, func(t *testing.T, s *durabletest.System) {
		began := s.Now()
		do(t, s, postTo, "a", letters{"b", []string{"x"}})
		s.Settle()
		assert.Equal(t, []string{"x"}, officeOf(s, "b").Got)
		longest = max(longest, s.Now().Sub(began))
		what, _, _ := strings.Cut(t.Name()[strings.IndexByte(t.Name(), '/')+1:], ",")
		stories[what] = true
	})
	assert.GreaterOrEqual(t, longest, 30*24*time.Hour)
	assert.True(t, stories["older_release"] && stories["doubled"], "%v", stories)
}

// A Send that fails blocks later Sends to the same receiver, and nothing else.
func TestFailingSendBlocksOnlyItsPair(t *testing.T) {
	p := &post{fail: failsAt("2")}
	s := durabletest.New(t, p.kind())
	do(t, s, postTo, "a", letters{"b", []string{"1", "2", "3"}})
	do(t, s, postTo, "a", letters{"c", []string{"4"}})
	do(t, s, postTo, "d", letters{"b", []string{"5"}})
	s.Advance(time.Hour)
	assert.Equal(t, []string{"1", "5"}, officeOf(s, "b").Got)
	assert.Equal(t, []string{"1", "4"}, officeOf(s, "a").Answers)
	assert.InDelta(t, 70, p.runs["2"], 2, "ten attempts in the first minutes, then one a minute")

	p.fail = nil
	s.Settle()
	assert.Equal(t, []string{"1", "5", "2", "3"}, officeOf(s, "b").Got)
}

// After a rollback, work that the program does not know waits for the release that does.
func TestUnknownWorkIsParked(t *testing.T) {
	for _, name := range []string{"letter", "receipt", "bell", "printer"} {
		t.Run(name, func(t *testing.T) {
			s := durabletest.New(t, (&post{fail: failsAt("x", "printer")}).kind())
			do(t, s, postTo, "a", letters{"b", []string{"x"}})
			do(t, s, printOut, "a", "y")
			do(t, s, setBell, "a", s.Now().Add(time.Minute))
			s.Host("office", (&post{without: []string{name}}).kind())
			s.Advance(48 * time.Hour)
			assert.Positive(t, admin(t, s, "a", keeper.Request{Op: keeper.Inspect}).Stuck)

			s.Host("office", (&post{}).kind())
			s.Settle()
			assert.Equal(t, []string{"x"}, officeOf(s, "b").Got)
			assert.ElementsMatch(t, []string{"x", "y"}, officeOf(s, "a").Answers)
			assert.Equal(t, 1, officeOf(s, "a").Rung)
		})
	}
}

// The result of an effect is stored while its answer is parked, so the effect does not run again.
func TestResultThatCannotBeDecodedIsKept(t *testing.T) {
	p := &post{fail: failsAt("printer")}
	s := durabletest.New(t, p.kind())
	do(t, s, printOut, "a", "y")
	asNumber := durable.Command[office, durable.Result[int], durable.None]{Name: "receipt"}
	runs := 0
	s.Host("office", durable.New("office", durable.Options[office]{}, getPart[office](),
		durable.On(asNumber, func(*office, *durable.Turn, durable.Result[int]) (durable.None, error) {
			return durable.None{}, nil
		}),
		durable.Outside[office](printer, func(context.Context, string, string) (string, error) {
			runs++
			return "done", nil
		})))
	s.Advance(time.Hour)
	s.Host("office", p.kind())
	s.Settle()
	assert.Equal(t, []string{"done"}, officeOf(s, "a").Answers)
	assert.Equal(t, 1, runs)
}

// Refusals are answers. An error that keeps its changes is one too, or the Send would be applied again.
func TestRefusedSends(t *testing.T) {
	s := durabletest.New(t, (&post{fail: func(text string) error {
		return map[string]error{
			"refused": &durable.Error{Code: "no", Text: "not \xff"},
			"no code": &durable.Error{Text: "no"},
			"kept":    durable.Keep(errors.New("counted")),
		}[text]
	}}).kind())
	do(t, s, postTo, "a", letters{"b", []string{"refused", "no code", "kept", "fine"}})
	s.Settle()
	assert.Equal(t, []string{"kept", "fine"}, officeOf(s, "b").Got)
	assert.Equal(t, []string{"refused: no", "refused: ", "refused: failed", "fine"}, officeOf(s, "a").Answers)
}

// A Send that could never be delivered fails its turn.
func TestImpossibleSendFailsTheTurn(t *testing.T) {
	s := durabletest.New(t, (&post{}).kind())
	for _, to := range []string{"", strings.Repeat("x", 1025)} {
		_, err := postTo.Ask(t.Context(), s, offices.Ref("a"), letters{to, []string{"x"}})
		assert.ErrorContains(t, err, "entity id must have 1 to 1024 bytes")
	}
	assert.Zero(t, s.Rows("office", "a"))
}

// Large messages and replies are split into batches and receipts that a node can carry.
func TestLargeSends(t *testing.T) {
	s := durabletest.New(t, (&post{fail: failsAt("first")}).kind())
	do(t, s, postTo, "a", letters{"b", []string{"first"}})
	for i := range 4 {
		do(t, s, postTo, "a", letters{"b", []string{fmt.Sprint(i) + strings.Repeat("x", 4<<20)}})
	}
	s.Host("office", (&post{}).kind())
	s.Settle()
	assert.Len(t, officeOf(s, "b").Got, 5)
	assert.Equal(t, officeOf(s, "b").Got, officeOf(s, "a").Answers)
}

// An entity whose receiver is away refuses new requests before it fills the memory.
func TestFullOutboxPushesBack(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	p := &post{fail: failsAt("first")}
	s := durabletest.New(t, p.kind())
	do(t, s, postTo, "a", letters{"b", []string{"first"}})
	large := letters{"b", []string{strings.Repeat("x", 4<<20)}}
	for range 16 {
		do(t, s, postTo, "a", large)
	}
	_, err := postTo.Ask(t.Context(), s, offices.Ref("a"), large)
	require.ErrorIs(t, err, sharding.ErrUnavailable)
	p.fail = nil
	s.Settle()
	do(t, s, postTo, "a", large)
}

// Delete ends neither Sends nor effects. Their answers do not reach the next entity of that id. A deleted receiver
// still knows what it has applied.
func TestDeleteKeepsAcknowledgedWork(t *testing.T) {
	durabletest.EveryFault(t, []sharding.Kind{(&post{}).kind()}, func(t *testing.T, s *durabletest.System) {
		p := &post{fail: failsAt("x", "printer")}
		s.Host("office", p.kind())
		do(t, s, postTo, "a", letters{"b", []string{"x"}})
		do(t, s, printOut, "a", "y")
		do(t, s, closeDown, "a", durable.None{})
		p.fail, p.runs = nil, nil
		s.Settle()
		assert.Equal(t, []string{"x"}, officeOf(s, "b").Got)
		assert.Positive(t, p.runs["printer"])
		assert.Empty(t, officeOf(s, "a").Answers)
	})
}

// A sender that is restored from a backup repeats numbers. Its new Sends still arrive, and its effects get new keys.
// An old Send is not applied again: its answer is gone, which an operator has to settle.
func TestRestoredSender(t *testing.T) {
	p := &post{fail: failsAt("old")}
	s := durabletest.New(t, p.kind())
	do(t, s, postTo, "a", letters{"b", []string{"old"}})
	backup := s.AllRows("office", "a")
	p.fail = nil
	s.Settle()
	do(t, s, postTo, "a", letters{"b", []string{"lost"}})
	do(t, s, printOut, "a", "y")

	for _, r := range s.AllRows("office", "a") {
		s.Write("office", "a", sharding.Row{Key: r.Key})
	}
	s.Write("office", "a", backup...)
	s.Advance(time.Minute)
	do(t, s, postTo, "a", letters{"b", []string{"new"}})
	do(t, s, printOut, "a", "z")
	assert.Equal(t, []string{"old", "lost", "new"}, officeOf(s, "b").Got)
	assert.Equal(t, []string{"new", "z"}, officeOf(s, "a").Answers)
	assert.NotEqual(t, p.keys[0], p.keys[1])
	assert.Contains(t, admin(t, s, "a", keeper.Request{Op: keeper.Inspect}).LastError, "no longer has the answer")
}

func TestParkedAnswersPushBack(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	s := durabletest.New(t, (&post{fail: failsAt("receipt")}).kind())
	large := letters{"b", []string{strings.Repeat("x", 4<<20)}}
	for range 16 {
		do(t, s, postTo, "a", large)
	}
	_, err := postTo.Ask(t.Context(), s, offices.Ref("a"), large)
	assert.ErrorIs(t, err, sharding.ErrUnavailable)
}

// A nil *durable.Error is no error. Another error whose method panics fails the command like any panic.
func TestNilErrors(t *testing.T) {
	var refusal *durable.Error
	var other *sharding.EntityError
	s := durabletest.New(quiet{t}, (&post{fail: func(what string) error {
		if what == "other" {
			return other
		}
		return refusal
	}}).kind())
	assert.Equal(t, "x", do(t, s, letter, "a", "x"))
	do(t, s, printOut, "a", "y")
	_, err := letter.Ask(t.Context(), s, offices.Ref("a"), "other")
	assert.ErrorContains(t, err, "the entity panicked")
	assert.Equal(t, office{Got: []string{"x"}, Answers: []string{"y"}}, officeOf(s, "a"))
}

// An entity that relays Sends to a receiver that fails leaves the rest with their senders.
func TestRelayPushesBack(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	p := &post{fail: failsAt("first")}
	s := durabletest.New(t, p.kind())
	s.Host("front", durable.New("front", durable.Options[office]{},
		durable.On(printOut, func(_ *office, t *durable.Turn, text string) (durable.None, error) {
			postTo.Send(t, offices.Ref("hub"), letters{"b", []string{text}}, nil)
			return durable.None{}, nil
		})))
	do(t, s, postTo, "hub", letters{"b", []string{"first"}})
	for range 34 {
		_, err := printOut.Ask(t.Context(), s, durable.Type[office]("front").Ref("a"), strings.Repeat("x", 4<<20))
		require.NoError(t, err)
	}
	assert.Equal(t, 33, admin(t, s, "hub", keeper.Request{Op: keeper.Stuck}).Open)
	p.fail = nil
	s.Settle()
	assert.Len(t, officeOf(s, "b").Got, 35)
}
