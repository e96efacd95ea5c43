package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (s *site) setBatched(entity, value string) {
	s.step(Appended{Place: here, Epoch: s.m.shards[here].owner.epoch, Rows: row(entity, value), Batched: true})
}

// Batched records leave together, at a flush or a tick, and commit only then.
func TestBatch(t *testing.T) {
	for _, flush := range []Event{Flush{}, Ticked{}} {
		a, b, _ := pair(t)
		before := a.committed
		a.setBatched("x", "2")
		a.setBatched("y", "3")
		require.Empty(t, a.out)
		require.Empty(t, a.log)
		require.True(t, a.m.Busy())
		a.step(flush)
		require.Len(t, a.out, 1)
		require.Len(t, a.out[0].Message.Records, 2)
		require.Equal(t, before, a.committed)
		talk(a, b)
		require.Equal(t, before+2, a.committed)
		require.Equal(t, map[string]string{"x": "2", "y": "3"}, a.rows)

		a.wait(50 * time.Millisecond)
		require.Empty(t, a.out, "the next record may yet tell the standby of the commit")
		a.wait(50 * time.Millisecond)
		talk(a, b)
		require.Equal(t, a.rows, b.rows)
	}
}

func TestLostDiskDiscardsBatch(t *testing.T) {
	a, _, _ := pair(t)
	a.setBatched("x", "2")
	require.Equal(t, []Command{Ended{Place: here, Lost: true}}, a.m.Step(a.now, Lost{}))
	require.Empty(t, a.m.Step(a.now, Flush{}))
}

// A committed record that is not applied yet delays only the reads of its own entity.
func TestLastChange(t *testing.T) {
	a, b, _ := pair(t)
	a.set("y", "2")
	committed := a.end()
	a.setBatched("z", "3") // the next flush applies y
	talk(a, b)
	require.Equal(t, committed, a.committed)
	require.NotContains(t, a.rows, "y")
	for entity, want := range map[string]Position{"x": 0, "y": committed, "z": 0} {
		require.Equal(t, want, a.m.LastChange(here, 1, entity), entity)
	}
	a.step(Flush{})
	require.Equal(t, "2", a.rows["y"])
	require.Zero(t, a.m.LastChange(here, 1, "y"))
}
