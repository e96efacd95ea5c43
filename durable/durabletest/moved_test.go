package durabletest_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

type shelves[L any] struct {
	Open, Done map[string]L
	Next, Last *L
	Queue      []L
}

func changeShelves[L any](t *testing.T, s *durabletest.System, change func(*shelves[L])) error {
	c := durable.Command[shelves[L], durable.None, durable.None]{Name: "change"}
	s.Host("shelves", durable.New("shelves", durable.Options[shelves[L]]{},
		durable.On(c, func(s *shelves[L], _ *durable.Turn, _ durable.None) (durable.None, error) {
			change(s)
			return durable.None{}, nil
		})))
	_, err := c.Ask(t.Context(), s, durable.Type[shelves[L]]("shelves").Ref("a"), durable.None{})
	return err
}

// An older program may remove a value that has fields unknown to it, and add others. It may not move one.
func TestOlderProgramDoesNotMoveUnknownFields(t *testing.T) {
	type line struct{ Qty int }
	type newLine struct {
		Qty  int
		Gift string
	}
	type old = shelves[line]
	for name, c := range map[string]struct {
		change  func(*old)
		refused bool
	}{
		"other key":     {func(s *old) { s.Open["b"] = s.Open["a"]; delete(s.Open, "a") }, true},
		"other map":     {func(s *old) { s.Done = map[string]line{"a": s.Open["a"]}; delete(s.Open, "a") }, true},
		"other pointer": {func(s *old) { s.Last, s.Next = s.Next, nil }, true},
		"out of a list": {func(s *old) { s.Open["q"], s.Queue = s.Queue[0], []line{} }, true},
		"removed":       {func(s *old) { delete(s.Open, "a"); s.Next = nil }, false},
		"another added": {func(s *old) { delete(s.Open, "a"); s.Open["b"] = line{9} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := durabletest.New(t)
			require.NoError(t, changeShelves(t, s, func(s *shelves[newLine]) {
				s.Open = map[string]newLine{"a": {1, "A"}, "twin": {1, "T"}}
				s.Next, s.Queue = &newLine{2, "N"}, []newLine{{3, "Q"}}
			}))
			if err := changeShelves(t, s, c.change); c.refused {
				assert.ErrorContains(t, err, "has fields that this program does not know")
			} else {
				assert.NoError(t, err)
			}
		})
	}
}
