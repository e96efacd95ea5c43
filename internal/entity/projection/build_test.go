package projection

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// soleOwner owns a shard for good.
type soleOwner struct{ Owner }

func (soleOwner) AwaitLease(context.Context) (mayServe, owns bool) { return true, true }
func (soleOwner) Leaving() bool                                    { return false }
func (soleOwner) Ended() bool                                      { return false }
func (soleOwner) Serves(string) bool                               { return true }
func (soleOwner) Opened()                                          {}
func (soleOwner) Appended([]journal.Row)                           {}

// jsonSource has states that are JSON. Its next conversion first calls hook.
type jsonSource struct {
	keeper.Source
	hook func()
}

func (s *jsonSource) IndexedJSON(state []byte) []byte {
	if hook := s.hook; hook != nil {
		s.hook = nil
		hook()
	}
	return state
}

// A turn between the read and the write of a build's step leaves exactly the turn's row, also if its key is unchanged.
func TestTurnDuringABuild(t *testing.T) {
	for next, want := range map[string]string{`{"n":2}`: `{"n":2}`, `{"n":1,"other":1}`: `{"n":1}`} {
		var s *Shard
		noLayout, source := func() *layout.Layout { return nil }, &jsonSource{}
		typ := NewType(Config{
			NewKeeper: func() sharding.Keeper { return nil }, Layout: noLayout,
			Shard: func(sharding.ShardID) *Shard { return s },
		})
		typ.Close() // the test takes the steps
		typ.source = source
		cfg := &shardlog.Config{Wall: time.Now, Layout: noLayout}
		log := shardlog.New(t.Context(), cfg, journal.NewMemory(), 0, 1, soleOwner{})
		s = typ.NewShard(t.Context(), 0, log, soleOwner{})
		h, err := s.acquire(t.Context())
		require.NoError(t, err)
		write := func(old, state string) {
			turn := s.Begin("a")
			defer turn.End()
			turn.Changed(keeper.Changes{StateChanged: true, OldState: []byte(old), State: []byte(state)})
			rows := []journal.Row{{Entity: "a", Key: []byte(keeper.StateKey), Value: []byte("\x01" + state)}}
			commit := func(rows []journal.Row) error { return h.Write(t.Context(), rows...) }
			require.NoError(t, turn.Append(h.Journal(), rows, commit))
		}
		write("", `{"n":1}`)
		logged := protocol.Projection{Key: "indexes.x", Spec: `{ by = ["n"], show = ["n"] }`, Number: 1, Since: 1}
		set, err := NewSet(protocol.Projections{Revision: 1, All: []protocol.Projection{logged}})
		require.NoError(t, err)
		typ.Define(set)
		source.hook = func() { write(`{"n":1}`, next) }
		for s.hasWork() {
			require.NoError(t, s.step())
		}
		r, err := typ.Find(t.Context(), Request{Index: 1, Shards: []Share{{}}, To: index.End(nil), Limit: 10})
		require.NoError(t, err)
		require.Len(t, r.Matches, 1)
		assert.Equal(t, want, string(r.Matches[0].Shown))
	}
}

func (jsonSource) StateVersion() int { return 1 }

func (jsonSource) Schema() string { return "" }

func (jsonSource) Upgrade([]byte, string, []contract.Item) keeper.Upgrading {
	return keeper.Upgrading{}
}
