package backup

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func TestWhichPurgesFollowABackup(t *testing.T) {
	const began, hour = int64(1e12), int64(3_600_000)
	for name, c := range map[string]struct {
		written, purged, recorded int64 // after began, in ms; the first two by the entity's clock
		salvaged, follows         bool
	}{
		"later":                           {-hour, hour, hour, false, true},
		"earlier, and created again":      {-1, -2, -2, false, false},
		"recorded during the backup":      {1, -1, 2, false, false},
		"by a clock that is behind":       {-2, -1, -1000, false, true},
		"the entity's time stands still":  {hour, hour, 1, false, true},
		"it stands still, and is earlier": {hour, hour, -1, false, false},
		"set back before the purge":       {9 * hour, hour, hour, false, true},
		"set back after the purge":        {-1, 9 * hour, -hour, false, false},
		"old disks are salvaged":          {-9 * hour, -hour, -hour, true, true},
	} {
		p := Purge{Now: (began + c.purged) * 1e6, At: began + c.recorded}
		follows := p.follows(&Head{Began: began, Salvaged: c.salvaged}, keeper.Clock{Now: (began + c.written) * 1e6})
		assert.Equal(t, c.follows, follows, name)
	}
}

// The rows of an entity span pages, between which those of another shard come.
func TestRewriteAcrossPages(t *testing.T) {
	meta, err := cbor.Marshal(keeper.Clock{Now: 1, Created: 1})
	require.NoError(t, err)
	var file, rewritten bytes.Buffer
	w, err := NewWriter(&file, Head{ID: sharding.NewIncarnation(), Types: []Type{{Name: "t", Shards: 2}}})
	require.NoError(t, err)
	for _, key := range []string{"a1", "h", "m", "s", "\xffc1"} {
		for shard, id := range []cbor.ByteString{"ada", "bob"} {
			row := Row{Entity: id, Key: []byte(key), Value: meta}
			require.NoError(t, w.Add(Page{Type: "t", Shard: sharding.ShardID(shard), Rows: []Row{row}}))
		}
	}
	plain := []Row{{Entity: "no meta", Key: []byte("a"), Value: meta}}
	require.NoError(t, errors.Join(w.Add(Page{Type: "t", Last: true, Rows: plain}),
		w.Add(Page{Type: "t", Shard: 1, Last: true}), w.End()))

	purges := Purges{}
	purges.Add(NewPurge("t", "ada", keeper.Clock{Now: 2, Created: 1}, time.Unix(1, 0)),
		NewPurge("t", "bob", keeper.Clock{Now: 2, Created: 2}, time.Unix(1, 0)))
	require.NoError(t, Rewrite(&rewritten, &file, purges))
	r, err := NewReader(&rewritten)
	require.NoError(t, err)
	keys := map[cbor.ByteString][]string{}
	require.NoError(t, r.Each(func(p Page) error {
		for _, row := range p.Rows {
			keys[row.Entity] = append(keys[row.Entity], string(row.Key))
		}
		return nil
	}))
	assert.Equal(t, map[cbor.ByteString][]string{
		"ada": {"m"}, "bob": {"a1", "h", "m", "s", "\xffc1"}, "no meta": {"a"},
	}, keys)
}

// The command and the node must agree on the hold, although only the command may know of the purge.
func TestPurgedWorkNeedsNoHold(t *testing.T) {
	clock, err := cbor.Marshal(keeper.Clock{Now: 1, Created: 1}) // it is also an alarm for that time
	require.NoError(t, err)
	var file bytes.Buffer
	w, err := NewWriter(&file, Head{ID: sharding.NewIncarnation(), Types: []Type{{Name: "t", Shards: 1}}})
	require.NoError(t, err)
	rows := []Row{{Entity: "ada", Key: []byte("a1"), Value: clock}, {Entity: "ada", Key: []byte("m"), Value: clock}}
	require.NoError(t, errors.Join(w.Add(Page{Type: "t", Last: true, Rows: rows}), w.End()))
	needsHold := func(purges Purges) bool {
		r, err := NewReader(bytes.NewReader(file.Bytes()))
		require.NoError(t, err)
		r.Erase(purges)
		require.NoError(t, r.Each(func(Page) error { return nil }))
		return r.NeedsHold(time.Unix(9, 0), nil)
	}
	purges := Purges{}
	assert.True(t, needsHold(purges))
	purges.Add(NewPurge("t", "ada", keeper.Clock{Now: 2, Created: 1}, time.Unix(1, 0)))
	assert.False(t, needsHold(purges))
}
