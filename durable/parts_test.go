package durable

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// partStore has the rows of a part that is tested without an entity.
type partStore struct {
	keeper.Table
	keeper.Defaults
}

// commit stores the rows of a change.
func (s *partStore) commit(change func(*output)) {
	var out output
	change(&out)
	for _, r := range out.Rows {
		s.Write(r)
	}
}

func (s *partStore) from(key ...byte) []sharding.Row {
	rows, _ := s.Rows(key, 0)
	return rows
}

func TestOutboxAlone(t *testing.T) {
	var store partStore
	for number, id := range []string{"a", "a", "b"} {
		store.Write((&sending{number: uint64(number + 1), Type: "t", ID: id, Then: "done"}).row())
	}
	load := func(generation uint64) (o outbox) {
		for _, r := range store.from(rowOpen) {
			require.NoError(t, o.load(r, generation))
		}
		return o
	}
	o := load(1)
	first, other := o.begin(0), o.begin(0)
	assert.Equal(t, []*sending{o.get(1), o.get(3)}, []*sending{first, other})
	assert.Nil(t, o.begin(0), "a receiver has one batch in flight")

	o.answer(other, answer{}, true)
	assert.Equal(t, 2, o.unanswered())
	assert.Same(t, other, o.nextAnswer(0))
	store.commit(func(out *output) {
		o.discard(other, out)
		o.park(first, &retry{Tries: 1, Generation: 1}, out)
	})

	o = load(1)
	assert.Equal(t, 2, o.len())
	assert.Nil(t, o.begin(0), "the backoff is stored, and blocks the lane")
	assert.Same(t, o.get(1), o.begin(int64(firstBackoff)))
	o = load(2)
	assert.Same(t, o.get(1), o.begin(0), "it ends with the generation")
}

func TestRecordsAlone(t *testing.T) {
	const second = int64(time.Second)
	var store partStore
	var written, loaded records
	m, key := meta{Now: second}, recordKey(sharding.Incarnation{1}, 1)
	store.commit(func(out *output) { written.add(key, &record{Reply: []byte("r")}, 4*time.Second, false, &m, out) })
	assert.Equal(t, 5*second, m.Expire)

	loaded.load(store.from(rowRecord)[0].Key)
	rec, err := loaded.find(&store, key, 4*second)
	require.NoError(t, err)
	assert.Equal(t, "r", string(rec.Reply))
	rec, err = loaded.find(&store, key, 5*second)
	require.NoError(t, err)
	assert.Nil(t, rec, "it has expired")

	m.Now = m.Expire
	store.commit(func(out *output) { loaded.expire(&store, m.Now, time.Hour, &m, out) })
	assert.False(t, loaded.exist())
	assert.Equal(t, []sharding.Row{m.row()}, store.from())
	assert.Zero(t, m.Expire)
}

func TestHistoryAlone(t *testing.T) {
	var store partStore
	var written, loaded history
	at := present{now: int64(time.Hour), retention: time.Hour, active: true, version: 1}
	for _, release := range []string{"old", "new", "new"} {
		store.commit(func(out *output) { written.supersede(at, release, false, out) })
		at.state = []byte(release)
	}
	require.NoError(t, loaded.load(store.from(rowPast)[0].Value))
	require.Len(t, loaded.states(), 1, "a release saves its own states only once a minute")
	assert.Equal(t, "old", loaded.states()[0].Release)
	row, err := store.Row(pastKey(1))
	require.NoError(t, err)
	assert.Equal(t, versioned(1, []byte("old")), row)

	at.now = loaded.expires()
	store.commit(func(out *output) { loaded.expire(at, out) })
	assert.Zero(t, loaded.expires())
	assert.Empty(t, store.from())
	assert.Empty(t, store.from(sharding.Aside))
}

func TestLogAlone(t *testing.T) {
	var store partStore
	var written, loaded entityLog
	var m meta
	store.commit(func(out *output) {
		written.append(&work{appends: []json.RawMessage{[]byte("1"), []byte("2"), []byte("3")}, trim: 1}, &m, out)
		written.sweep(&m, out)
	})
	assert.Len(t, store.from(rowEvent), 2)

	require.NoError(t, loaded.load(store.from(rowLog)[0].Value))
	var page keeper.LogPage
	require.NoError(t, loaded.reader(&store, &kind{}, &m).readPage(&page, keeper.LogQuery{Limit: 1}))
	assert.Equal(t, []uint64{2, 3}, []uint64{page.First, page.Last})
	require.Len(t, page.Entries, 1)
	assert.Equal(t, "2", string(page.Entries[0].Value))

	var recovered meta
	require.NoError(t, loaded.recoverPositions(&store, 0, &recovered))
	assert.Equal(t, m, recovered)
}
