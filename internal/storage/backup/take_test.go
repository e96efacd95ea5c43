package backup

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// away is a cluster whose shards wait for node c until a time.
type away struct {
	Cluster
	until time.Time
}

func (away) Survey(context.Context) (Survey, error) { return Survey{Types: someHead.Types}, nil }

func (a away) Home(journal.Place) protocol.ShardRecord {
	if time.Now().Before(a.until) {
		return protocol.ShardRecord{State: protocol.Waiting, Source: sharding.Member{Node: "c"}}
	}
	return protocol.ShardRecord{State: protocol.Homed, Owner: sharding.Member{Node: "c"}}
}

func (away) Ask(_ context.Context, _ sharding.Member, r Request) (Page, error) {
	return Page{Type: r.Type, Shard: r.Shard, Last: true}, nil
}

// A backup waits out a restart, and never leaves a shard out.
func TestShardThatIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var file bytes.Buffer
		require.NoError(t, Take(t.Context(), away{until: time.Now().Add(patience / 2)}, &file, Options{}))
		file.Reset()
		err := Take(t.Context(), away{until: time.Now().Add(time.Hour)}, &file, Options{})
		assert.Zero(t, file.Len())
		assert.ErrorContains(t, err, "of cart is unavailable: it waits for node c")
	})
}

// Cursors of a node that has died keep nothing for good. The bubble fails if a goroutine stays.
func TestCursorsAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := NewOwner(nil)
		defer o.Close()
		read := func(_ context.Context, give func(Page) error) error { return give(Page{}) }
		for i := range byte(maxCursors) {
			require.NoError(t, o.cursors.begin(sharding.Incarnation{i}, read))
		}
		require.ErrorContains(t, o.cursors.begin(sharding.Incarnation{99}, read), "too many")
		<-time.After(cursorIdle + time.Second)
		_, err := o.cursors.next(t.Context(), sharding.Incarnation{1})
		require.ErrorIs(t, err, errNoCursor)
		assert.NoError(t, o.cursors.begin(sharding.Incarnation{99}, read))
	})
}

// blank is a cluster with one blank shard and one removed type.
type blank struct{ Cluster }

func (blank) Survey(context.Context) (Survey, error) {
	return Survey{
		Version: protocol.Version, Types: []Type{{Name: "cart", Shards: 1}},
		Blank: map[sharding.TypeName][]byte{"cart": {1}}, Removed: []sharding.TypeName{"jar"},
	}, nil
}

func TestCompressionIsOptIn(t *testing.T) {
	for compress, format := range map[bool]byte{false: formatPlain, true: formatCompressed} {
		var file bytes.Buffer
		var omitted sharding.TypeName
		o := Options{Compress: compress, OnOmitted: func(name sharding.TypeName) { omitted = name }}
		require.NoError(t, Take(t.Context(), blank{}, &file, o))
		assert.Equal(t, format, file.Bytes()[len(magic)])
		assert.EqualValues(t, "jar", omitted)
		r, err := NewReader(&file)
		require.NoError(t, err)
		assert.True(t, r.Head.Consistent)
	}
}
