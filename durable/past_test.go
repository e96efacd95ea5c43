package durable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/data/keeper"
)

// timelineOf parses states such as "1:a", which is release 1 writing a. The release r is a revert; - is no state.
func timelineOf(text string) (t timeline) {
	for word := range strings.FieldsSeq(text) {
		release, value, _ := strings.Cut(word, ":")
		s := saved{Release: strings.Replace(release, "r", keeper.ByRevert, 1)}
		if value != "-" {
			s.Sum = sumOf([]byte(value))
		}
		t = append(t, s)
	}
	return t
}

func TestStateBeforeARelease(t *testing.T) {
	for _, c := range []struct {
		name, states, release string
		target, other         int
	}{
		{"its last writer", "1:a 1:b 2:x 2:y", "2", 1, -1},
		{"untouched", "1:a 1:b", "2", 1, -1},
		{"created by it", "2:x 2:y", "2", -1, -1},
		{"deleted by it", "1:a 2:-", "2", 0, -1},
		{"changed since", "1:a 2:x 1:b", "2", 0, 2},
		{"replicas of both releases", "1:a 2:x 1:b 2:y", "2", 0, 2},
		{"a repeat keeps later writes", "1:a 2:x r:a 1:b", "2", 3, -1},
		{"a repeat after force", "1:a 2:x 1:b r:a 1:c", "2", 4, -1},
		{"deployed again", "1:a 2:x r:a 1:b 2:y", "2", 3, -1},
		{"undo of a revert", "1:a 2:x r:a", keeper.ByRevert, 1, -1},
		{"after that undo", "1:a 2:x r:a r:x", "2", 2, -1},
		{"it has also written the good state", "1:a 2:a 2:x r:a", "2", 3, -1},
	} {
		target, other := timelineOf(c.states).choose(keeper.DataRequest{Release: c.release})
		assert.Equal(t, [2]int{c.target, c.other}, [2]int{target, other}, c.name)
	}
}

// Thinning keeps the reach of the history and the state before each release, even while two releases alternate. Gaps
// grow with age.
func TestThinning(t *testing.T) {
	const minutes = 1440
	var states []saved
	random := rand.New(rand.NewPCG(1, 2))
	for minute := range int64(minutes) {
		release := fmt.Sprint(minute / 500)
		if minute > 1000 && minute < 1030 {
			release = fmt.Sprint(1 + random.IntN(2))
		}
		s := saved{Number: uint64(minute), Release: release, Replaced: minute * saveInterval, Sum: 1}
		states = append(states, s)
		if len(states) > maxSaved {
			i := leastNeeded(states)
			states = slices.Delete(states, i, i+1)
		}
	}
	for _, number := range []uint64{0, 499, 999, minutes - 2, minutes - 1} {
		assert.True(t, slices.ContainsFunc(states, func(s saved) bool { return s.Number == number }), number)
	}
	for i, s := range states[1:] {
		assert.LessOrEqual(t, s.Number-states[i].Number, 1+(minutes-states[i].Number)/5, "before %d", s.Number)
	}
}

func TestMetaRowHasTheLineage(t *testing.T) {
	for _, l := range []lineage{
		{}, {release: "größe"}, {written: 1 << 40}, {release: "1", written: 5},
		{unsaved: 1 << 63, revision: 7, origin: 9, edited: 11},
	} {
		e := &entity{meta: meta{Now: 7, Whole: 1}, extras: &extras{foldAt: l.written}}
		e.history.loadLineage(l)
		want := storedMeta{e.meta, l.written, l.release, l.unsaved, l.revision, l.origin, e.foldAt, l.edited}
		require.Equal(t, encodeOwn(want), e.metaRow().Value)
		var older meta // as earlier releases read it
		require.NoError(t, rowDecoding.Unmarshal(e.metaRow().Value, &older))
		require.Equal(t, e.meta, older)
	}
}
