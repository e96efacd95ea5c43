package replica

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
)

// One short page gets past thousands of deleted entities. A few of them are listed, which bounds the time of a call.
func TestListOmitsDeletedEntities(t *testing.T) {
	s := open(t, "a", vfs.NewMem())
	defer s.Close()
	var rows []journal.Row
	for i := range 5000 {
		id := fmt.Sprintf("%04d", i)
		rows = append(rows, journal.Row{Entity: id, Key: []byte("m"), Value: []byte{}})
		for n := range i % 12 { // so that some are passed with a seek
			rows = append(rows, journal.Row{Entity: id, Key: []byte{"kv\xff"[i%3], byte(n)}, Value: []byte{}})
		}
		if i == 2500 || i == 4999 {
			rows = append(rows, journal.Row{Entity: id, Key: []byte("s"), Value: []byte{}})
		}
	}
	log := journaltest.Own(t, s, here, 1)
	defer log.Close()
	at, err := log.Append(rows)
	require.NoError(t, err)
	_, err = log.Rows(t.Context(), at, "", nil, 1)
	require.NoError(t, err)

	found, err := s.List(t.Context(), journal.Listing{
		Type: here.Type, First: here.Shard, Last: here.Shard, Limit: 10, Probe: []byte("s"), Fetch: []byte("m"),
		Omit: func([]byte) bool { return true },
	})
	require.NoError(t, err)
	probed := map[string]bool{}
	for _, e := range found {
		probed[e.ID] = e.Probed
	}
	assert.Equal(t, map[string]bool{
		"1024": false, "2049": false, "2500": true, "3525": false, "4550": false, "4999": true,
	}, probed)
}
