package idempotency

import (
	"bytes"
	"reflect"
	"testing"
	"testing/quick"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/rows/rowstest"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// JSON is identified by its value, and any other payload by its bytes.
func TestFingerprint(t *testing.T) {
	first := Fingerprint([]byte("\x01" + `{"put":{"a":1,"b":2}}`))
	require.Equal(t, first, Fingerprint([]byte("\x01"+`{"put": {"b":2, "a":1}}`)))
	require.NotEqual(t, first, Fingerprint([]byte("\x01"+`{"put":{"a":2,"b":1}}`)))
	for _, payload := range [][]byte{nil, wire.Command("add", []byte{1})} {
		require.Equal(t, xxhash.Sum64(payload), Fingerprint(payload))
	}
}

// The filter has every key that was added, and few others, until it turns itself off.
func TestFilter(t *testing.T) {
	var f filter
	key := func(i int) []byte { return rows.NumberedKey(rows.KeyIdempotency, uint64(i)) }
	const n = 100_000
	for i := range n {
		f.add(key(i))
	}
	others := 0
	for i := range n {
		if !f.mayHave(key(i)) {
			t.Fatalf("key %d is missing", i)
		}
		if f.mayHave(key(n + i)) {
			others++
		}
	}
	assert.Less(t, others, n/50)
	for i := range 2 * n {
		f.add(key(n + i))
	}
	assert.True(t, f.off && f.layers == nil)
}

func TestRecordsAlone(t *testing.T) {
	const second = int64(time.Second)
	var store rowstest.Store
	var written, loaded Records
	m, key := rows.Meta{Now: second}, Key(sharding.Incarnation{1}, 1)
	store.Commit(func(out *rows.Output) {
		written.Add(key, &Record{Reply: []byte("r")}, 4*time.Second, false, &m,
			out)
	})
	assert.Equal(t, 5*second, m.NextExpiry)

	loaded.Load(store.From(rows.KeyIdempotency)[0].Key)
	rec, err := loaded.Find(&store, key, 4*second)
	require.NoError(t, err)
	assert.Equal(t, "r", string(rec.Reply))
	rec, err = loaded.Find(&store, key, 5*second)
	require.NoError(t, err)
	assert.Nil(t, rec, "it has expired")

	m.Now = m.NextExpiry
	store.Commit(func(out *rows.Output) { loaded.Expire(&store, m.Now, time.Hour, &m, out) })
	assert.False(t, loaded.Exist())
	assert.Equal(t, []sharding.Row{m.Row()}, store.From())
	assert.Zero(t, m.NextExpiry)
}

func TestRecordIsWrittenAsByTheLibrary(t *testing.T) {
	key := []byte{rows.KeyIdempotency}
	own := func(r Record) sharding.Row { return r.row(key) }
	library := func(r Record) sharding.Row { return rows.Put(key, r) }
	usual := func(sum, canonical, logAfter uint64, until uint32, reply []byte) bool {
		r := Record{PayloadHash: sum, Expiry: int64(until), Reply: reply, Canonical: canonical, LogAfter: logAfter}
		r.Link, r.Echo, r.Order = []byte("link")[:logAfter%5], []byte("echo")[:sum%5], []byte("order")[:until%5]
		return reflect.DeepEqual(library(r), own(r))
	}
	require.NoError(t, quick.Check(usual, nil))
	for _, r := range []Record{{}, {Expiry: -1}, {ErrorText: "no"}, {Refused: &wire.Refusal{Code: "no"}}} {
		require.Equal(t, library(r), own(r))
	}
	require.Equal(t, 10, reflect.TypeFor[Record]().NumField(), "record.row has to write a new field")
}

func TestWhatARetryGets(t *testing.T) {
	var store rowstest.Store
	var records Records
	var m rows.Meta
	client, payload := sharding.Incarnation{1}, wire.JSONCommand("add", []byte("1"))
	run := func(seq uint64, reply []byte, err error, committed bool) {
		if rec, final := NewRecord(payload, reply, err, committed); final {
			chain := len(reply) >= rows.MinDeltaBytes
			store.Commit(func(out *rows.Output) { records.Add(Key(client, seq), &rec, time.Hour, chain, &m, out) })
		}
	}
	retry := func(seq uint64, payload []byte) (out rows.Output) {
		require.True(t, records.Replay(&store, client, seq, payload, 0, &out))
		return out
	}
	large := func(end byte) []byte { return append(bytes.Repeat([]byte("text"), 1000), end) }
	run(1, large(1), nil, true)
	run(2, large(2), nil, true)
	run(3, nil, wire.NewRefusal("no", "never"), false)
	run(4, nil, wire.KeepChanges(assert.AnError), true)
	run(5, nil, assert.AnError, false)

	assert.Equal(t, large(1), retry(1, payload).Reply)
	assert.Equal(t, large(2), retry(2, wire.JSONCommand("add", []byte(" 1"))).Reply)
	assert.Equal(t, &sharding.EntityError{Code: "no", Text: "never"}, retry(3, payload).Err)
	assert.EqualError(t, retry(4, payload).Err, assert.AnError.Error())
	assert.ErrorIs(t, retry(1, wire.JSONCommand("add", []byte("2"))).Err, sharding.ErrBadMessage)
	assert.False(t, records.Replay(&store, client, 5, payload, 0, &rows.Output{}), "a failure runs again")
	assert.False(t, records.Replay(&store, client, 1, payload, int64(time.Hour), &rows.Output{}), "it has expired")

	clean, _ := Scrub(store.From(Key(client, 2)...)[0])
	store.Write(clean)
	assert.Equal(t, keeper.CodePurged, wire.RefusalOf(retry(2, payload).Err).Code)
}
