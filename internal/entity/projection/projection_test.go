package projection

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/index/definition"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

func TestLongestKeyFitsAndFollowsItsEntity(t *testing.T) {
	parsed, err := definition.Parse("indexes.x", "a,b,c,-d")
	require.NoError(t, err)
	it := item{strings.Repeat("\x00", sharding.MaxEntityID), "cards", strings.Repeat("k", contract.MaxKey)}
	value := fmt.Appendf(nil, `{"a":%q,"b":%[1]q,"c":%[1]q,"d":%[1]q}`, strings.Repeat("x", 500))
	rows, err := new(Type).appendChange(nil, &Definition{Definition: parsed}, it, nil, value, true)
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
			q.called(io.EOF)
			q.failed(b, io.EOF, now)
		}
	}
	assert.Less(t, calls, 2000)
	now, calls = now.Add(maxBackoff), 0
	for b := q.take(now); b != nil; b = q.take(now) {
		calls, delivered = calls+1, delivered+len(b.marks)
		q.called(nil)
	}
	assert.Equal(t, marks, delivered)
	assert.Less(t, calls, 2000)
}

// Good changes get past many refused ones, even if their IDs do not tell them apart. The calls stay bounded.
func TestQueueWithManyRefusals(t *testing.T) {
	for prefix, marks := range map[string]int{"": 1000, "other:": 50_000} {
		q, now, good := queue{burst: refusalBurst}, time.Unix(0, 0), map[*mark]bool{}
		for i := range marks {
			m := &mark{item: item{id: fmt.Sprint("tenant:", i)}}
			if i%(marks/20) == 0 {
				m.id, good[m] = prefix+m.id, true
			}
			q.add(m, now)
		}
		run := func(until int64) (calls int) {
			for ; now.Unix() < until; now = now.Add(linger / 5) {
				for b := q.take(now); b != nil; b = q.take(now) {
					calls++
					if slices.ContainsFunc(b.marks, func(m *mark) bool { return !good[m] }) {
						q.called(refusedError{io.EOF})
						q.failed(b, refusedError{io.EOF}, now)
						continue
					}
					q.called(nil)
					for _, m := range b.marks {
						delete(good, m)
					}
				}
			}
			return calls
		}
		run(5)
		assert.Empty(t, good, prefix)
		assert.LessOrEqual(t, run(65), int(time.Minute/refusalPause))
	}
}

// While the receiver accepts some calls, isolation never pauses: the clock stands still here.
func TestQueueDoesNotPauseBetweenSuccesses(t *testing.T) {
	q, now, good := queue{burst: refusalBurst}, time.Unix(0, 0), map[*mark]bool{}
	for i := range 11_000 {
		m := &mark{item: item{id: fmt.Sprintf("%c:%d", "abc"[i%3], i)}}
		good[m] = i%11 == 0
		q.add(m, now)
	}
	calls, delivered := 0, 0
	for b := q.take(now); b != nil; b = q.take(now) {
		calls++
		if slices.ContainsFunc(b.marks, func(m *mark) bool { return !good[m] }) {
			q.called(refusedError{io.EOF})
			q.failed(b, refusedError{io.EOF}, now)
			continue
		}
		q.called(nil)
		delivered += len(b.marks)
	}
	assert.Equal(t, 1000, delivered)
	assert.Empty(t, q.fragments)
	assert.Less(t, calls, 22_000)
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
