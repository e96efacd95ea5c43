package projection

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/data/index/definition"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

func TestLongestKeyFitsAndFollowsItsEntity(t *testing.T) {
	parsed, err := definition.Parse("indexes.x", "a,b,c,-d")
	require.NoError(t, err)
	it := item{strings.Repeat("\x00", sharding.MaxEntityID), "cards", strings.Repeat("k", contract.MaxKey)}
	value := fmt.Appendf(nil, `{"a":%q,"b":%[1]q,"c":%[1]q,"d":%[1]q}`, strings.Repeat("x", 500))
	rows, err := (&Definition{Definition: parsed}).appendChange(nil, it, nil, value, true)
	require.NoError(t, err)
	rows = append(rows, markRow(1, it, time.Now()))
	require.Len(t, rows, 2)
	_, err = journal.CheckRows(rows)
	require.NoError(t, err)
	for _, r := range rows {
		id, _ := split.EntityOf(r)
		assert.Equal(t, it.id, id)
	}
	marked, _ := markIn(rows[1])
	assert.Equal(t, it, marked)
}

// An outage of an hour costs few calls, loses no mark, and leaves most of them in large batches.
func TestQueueDuringAnOutage(t *testing.T) {
	const marks = 50_000
	var q queue
	now, calls, delivered := time.Unix(0, 0), 0, 0
	for range marks {
		q.add(&mark{}, now)
	}
	for ; now.Unix() < 3600; now = now.Add(linger) {
		for b := q.take(now); b != nil; b = q.take(now) {
			calls++
			q.failed(b, io.EOF, now)
		}
	}
	assert.Less(t, calls, 2000)
	now, calls = now.Add(maxBackoff), 0
	for b := q.take(now); b != nil; b = q.take(now) {
		calls, delivered = calls+1, delivered+len(b.marks)
		q.succeeded()
	}
	assert.Equal(t, marks, delivered)
	assert.Less(t, calls, 2000)
}

// BenchmarkTurnWithoutDefinitions is what this package adds to each write of a type without an index or a feed.
func BenchmarkTurnWithoutDefinitions(b *testing.B) {
	var s Shard
	s.state.Store(&state{Set: &Set{}})
	b.ReportAllocs()
	for b.Loop() {
		t := s.Begin("a")
		t.Reserve()
		_ = t.CheckState(nil, nil)
		t.Changed(keeper.Changes{StateChanged: true})
		_ = t.Append(nil, nil, func([]journal.Row) error { return nil })
		t.End()
	}
}
