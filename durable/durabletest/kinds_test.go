package durabletest_test

import (
	"context"
	"errors"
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

// Account is guarded by a PIN.
type Account struct {
	Cents int
	Wrong int
	Gone  bool
}

var (
	account = durable.Type[Account]("account")
	Pay     = durable.Command[Account, int, int]{Name: "pay"}
	Unlock  = durable.Command[Account, string, durable.None]{Name: "unlock"}
	Close   = durable.Command[Account, durable.None, bool]{Name: "close"}
	Twist   = durable.Command[Account, string, int]{Name: "twist"}

	ErrPoor  = &durable.Error{Code: "poor", Text: "there is no money"}
	errWeary = errors.New("not now")
)

func accountKind(weary *bool) sharding.Kind {
	return durable.New("account", durable.Options[Account]{RetryFor: time.Hour},
		durable.On(Pay, func(a *Account, _ *durable.Turn, cents int) (int, error) {
			a.Cents += cents
			switch {
			case *weary:
				return 0, errWeary
			case a.Cents < 0:
				return 0, ErrPoor
			}
			return a.Cents, nil
		}),
		durable.On(Unlock, func(a *Account, _ *durable.Turn, pin string) (durable.None, error) {
			if pin != "1234" {
				a.Wrong++
				return durable.None{}, durable.Keep(fmt.Errorf("wrong for the %d. time", a.Wrong))
			}
			return durable.None{}, nil
		}),
		durable.On(Close, func(a *Account, t *durable.Turn, _ durable.None) (bool, error) {
			t.Delete()
			return t.New(), nil
		}),
		durable.On(Twist, func(_ *Account, t *durable.Turn, to string) (int, error) {
			return Twist.Ask(t, t, account.Ref(to), t.ID())
		}),
	)
}

// A request with a key is done once. What was refused stays refused; what has failed may succeed.
func TestRetries(t *testing.T) {
	weary := false
	s := durabletest.New(t, accountKind(&weary))
	pay := func(key string, cents int) (int, error) {
		ctx := t.Context()
		if key != "" {
			ctx = durable.WithKey(ctx, key)
		}
		return Pay.Ask(ctx, s, account.Ref("ada"), cents)
	}
	for range 2 {
		left, err := pay("a", 5)
		require.NoError(t, err)
		assert.Equal(t, 5, left)
		s.Restart()
	}
	_, err := pay("a", 6)
	require.ErrorIs(t, err, sharding.ErrBadMessage)
	require.ErrorContains(t, err, "was already used for another message")

	_, err = pay("b", -7)
	require.ErrorIs(t, err, ErrPoor)
	_, err = pay("", 10)
	require.NoError(t, err)
	_, err = pay("b", -7)
	require.ErrorIs(t, err, ErrPoor, "the first answer")

	weary = true
	_, err = pay("c", 1)
	require.ErrorContains(t, err, "not now")
	weary = false
	left, err := pay("c", 1)
	require.NoError(t, err)
	assert.Equal(t, 16, left)

	s.Advance(2 * time.Hour)
	_, err = pay("", 1)
	require.NoError(t, err, "the entity forgets with its next change")
	left, err = pay("a", 5)
	require.NoError(t, err)
	assert.Equal(t, 22, left, "nobody may send it again as late as this")
}

// Keep answers with an error and keeps the changes.
func TestKeep(t *testing.T) {
	s := durabletest.New(t, accountKind(new(bool)))
	for i := range 3 {
		_, err := Unlock.Ask(t.Context(), s, account.Ref("ada"), "1")
		require.ErrorContains(t, err, fmt.Sprintf("wrong for the %d. time", i+1))
		s.Restart()
	}
	assert.Equal(t, 3, durabletest.State(s, account.Ref("ada")).Wrong)
}

// Delete ends a life; requests of before are still known.
func TestDelete(t *testing.T) {
	s := durabletest.New(t, accountKind(new(bool)))
	ctx := durable.WithKey(t.Context(), "once")
	_, err := Pay.Ask(ctx, s, account.Ref("ada"), 5)
	require.NoError(t, err)
	for _, isNew := range []bool{false, true} {
		got, err := Close.Ask(t.Context(), s, account.Ref("ada"), durable.None{})
		require.NoError(t, err)
		assert.Equal(t, isNew, got)
		assert.Zero(t, durabletest.State(s, account.Ref("ada")))
	}
	left, err := Pay.Ask(ctx, s, account.Ref("ada"), 5)
	require.NoError(t, err)
	assert.Equal(t, 5, left)
	assert.Zero(t, durabletest.State(s, account.Ref("ada")), "it was not done again")
}

// An entity that asks itself, by way of another one, hears so at once.
func TestAskInACircle(t *testing.T) {
	s := durabletest.New(t, accountKind(new(bool)))
	_, err := Twist.Ask(t.Context(), s, account.Ref("ada"), "bob")
	require.ErrorContains(t, err, "account/ada → account/bob → account/ada is a cycle of asks")
}

// Log is a state that changes by events.
type Log struct{ Lines []string }

var (
	logs   = durable.Type[Log]("log")
	Write  = durable.Command[Log, string, int]{Name: "write"}
	Cheat  = durable.Command[Log, string, int]{Name: "cheat"}
	Wrote  = durable.Event[Log, string]{Name: "wrote"}
	errBad = errors.New("bad")
)

var logKind = durable.New("log", durable.Options[Log]{},
	durable.Apply(Wrote, func(l *Log, line string) { l.Lines = append(l.Lines, line) }),
	durable.On(Write, func(l *Log, t *durable.Turn, line string) (int, error) {
		Wrote.Emit(t, line)
		if line == "bad" {
			return len(l.Lines), errBad
		}
		return len(l.Lines), nil
	}),
	durable.On(Cheat, func(l *Log, _ *durable.Turn, line string) (int, error) {
		l.Lines = append(l.Lines, line)
		return len(l.Lines), nil
	}),
)

// Events change the state at once, in recovery too; those of a command that fails have never been.
func TestEvents(t *testing.T) {
	s := durabletest.New(t, logKind)
	long := strings.Repeat("x", 1000)
	for i := range 50 { // more than fit before the state is written anew
		n, err := Write.Ask(t.Context(), s, logs.Ref("a"), long)
		require.NoError(t, err)
		require.Equal(t, i+1, n)
		_, err = Write.Ask(t.Context(), s, logs.Ref("a"), "bad")
		require.ErrorContains(t, err, "bad")
		if i%7 == 0 {
			s.Restart()
		}
	}
	assert.Len(t, durabletest.State(s, logs.Ref("a")).Lines, 50)
}

// failing notes what a test kit says of a kind instead of failing the test.
type failing struct {
	testing.TB
	said string
}

func (f *failing) Helper() {}
func (f *failing) Fatalf(format string, args ...any) {
	f.said = fmt.Sprintf(format, args...)
	panic(f)
}

// The kit finds a kind with events that changes its state without one.
func TestKitFindsWhatIsNotKept(t *testing.T) {
	f := &failing{TB: t}
	s := durabletest.New(f, logKind)
	func() {
		defer func() { assert.Equal(t, f, recover()) }()
		_, _ = Cheat.Ask(t.Context(), s, logs.Ref("a"), "x")
	}()
	assert.Contains(t, f.said, "log/a has a state in memory that it has not kept")
}

// A state of an older version becomes one of the present version, step by step. Nobody touches a newer one.
func TestUpgrade(t *testing.T) {
	type v1 struct{ Name string }
	type v2 struct{ First, Last string }
	type v3 struct {
		Last  string
		First []string
	}
	get := func(version int, parts ...durable.Part[v3]) sharding.Kind {
		all := append(parts, durable.Read(durable.Command[v3, durable.None, v3]{Name: "get"},
			func(s *v3, _ *durable.Turn, _ durable.None) (v3, error) { return *s, nil }))
		return durable.New("person", durable.Options[v3]{Version: version}, all...)
	}
	split := durable.From[v3](1, func(o v1) v2 { first, last, _ := strings.Cut(o.Name, " "); return v2{first, last} })
	list := durable.From[v3](2, func(o v2) v3 { return v3{o.Last, []string{o.First}} })

	old := durable.New(
		"person",
		durable.Options[v1]{},
		durable.On(
			durable.Command[v1, string, durable.None]{Name: "set"},
			func(s *v1, _ *durable.Turn, name string) (durable.None, error) {
				s.Name = name
				return durable.None{}, nil
			},
		),
	)
	s := durabletest.New(t, old)
	set := durable.Command[v1, string, durable.None]{Name: "set"}
	_, err := set.Ask(t.Context(), s, durable.Type[v1]("person").Ref("ada"), "Ada Lovelace")
	require.NoError(t, err)

	s.Restart()
	s.Host("person", get(3, split, list))
	assert.Equal(t, v3{"Lovelace", []string{"Ada"}}, durabletest.State(s, durable.Type[v3]("person").Ref("ada")))

	for want, make := range map[string]func(){
		`no conversion from version 1 to version 2`: func() { get(3, list) },
		`From(2) of the state gives a durabletest_test.v3, and version 3`: func() {
			get(4, split, list, durable.From[v3](3, func(o v2) v3 { return v3{} }))
		},
		`From(1) of the state must name an older version`: func() { get(1, split) },
		`From(1) of the state is there twice`:             func() { get(3, split, split) },
	} {
		func() {
			defer func() { assert.Contains(t, fmt.Sprint(recover()), want) }()
			make()
		}()
	}
}

// What would not survive is refused when the kind is made.
func TestWhatCannotBeKept(t *testing.T) {
	type inner struct {
		Hidden int
		shown  int //nolint:unused // what nobody exports is what is refused
	}
	refused := func(want string, make func()) {
		t.Helper()
		defer func() { assert.Contains(t, fmt.Sprint(recover()), want) }()
		make()
	}
	refused("would be lost, as it is not exported", func() { kindOf[struct{ In []inner }]() })
	refused("is an interface", func() { kindOf[struct{ Any any }]() })
	refused("is a func, which cannot be kept", func() { kindOf[struct{ F map[string]func() }]() })
	refused("it has no command", func() { durable.New("x", durable.Options[int]{}) })
	refused(
		`the command "get" is there twice`,
		func() { durable.New("x", durable.Options[int]{}, getPart[int](), getPart[int]()) },
	)
	kindOf[struct {
		At    time.Time
		Refs  map[durable.Ref[int]]bool
		Cache func() `cbor:"-"`
		Next  *inner2
	}]()
}

type inner2 struct{ Next *inner2 }

func getPart[S any]() durable.Part[S] {
	return durable.Read(
		durable.Command[S, durable.None, bool]{Name: "get"},
		func(*S, *durable.Turn, durable.None) (bool, error) { return true, nil },
	)
}

func kindOf[S any]() { durable.New("x", durable.Options[S]{}, getPart[S]()) }

// Times keep their nanoseconds, and a map may have refs as its keys.
func TestRichStates(t *testing.T) {
	type rich struct {
		At   time.Time
		Seen map[durable.Ref[Cart]]time.Duration
	}
	put := durable.Command[rich, rich, durable.None]{Name: "put"}
	s := durabletest.New(
		t,
		durable.New(
			"rich",
			durable.Options[rich]{},
			durable.On(put, func(r *rich, _ *durable.Turn, v rich) (durable.None, error) {
				*r = v
				return durable.None{}, nil
			}),
		),
	)
	ref := durable.Type[rich]("rich").Ref("a")
	want := rich{
		At:   time.Date(2030, 2, 3, 4, 5, 6, 7, time.UTC),
		Seen: map[durable.Ref[Cart]]time.Duration{cart.Ref("ada"): time.Nanosecond},
	}
	_, err := put.Ask(context.Background(), s, ref, want)
	require.NoError(t, err)
	s.Restart()
	assert.Equal(t, want, durabletest.State(s, ref))
}
