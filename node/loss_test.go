//go:build unix

package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// newDocuments returns boards with a feed, whose type gauge is a kv.
func newDocuments(t *testing.T) *boards {
	b := newBoards(newDesk(t), false, func(ty *config.Type) { ty.Feeds = map[string]any{"copy": "receive"} })
	configure := b.configure
	b.configure = func(c *Config) {
		configure(c)
		c.Types[2].Entity = builtin.KV
	}
	return b
}

// kvVersion runs a command of a kv, and returns 0 for a conflict.
func (b *boards) kvVersion(id, command, message string) uint64 {
	var r struct{ Version uint64 }
	require.NoError(b.t, json.Unmarshal([]byte(b.ask("gauge", id, command, message)), &r))
	return r.Version
}

// putAbove requires that a put gets a version above one that a caller holds.
func (b *boards) putAbove(id string, seen uint64) uint64 {
	b.t.Helper()
	version := b.kvVersion(id, "put", "1")
	assert.Greater(b.t, version, seen, id)
	assert.Less(b.t, version, uint64(1)<<53)
	assert.Zero(b.t, b.kvVersion(id, "cas", fmt.Sprintf(`{"version":%d,"put":2}`, seen)))
	return version
}

func TestKVVersionOutlivesItsEntity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newDocuments(t)
		b.open("a")
		seen := b.putAbove("lock", 0)
		_, err := client.Call(t.Context(), b.api(), spec.DeleteEntity,
			spec.DeleteRequest{Type: "gauge", ID: "lock", AcceptDataLoss: true})
		require.NoError(t, err)
		seen = b.putAbove("lock", seen)
		b.purge(spec.PurgeAllRequest{Type: "gauge", Prefix: "lock", AcceptDataLoss: true})
		m := b.all()[0]
		require.NoError(t, b.stop(m))
		b.start(m.cfg).becomesReady(t)
		assert.Equal(t, seen+1, b.kvVersion("lock", "cas", `{"version":0,"put":1}`))
	})
}

// A newer program has written the state, so the version that callers hold is unknown.
func TestKVVersionOutlivesAnUnreadableState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const seen = 1000
		b := newDocuments(t)
		put := func(s *builtin.KVState, _ *durable.Turn, doc builtin.Document) (builtin.KVReply, error) {
			*s = builtin.KVState{Version: seen, Doc: doc}
			return builtin.KVReply{}, nil
		}
		b.more = append(b.more, durable.New("newer", durable.Options[builtin.KVState]{Version: 2},
			durable.From[builtin.KVState](1, func(s builtin.KVState) builtin.KVState { return s }),
			durable.On(builtin.KVPut, put)))
		configure := b.configure
		b.configure = func(c *Config) {
			configure(c)
			c.Types[2].Entity = "newer"
		}
		m := b.open("a").all()[0]
		b.ask("gauge", "deleted", "put", "1")
		b.ask("gauge", "purged", "put", "1")
		require.NoError(t, b.stop(m))
		m.cfg.Types[2].Entity = builtin.KV
		require.NoError(t, os.Remove(m.dir.KindFile("gauge"))) // both are the same kind, in two versions
		b.start(m.cfg).becomesReady(t)

		_, err := client.Call(t.Context(), b.api(), spec.DeleteEntity,
			spec.DeleteRequest{Type: "gauge", ID: "deleted", AcceptDataLoss: true})
		require.NoError(t, err)
		b.putAbove("deleted", seen)
		b.purge(spec.PurgeAllRequest{Type: "gauge", Prefix: "purged", AcceptDataLoss: true})
		b.putAbove("purged", seen)
	})
}

func TestKVVersionOutlivesItsVolume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newDocuments(t)
		m := b.open("a", "b", "c").all()[0]
		shard, _ := m.data.ShardOf("gauge", "lock")
		require.NoError(t, m.admin.MoveShard(t.Context(), "gauge", shard, "c"))
		seen := b.putAbove("lock", 0)
		b.kill(b.nodes["c"])
		loss := spec.RecoverRequest{Type: "gauge", Shard: shard, AcceptDataLoss: true}
		accepted := func() bool { return client.Do(t.Context(), b.api(), spec.RecoverShard, loss) == nil }
		require.Eventually(t, accepted, patience, time.Second)
		require.Zero(t, b.kvVersion("lock", "get", "true"))
		b.putAbove("lock", seen)
	})
}

// One backup of the former cluster version is restored twice, each time into a cluster that was started earlier.
// Each bubble's clock starts at the same time.
func TestRestoreRaisesWhatCallersCompare(t *testing.T) {
	var file []byte
	var stamp string
	var epoch sharding.Epoch
	seen := map[string]uint64{"old": 0, "new": 0}
	for i, name := range []string{"production", "spare", "second spare"} {
		bubble.Run(t, name, func(t *testing.T) {
			b := newDocuments(t)
			if i == 0 {
				b.firstVersion = protocol.OldestPeer
				bubble.Sleep(5 * time.Second)
				b.open("a")
				seen["old"], file = b.putAbove("old", 0), b.backUp()
			} else {
				b.open("a")
				bubble.Sleep(time.Duration(i) * 20 * time.Second)
				require.NoError(t, b.api().Restore(t.Context(), bytes.NewReader(file)))
				assert.EqualValues(t, 1, b.kvVersion("old", "get", "true"), "a document keeps its version")
			}
			for id, version := range seen {
				seen[id] = b.putAbove(id, version)
			}
			require.NoError(t, b.write("ada", boardWrite{N: 1}))
			bubble.Sleep(2 * time.Second)
			assert.Greater(t, b.feed().FirstStamp, stamp)
			stamp = b.present(b.feed().FirstStamp)[0].Stamp
			granted := b.all()[0].data.Record("ticket", 0).Epoch
			assert.Greater(t, granted, epoch)
			epoch = granted
		})
	}
}

func TestRestoreWithAClockThatIsBehind(t *testing.T) {
	var file []byte
	var stamp string
	bubble.Run(t, "ahead", func(t *testing.T) {
		bubble.Sleep(time.Hour)
		b := newDocuments(t)
		b.open("a")
		bubble.Sleep(2 * time.Second)
		file, stamp = b.backUp(), b.feed().FirstStamp
	})
	for _, name := range []string{"behind", "still behind"} {
		bubble.Run(t, name, func(t *testing.T) {
			b := newDocuments(t)
			require.NoError(t, b.open("a").api().Restore(t.Context(), bytes.NewReader(file)))
			assert.Greater(t, b.feed().FirstStamp, stamp)
			file, stamp = b.backUp(), b.feed().FirstStamp
		})
	}
}

// A clock that was ahead has left its time in the versions. A later backup is restored twice, with correct clocks.
func TestRestoresAfterAClockWasAhead(t *testing.T) {
	var file []byte
	var seen uint64
	bubble.Run(t, "ahead", func(t *testing.T) {
		bubble.Sleep(time.Hour)
		b := newDocuments(t)
		b.open("a")
		file = b.backUp()
	})
	for i, name := range []string{"corrected", "spare", "second spare"} {
		bubble.Run(t, name, func(t *testing.T) {
			bubble.Sleep(time.Duration(i) * time.Minute)
			b := newDocuments(t)
			require.NoError(t, b.open("a").api().Restore(t.Context(), bytes.NewReader(file)))
			if i == 0 {
				file = b.backUp()
			}
			const laterWrites = 1_000_000
			seen = b.putAbove("lock", seen) + laterWrites
		})
	}
}
