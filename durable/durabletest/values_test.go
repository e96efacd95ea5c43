package durabletest_test

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// coupon has nothing but an unexported field and JSON methods.
type coupon struct{ code string }

func (c coupon) MarshalJSON() ([]byte, error)  { return json.Marshal(c.code) }
func (c *coupon) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &c.code) }

type audit struct{ By string }

type invoice struct {
	Total  big.Int
	Share  *big.Rat
	Coupon coupon
	From   netip.Addr
	Raw    json.RawMessage
	Term   time.Duration
	*audit
}

// A value arrives equal on every path: message, reply, state, event, alarm, Send, effect, and both kinds of Result.
func TestValuesArriveEqualOnEveryPath(t *testing.T) {
	type seen map[string]invoice
	type record struct {
		Path  string
		Value invoice
	}
	type answer = durable.Result[invoice]
	var (
		start    = durable.Command[seen, invoice, invoice]{Name: "start"}
		sent     = durable.Command[seen, invoice, invoice]{Name: "sent"}
		told     = durable.Command[seen, invoice, invoice]{Name: "told"}
		rang     = durable.Command[seen, invoice, invoice]{Name: "rang"}
		replied  = durable.Command[seen, answer, invoice]{Name: "replied"}
		done     = durable.Command[seen, answer, invoice]{Name: "done"}
		effect   = durable.Effect[invoice, invoice]{Name: "effect"}
		recorded = durable.Event[seen, record]{Name: "recorded"}
		a, b     = durable.Type[seen]("paths").Ref("a"), durable.Type[seen]("paths").Ref("b")
	)
	want := invoice{
		*new(big.Int).Lsh(big.NewInt(-3), 90), big.NewRat(1, 3), coupon{"<x>"}, netip.MustParseAddr("::1"),
		json.RawMessage(`{"a": 1}`), time.Minute, &audit{"ada"},
	}
	for _, events := range []bool{false, true} {
		apply := func(s *seen, r record) {
			if *s == nil {
				*s = seen{}
			}
			(*s)[r.Path] = r.Value
		}
		note := func(s *seen, t *durable.Turn, path string, v invoice) (invoice, error) {
			if events {
				recorded.Emit(t, record{path, v})
			} else {
				apply(s, record{path, v})
			}
			return v, nil
		}
		parts := []durable.Part[seen]{
			durable.Outside[seen](effect, func(_ context.Context, _ string, v invoice) (invoice, error) {
				return v, nil
			}),
			durable.On(start, func(_ *seen, t *durable.Turn, v invoice) (invoice, error) {
				sent.Send(t, b, v, replied)
				rang.At(t, t.Now().Add(time.Minute), v)
				effect.Start(t, v, done)
				return v, told.Tell(t, b, v)
			}),
		}
		for _, c := range []durable.Command[seen, invoice, invoice]{sent, told, rang} {
			parts = append(parts, durable.On(c, func(s *seen, t *durable.Turn, v invoice) (invoice, error) {
				return note(s, t, c.Name, v)
			}))
		}
		for _, c := range []durable.Command[seen, answer, invoice]{replied, done} {
			parts = append(parts, durable.On(c, func(s *seen, t *durable.Turn, r answer) (invoice, error) {
				return note(s, t, c.Name, r.Value)
			}))
		}
		if events {
			parts = append(parts, durable.Apply(recorded, apply))
		}
		s := durabletest.New(t, durable.New("paths", durable.Options[seen]{}, parts...))
		reply, err := start.Ask(t.Context(), s, a, want)
		require.NoError(t, err)
		assert.Equal(t, want, reply)
		s.Advance(time.Hour)
		s.Restart()
		assert.Equal(t, seen{"rang": want, "replied": want, "done": want}, durabletest.State(s, a))
		assert.Equal(t, seen{"sent": want, "told": want}, durabletest.State(s, b))
	}
}

type stampedNote struct {
	time.Time
	Note string
}

// refusing fails to encode with an error that would count as a final refusal.
type refusing bool

func (r refusing) MarshalBinary() ([]byte, error) {
	if r {
		return nil, &durable.Error{Code: "no", Text: "no"}
	}
	return nil, nil
}
func (*refusing) UnmarshalBinary([]byte) error { return nil }

// A command that would lose data fails with an error that is retried, and leaves the entity as it was. That includes a
// change that does not show in the encoding.
func TestCommandThatWouldLoseDataChangesNothing(t *testing.T) {
	type doc struct {
		Title string
		Stamp stampedNote
		Flag  refusing
	}
	var change func(*doc)
	kind, edit := editor(&change)
	s := durabletest.New(t, kind)
	change = func(d *doc) { d.Title = "first" }
	require.NoError(t, edit(t, s))
	for want, c := range map[string]func(*doc){
		"doc.Title is not valid UTF-8":            func(d *doc) { d.Title = "\xff" },
		"doc.Stamp.Note does not read back equal": func(d *doc) { d.Stamp.Note = "x" },
		"doc.Flag cannot be encoded":              func(d *doc) { d.Flag = true },
	} {
		change = c
		err := edit(t, s)
		require.ErrorContains(t, err, want)
		require.NotErrorAs(t, err, new(*durable.Error))
		require.NotErrorIs(t, err, sharding.ErrBadMessage)
		change = func(d *doc) { assert.Equal(t, doc{Title: "first"}, *d, want) }
		require.NoError(t, edit(t, s))
	}
}

// Events stay readable if they are large or deep, and if the state that they build cannot be stored.
func TestAcknowledgedEventsStayReadable(t *testing.T) {
	type log struct {
		Text string
		N    int
	}
	type added struct {
		Bytes []byte
		Many  []bool
		Next  *added
	}
	add, ref := durable.Command[log, int, int]{Name: "add"}, durable.Type[log]("log").Ref("a")
	event := durable.Event[log, added]{Name: "added"}
	var next added
	s := durabletest.New(t, durable.New("log", durable.Options[log]{History: 10},
		durable.Apply(event, func(l *log, e added) { l.Text, l.N = string(e.Bytes), l.N+1 }),
		durable.On(add, func(l *log, t *durable.Turn, _ int) (int, error) { event.Emit(t, next); return l.N, nil })))
	emit := func(e added) (int, error) { next = e; s.Restart(); return add.Ask(t.Context(), s, ref, 0) }

	large := added{Many: make([]bool, 140_000)}
	for range 100 {
		large.Next = &added{Next: large.Next}
	}
	_, err := emit(large)
	require.NoError(t, err)
	for past, err := range durable.History(t.Context(), s, ref, 0) {
		require.NoError(t, err)
		got, err := event.Decode(past)
		require.NoError(t, err)
		assert.Equal(t, large, got)
	}
	_, err = emit(added{Bytes: []byte{0xff}})
	require.NoError(t, err, "the state is not written yet")
	_, err = emit(added{Bytes: []byte(strings.Repeat("\xff", 20_000))})
	require.ErrorContains(t, err, "log.Text is not valid UTF-8")
	n, err := emit(added{})
	require.NoError(t, err)
	assert.Equal(t, 3, n)
}

// Messages and replies that would not arrive equal fail the command. Such a result of an effect becomes a refusal.
func TestRefusedMessagesAndResults(t *testing.T) {
	type box struct{ N int }
	ref := durable.Type[box]("box").Ref("a")
	do := durable.Command[box, string, string]{Name: "do"}
	many := durable.Command[box, []int, []int]{Name: "many"}
	done := durable.Command[box, durable.Result[string], durable.None]{Name: "done"}
	effect := durable.Effect[int, string]{Name: "effect"}
	result := "\xff"
	s := durabletest.New(t, durable.New("box", durable.Options[box]{},
		durable.Outside[box](effect, func(context.Context, string, int) (string, error) { return result, nil }),
		durable.Read(many, func(*box, *durable.Turn, []int) ([]int, error) { return make([]int, 140_000), nil }),
		durable.On(done, func(b *box, _ *durable.Turn, r durable.Result[string]) (durable.None, error) {
			if b.N += len(r.Value); r.Refused != nil && r.Refused.Code == "bad-result" {
				b.N += 100
			}
			return durable.None{}, nil
		}),
		durable.On(do, func(b *box, t *durable.Turn, what string) (string, error) {
			switch b.N++; what {
			case "send":
				many.Send(t, ref, make([]int, 140_000), nil)
			case "effect":
				effect.Start(t, 0, done)
			case "reply":
				return "\xff", nil
			}
			return "", nil
		})))
	for what, want := range map[string]string{
		"\xff":  "the message of do cannot be encoded: string is not valid UTF-8",
		"send":  "the message of many cannot be encoded: []int has 140000 elements",
		"reply": "the reply cannot be encoded: string is not valid UTF-8",
	} {
		_, err := do.Ask(t.Context(), s, ref, what)
		require.ErrorContains(t, err, want)
	}
	_, err := s.AskEntity(t.Context(), "box", "a", []byte("\x01"+`{"do":"reply"}`))
	require.ErrorContains(t, err, "is not valid UTF-8")
	assert.Zero(t, durabletest.State(s, ref))
	all, err := many.Ask(t.Context(), s, ref, nil)
	require.NoError(t, err)
	assert.Len(t, all, 140_000)

	_, err = do.Ask(t.Context(), s, ref, "effect")
	require.NoError(t, err)
	s.Advance(time.Second)
	result = "fixed"
	s.Settle()
	assert.Equal(t, box{101}, durabletest.State(s, ref), "the effect has not run again")
}

// A failed command is undone even if it has changed only what cannot be stored.
func TestFailedCommandIsUndoneWithUnstorableChange(t *testing.T) {
	ref := durable.Type[stampedNote]("note").Ref("a")
	set := durable.Command[stampedNote, string, string]{Name: "set"}
	s := durabletest.New(t, durable.New("note", durable.Options[stampedNote]{},
		durable.On(set, func(n *stampedNote, t *durable.Turn, note string) (string, error) {
			if note == "" {
				n.Time = t.Now()
				return n.Note, nil
			}
			n.Note = note
			return "", errors.New("failed")
		})))
	for _, note := range []string{"", "x", ""} {
		got, err := set.Ask(t.Context(), s, ref, note)
		require.Equal(t, note != "", err != nil, "%v", err)
		assert.Empty(t, got)
	}
}

func TestEventJSONIsNotEscaped(t *testing.T) {
	type posted struct {
		Text  string
		Raw   json.RawMessage
		Total big.Int
	}
	post, event := durable.Command[int, posted, int]{Name: "post"}, durable.Event[int, posted]{Name: "posted"}
	s := durabletest.New(t, durable.New("wall", durable.Options[int]{History: 1},
		durable.Apply(event, func(n *int, _ posted) { *n++ }),
		durable.On(post, func(_ *int, t *durable.Turn, p posted) (int, error) { event.Emit(t, p); return 0, nil })))
	const body = `{"Text":"<a>","Raw":"<&>","Total":12}`
	_, err := s.AskEntity(t.Context(), "wall", "a", []byte("\x01"+`{"post":`+body+`}`))
	require.NoError(t, err)
	page, err := s.AskEntity(t.Context(), "wall", "a", []byte("\x01"+`{"history":{}}`))
	require.NoError(t, err)
	assert.Contains(t, string(page), body)
}

// A kind starts even if its state has fields that cannot be set.
func TestKindsWithUnstorableFieldsStart(t *testing.T) {
	type state struct {
		Any  encoding.BinaryMarshaler
		Once writeOnly
	}
	change := func(*state) {}
	kind, edit := editor(&change)
	s := durabletest.New(t, kind)
	require.NoError(t, edit(t, s))
	change = func(s *state) { s.Once.N++ }
	require.ErrorContains(t, edit(t, s), "a matching unmarshaler")
	assert.Len(t, kind.NewKeeper().(interface{ Warnings() []string }).Warnings(), 2)
}

type writeOnly struct{ N byte }

func (w writeOnly) MarshalBinary() ([]byte, error) { return []byte{w.N}, nil }

func TestWarnings(t *testing.T) {
	type left struct{ ID int }
	type right struct{ ID int }
	type user struct {
		Password string `json:"-"`
		Cache    string `cbor:"-"`
		Salt     string `json:"-" cbor:"salt"`
		Notes    []stampedNote
		Invoice  invoice
		Friends  map[*audit]bool
	}
	type joined struct {
		left
		right
	}
	kind := durable.New("user", durable.Options[user]{}, getPart[user](),
		durable.Apply(durable.Event[user, joined]{Name: "joined"}, func(*user, joined) {}))
	warnings := kind.NewKeeper().(interface{ Warnings() []string }).Warnings()
	want := []string{
		`in the state, durabletest_test.user.Password is tagged json:"-" and is not stored`,
		"user.Notes[].Note is refused", "user.Friends is refused",
		`in the event "joined", a command that sets durabletest_test.joined.left.ID is refused`, "joined.right.ID",
	}
	require.Len(t, warnings, len(want))
	for i := range want {
		assert.Contains(t, warnings[i], want[i])
	}
}
