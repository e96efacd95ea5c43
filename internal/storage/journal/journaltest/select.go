package journaltest

import (
	"bytes"
	"cmp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
)

// selects checks the bounds, the order and the limits of queries.
func selects(t *testing.T, s journal.Store) {
	o := Own(t, s, journal.Place{Type: "cart", Shard: 1}, 1)
	at, err := o.Append([]journal.Row{
		row("a", "c", "x"), row("c", "c", "x"),
		row("b", "b", "1"), row("b", "c", "22"), row("b", "c\x00", "3"), row("b", "\xffd", "4"),
	})
	require.NoError(t, err)
	_, err = o.Rows(t.Context(), at, "b", nil, 1) // waits until the record is applied
	require.NoError(t, err)
	first, last := []byte("a"), []byte("\xffe")
	keys := bytes.Split([]byte("a b c d \xffd"), []byte(" "))
	for i, c := range []struct {
		query journal.Query
		want  string
	}{
		{journal.Query{From: first, To: last}, "12234"},
		{journal.Query{From: first, To: last, Reverse: true}, "43221"},
		{journal.Query{From: keys[2], To: keys[4]}, "223"},
		{journal.Query{From: keys[2], To: keys[4], Reverse: true}, "322"},
		{journal.Query{From: first, To: last, Limit: 2}, "122"},
		{journal.Query{From: first, To: last, Bytes: 2}, "122"},
		{journal.Query{From: first, To: last, Bytes: 2, Reverse: true}, "43"},
		{journal.Query{From: last, To: first}, ""},
		{journal.Query{Keys: keys}, "1224"},
		{journal.Query{Keys: keys, Bytes: 3}, "122"},
	} {
		c.query.Limit, c.query.Bytes = cmp.Or(c.query.Limit, 100), cmp.Or(c.query.Bytes, 100)
		rows, err := o.Select(t.Context(), "b", c.query)
		require.NoError(t, err)
		var got []byte
		for _, r := range rows {
			got = append(got, r.Value...)
		}
		assert.Equal(t, c.want, string(got), "query %d", i)
	}
}
