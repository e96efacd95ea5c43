package durabletest_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// editor makes a kind whose one command changes the state as the test says.
func editor[S any](change *func(*S), parts ...durable.Part[S]) (
	sharding.Kind, func(*testing.T, *durabletest.System) error,
) {
	edit := durable.Command[S, durable.None, durable.None]{Name: "edit"}
	o := durable.Options[S]{Version: len(parts) + 1}
	kind := durable.New("doc", o, append(parts, durable.On(edit,
		func(s *S, _ *durable.Turn, _ durable.None) (durable.None, error) {
			(*change)(s)
			return durable.None{}, nil
		}))...)
	return kind, func(t *testing.T, s *durabletest.System) error {
		_, err := edit.Ask(t.Context(), s, durable.Type[S]("doc").Ref("a"), durable.None{})
		return err
	}
}

type (
	oldLine struct {
		SKU string
		N   int
	}
	oldDoc struct {
		Title string
		Main  oldLine
		By    map[string]oldLine
		Lines []oldLine
		Next  *oldLine
	}
	newLine struct {
		SKU   string
		N     int
		Color string
	}
	newDoc struct {
		Author string
		Title  string
		Main   newLine
		By     map[string]newLine
		Lines  []newLine
		Next   *newLine `json:"next"`
		Zoo    []string
	}
)

// A program that does not know some fields of a state, at whatever depth, changes others and loses nothing.
func TestOlderProgramKeepsUnknownFields(t *testing.T) {
	red := func(sku string, n int) newLine { return newLine{sku, n, "red " + sku} }
	first := func(s *newDoc) {
		*s = newDoc{
			Author: "ada", Title: "one", Main: red("m", 1), By: map[string]newLine{"x": red("x", 1), "y": red("y", 1)},
			Lines: []newLine{red("l", 1), {SKU: "k"}}, Next: &newLine{"n", 1, "blue"}, Zoo: []string{"bear"},
		}
	}
	for name, c := range map[string]struct {
		change func(*oldDoc)
		want   func(*newDoc)
		err    string
	}{
		"a field":        {func(d *oldDoc) { d.Title = "two" }, func(d *newDoc) { d.Title = "two" }, ""},
		"a struct in it": {func(d *oldDoc) { d.Main.N = 2 }, func(d *newDoc) { d.Main.N = 2 }, ""},
		"a pointer":      {func(d *oldDoc) { d.Next.N = 2 }, func(d *newDoc) { d.Next.N = 2 }, ""},
		"no pointer":     {func(d *oldDoc) { d.Next = nil }, func(d *newDoc) { d.Next = nil }, ""},
		"a map": {func(d *oldDoc) { d.By["x"], d.By["X"] = oldLine{"x", 2}, oldLine{"X", 3} }, func(d *newDoc) {
			d.By["x"], d.By["X"] = newLine{"x", 2, "red x"}, newLine{"X", 3, ""}
		}, ""},
		"a key less": {func(d *oldDoc) { delete(d.By, "y") }, func(d *newDoc) { delete(d.By, "y") }, ""},
		"the end of a list": {func(d *oldDoc) { d.Lines = append(d.Lines, oldLine{"z", 1}) }, func(d *newDoc) {
			d.Lines = append(d.Lines, newLine{"z", 1, ""})
		}, ""},
		"no list":              {func(d *oldDoc) { d.Lines = nil }, func(d *newDoc) { d.Lines = nil }, ""},
		"an element with more": {func(d *oldDoc) { d.Lines[0].N = 9 }, nil, "elements of the list state.Lines have"},
		"an element less":      {func(d *oldDoc) { d.Lines = d.Lines[1:] }, nil, "doc/a cannot be kept"},
		"nothing":              {func(*oldDoc) {}, func(*newDoc) {}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			newer, write := editor(&first)
			older, change := editor(&c.change)
			s := durabletest.New(t, newer)
			require.NoError(t, write(t, s))
			want := durabletest.State(s, durable.Type[newDoc]("doc").Ref("a"))

			s.Restart()
			s.Host("doc", older)
			if err := change(t, s); c.err != "" {
				require.ErrorContains(t, err, c.err)
			} else {
				require.NoError(t, err)
				c.want(&want)
				s.Restart()
				require.NoError(t, change(t, s), "once more, from what was kept")
				if name == "the end of a list" {
					c.want(&want)
				}
			}
			s.Restart()
			s.Host("doc", newer)
			assert.Equal(t, want, durabletest.State(s, durable.Type[newDoc]("doc").Ref("a")))
		})
	}
}

// The same holds where the state itself is a list.
func TestOlderProgramKeepsList(t *testing.T) {
	first := func(s *[]newLine) { *s = []newLine{{"a", 1, "red"}} }
	change := func(s *[]oldLine) { *s = append(*s, oldLine{"b", 2}) }
	newer, write := editor(&first)
	older, edit := editor(&change)
	s := durabletest.New(t, newer)
	require.NoError(t, write(t, s))
	s.Restart()
	s.Host("doc", older)
	require.NoError(t, edit(t, s))
	change = func(s *[]oldLine) { (*s)[0].N++ }
	require.ErrorContains(t, edit(t, s), "elements of the list state have fields")
	s.Restart()
	s.Host("doc", newer)
	want := []newLine{{"a", 1, "red"}, {"b", 2, ""}}
	assert.Equal(t, want, durabletest.State(s, durable.Type[[]newLine]("doc").Ref("a")))
}

// Fields that nobody needs any more go with a new version.
func TestNewVersionForgetsFields(t *testing.T) {
	first := func(s *newDoc) { *s = newDoc{Lines: []newLine{{"a", 1, "red"}}} }
	second := func(s *oldDoc) { s.Lines[0].N++ }
	newer, write := editor(&first)
	slim, change := editor(&second, durable.From[oldDoc](1, func(d oldDoc) oldDoc { return d }))
	s := durabletest.New(t, newer)
	require.NoError(t, write(t, s))
	s.Restart()
	s.Host("doc", slim)
	require.NoError(t, change(t, s))
	assert.Equal(t, []oldLine{{"a", 2}}, durabletest.State(s, durable.Type[oldDoc]("doc").Ref("a")).Lines)
}

// What is kept can be read back: long lists, deep ones, and what is too deep is refused.
func TestLargeStatesAreReadBack(t *testing.T) {
	type link struct {
		Next *link
		Long []int
	}
	depth := 0
	grow := func(l *link) {
		l.Long = make([]int, 200_000)
		for range depth {
			l.Next = &link{Next: l.Next}
		}
	}
	kind, change := editor(&grow)
	s := durabletest.New(t, kind)
	depth = 1000
	require.NoError(t, change(t, s))
	s.Restart()
	depth = 70_000
	require.ErrorContains(t, change(t, s), "the state of doc/a cannot be kept: the value points at itself, or")
	depth = 0
	require.NoError(t, change(t, s))
}

// A command may set a field to the value that loading has given it. An index must then find that value.
func TestCommandStoresAddedFieldsAndUpgrades(t *testing.T) {
	type (
		inner  struct{ Kept, Dropped int }
		before struct{ Main inner }
		added  struct {
			Main struct{ Kept, Dropped, Rank int }
		}
		replaced struct{ Main struct{ Kept, Rank int } }
	)
	fill, keepAdded, keepReplaced := func(s *before) { s.Main = inner{1, 2} }, func(*added) {}, func(*replaced) {}
	old, edit := editor(&fill)
	adds, _ := editor(&keepAdded)
	replaces, _ := editor(&keepReplaced)
	upgrades, _ := editor(&keepAdded, durable.From[added](1, func(b before) (a added) {
		a.Main.Dropped = b.Main.Dropped
		return a
	}))
	for name, kind := range map[string]sharding.Kind{"added": adds, "replaced": replaces, "upgraded": upgrades} {
		s := durabletest.New(t, old)
		require.NoError(t, edit(t, s))
		s.Host("doc", kind)
		index := durabletest.Index{By: []string{"Main.Rank", "Main.Dropped"}}
		require.Empty(t, s.Find("doc", index, durabletest.Query{}), name)
		require.NoError(t, edit(t, s))
		assert.Len(t, s.Find("doc", index, durabletest.Query{Equal: []any{0, 2}}), 1, name)
	}
}
