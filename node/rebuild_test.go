//go:build unix

package node

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"io"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
	"github.com/droverhq/drover/worker"
)

// salvageWithLog salvages the data_dir of a stopped node. It has only built-in strategies.
func salvageWithLog(t *testing.T, m *member) io.Reader {
	store, err := pebblestore.OpenStopped(filepath.Join(m.cfg.DataDir, pebblestore.DirName))
	require.NoError(t, err)
	defer store.Close()
	state, err := consensus.ReadStopped(filepath.Join(m.cfg.DataDir, datadir.RaftDir))
	require.NoError(t, err)
	s, err := backup.NewSalvage([]*pebblestore.Stopped{store}, backup.StoppedLog{State: state})
	require.NoError(t, err)
	s.UseLog(m.cfg.Sharding.LeaseTTL, func(backup.Strategy) ([]byte, []trust.Signature, error) { return nil, nil, nil })
	assert.Empty(t, s.Warnings)
	assert.Empty(t, s.Storeless())
	var file bytes.Buffer
	require.NoError(t, s.Write(t.Context(), &file))
	return &file
}

func (m *member) pinOf(name sharding.TypeName, shard uint32) (node sharding.NodeID) {
	m.raft.ViewState(func(s *metadata.State) { node = s.Type(name).RequestedPin(shard) })
	return node
}

func (m *member) strategyOf(t *testing.T, name sharding.TypeName) string {
	active, err := m.strategies.Active(t.Context(), name)
	require.NoError(t, err)
	return active.Source
}

// What an operator has changed replaces the files' values, even if the log no longer knows those.
func TestASalvageKeepsWhatTheLogHas(t *testing.T) {
	start := func(t *testing.T) (*fleet, *member) {
		f := newFleetWithBuiltins(t)
		poller := f.withPoller("a").Types[1]
		poller.Worker.Named = true
		c := f.replicating("a")
		c.Tags = map[string]string{"region": "eu"}
		kv := c.Types[0]
		kv.Standby, kv.MinReplicas = 0, 1
		kv.Require, kv.Strategy = "region", "builtin:hash"
		c.Types = append(c.Types[:0], kv, poller)
		a := f.start(c)
		f.settled()
		return f, a
	}
	for name, end := range map[string]func(*fleet, *member){
		"crash":    func(f *fleet, _ *member) { f.crashAll() },
		"shutdown": func(f *fleet, m *member) { require.NoError(f.t, f.stop(m)) },
	} {
		var file io.Reader
		var names []backup.Name
		bubble.Run(t, name, func(t *testing.T) {
			f, a := start(t)
			a.put(t, "x", 10)
			a.clusterSet(t, "type.kv.require", "region=eu")
			module, _, _ := strategies.Builtin("rendezvous")
			_, _, err := a.strategies.Swap(t.Context(), swap.Request{Type: "kv", Module: module, Source: "other"})
			require.NoError(t, err)
			require.NoError(t, a.raft.Commit(t.Context(), coordinator.PinShard{Type: "kv", Node: "a"}))
			a.editPollers(t, protocol.EditNames{
				Put:   []protocol.NamedShard{{Name: "n1", Data: []byte("1")}, {Name: "n2", Require: "zone=west"}},
				Pause: []string{"n1"},
			})
			names = a.pollerNames(t)
			end(f, a)
			file = salvageWithLog(t, a)
		})
		require.NotNil(t, file)
		bubble.Run(t, "after a "+name, func(t *testing.T) {
			_, a := start(t)
			require.NoError(t, a.backups.Restore(t.Context(), file))
			assert.Equal(t, names, a.pollerNames(t))
			want := map[string]string{"crash": "region=eu", "shutdown": "region,region=eu"} // the files were unknown
			assert.Equal(t, want[name], a.clusterSettings(t)["type.kv.require"])
			assert.Equal(t, "other", a.strategyOf(t, "kv"))
			assert.EqualValues(t, "a", a.pinOf("kv", 0))
		})
	}
}

func inOneRegion(t *testing.T, change func(*Config)) (*fleet, *member) {
	f, nodes := inRegions(t, func(c *Config) {
		c.Types[0].Standby, c.Types[1].Standby = 0, 0
		change(c)
	}, "eu")
	return f, nodes[0]
}

func TestARestoreKeepsThePinsThatFit(t *testing.T) {
	var file bytes.Buffer
	bubble.Test(t, func(t *testing.T) {
		f, _ := inRegions(t, func(c *Config) { c.Types[0].Shards, c.Types[1].Shards = 2, 2 }, "eu", "eu")
		m := f.leader()
		pins := []coordinator.PinShard{
			{Type: "kv", Node: "a"}, {Type: "kv", Shard: 1, Node: "b"}, {Type: "notes", Node: "a"},
		}
		for _, pin := range pins {
			require.NoError(t, m.raft.Commit(t.Context(), pin))
		}
		require.NoError(t, m.backups.Backup(t.Context(), &file, true))
	})
	bubble.Test(t, func(t *testing.T) {
		_, a := inOneRegion(t, func(c *Config) { c.Types[0].Shards, c.Types[1].Shards = 2, 3 })
		require.NoError(t, a.backups.Restore(t.Context(), &file))
		assert.EqualValues(t, "a", a.pinOf("kv", 0))
		assert.Empty(t, a.pinOf("kv", 1), "the cluster lacks its node")
		assert.Empty(t, a.pinOf("notes", 0), "the shard has other keys")
	})
}

// The worker has joined before the restore, and already runs the numbered shards.
func TestNoWorkerRunsAShardDuringAHold(t *testing.T) {
	for name, named := range map[string]bool{"named": true, "numbered": false} {
		start := func(t *testing.T) (*fleet, *member) {
			f := newFleetWithBuiltins(t)
			c := f.withPoller("a")
			c.Types[1].Worker.Named, c.Types[1].Shards = named, 2
			a := f.start(c)
			bubble.Sleep(10 * time.Second)
			return f, a
		}
		var file bytes.Buffer
		bubble.Test(t, func(t *testing.T) {
			_, a := start(t)
			if named {
				a.editPollers(t, protocol.EditNames{Put: []protocol.NamedShard{{Name: "n1"}, {Name: "n2"}}})
			}
			require.NoError(t, a.backups.Backup(t.Context(), &file, true))
		})
		bubble.Run(t, name, func(t *testing.T) {
			f, a := start(t)
			var running, starts atomic.Int32
			count := func(c *worker.Config) {
				c.Handle = func(ctx context.Context, _ *worker.Shard) error {
					starts.Add(1)
					running.Add(1)
					defer running.Add(-1)
					<-ctx.Done()
					return nil
				}
			}
			f.startPoller("w1", "east", count)
			bubble.Sleep(30 * time.Second)
			before := starts.Load()
			require.NoError(t, a.backups.RestoreHeld(t.Context(), &file))
			f.startPoller("w2", "east", count)
			bubble.Sleep(3 * time.Minute)
			assert.Zero(t, running.Load())
			assert.Equal(t, before, starts.Load())

			require.NoError(t, client.Do(t.Context(), a.api(t), spec.Release, spec.None{}))
			bubble.Sleep(20 * time.Second)
			assert.EqualValues(t, 2, running.Load())
		})
	}
}

func TestEpochsRiseInARebuiltCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		epochOfNewCluster := func() sharding.Epoch {
			f, a := inOneRegion(t, func(c *Config) { c.Types[0].Shards = 1 })
			a.put(t, "x", 1)
			epoch := a.data.Record("kv", 0).Epoch
			require.NoError(t, f.stop(a))
			bubble.Sleep(time.Second)
			return epoch
		}
		first := epochOfNewCluster()
		assert.Greater(t, epochOfNewCluster(), first+1000)
	})
}

// The second strategy refuses the restore, after the rules and the first one are in force.
func TestARefusedRestoreUndoesItsSettings(t *testing.T) {
	files := func(c *Config) {
		c.Types[0].Require, c.Types[0].Strategy, c.Types[1].Strategy = "region", "builtin:hash", "builtin:hash"
	}
	var file bytes.Buffer
	bubble.Test(t, func(t *testing.T) {
		_, a := inOneRegion(t, files)
		a.clusterSet(t, "type.kv.require", "region=eu")
		a.clusterSet(t, "type.notes.prefer", "name=a")
		a.clusterSet(t, "lease_ttl", "9s")
		builtin, _, _ := strategies.Builtin("rendezvous")
		module := append(bytes.Clone(builtin), 0, 2, 1, 'x') // a custom section makes it the user's own
		for _, name := range []sharding.TypeName{"kv", "notes"} {
			_, _, err := a.strategies.Swap(t.Context(), swap.Request{Type: name, Module: module, Source: "policy.wasm"})
			require.NoError(t, err)
		}
		require.NoError(t, a.backups.Backup(t.Context(), &file, true))
	})
	bubble.Test(t, func(t *testing.T) {
		public := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
		_, a := inOneRegion(t, func(c *Config) {
			files(c)
			c.Types[1].SigningKeys = []string{base64.StdEncoding.EncodeToString(public)}
		})
		before := a.clusterSettings(t)
		require.ErrorContains(t, a.backups.Restore(t.Context(), &file), "for notes")
		assert.Equal(t, before, a.clusterSettings(t))
		assert.Equal(t, "builtin:hash", a.strategyOf(t, "kv"))
	})
}

func TestABackupOverHTTPIsEncrypted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		key, err := age.GenerateHybridIdentity()
		require.NoError(t, err)
		_, a := inOneRegion(t, func(c *Config) { c.BackupRecipients = []string{key.Recipient().String()} })
		a.put(t, "x", 10)
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost,
			"http://"+a.addr.HTTP+"/cluster/backup", nil)
		require.NoError(t, err)
		response, err := bubble.Client(t).Do(request)
		require.NoError(t, err)
		defer response.Body.Close()
		file, err := io.ReadAll(response.Body)
		require.NoError(t, err)

		_, err = backup.NewReader(bytes.NewReader(file))
		require.ErrorIs(t, err, backup.ErrEncrypted)
		r, err := backup.NewReader(backup.Decrypt(bytes.NewReader(file), key))
		require.NoError(t, err)
		require.NoError(t, r.Each(func(backup.Page) error { return nil }))
		assert.Positive(t, r.Rows)
	})
}

// Without a schedule, the records come from a later backup. They spare an entity that was created again.
func TestALaterBackupRecordsPurges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).open("a")
		d.run("1", "ada", "1", "again", "2", "other", "3")
		first := d.backUp()
		require.NoError(t, d.purgeThrough(d.all()[0], "again"))
		d.ask("ticket", "again", "write", "4")
		second := d.backUp()
		bubble.Sleep(time.Second)
		require.NoError(t, d.purgeThrough(d.all()[0], "ada"))
		d.ask("ticket", "again", "write", "5")

		dir := t.TempDir()
		place, err := location.New(dir, "")
		require.NoError(t, err)
		for range 2 {
			r, err := backup.NewReader(bytes.NewReader(d.backUp()))
			require.NoError(t, err)
			r.CollectPurges()
			require.NoError(t, r.Each(func(backup.Page) error { return nil }))
			require.NoError(t, place.RecordPastPurges(t.Context(), &r.Summary))
		}
		records, _ := filepath.Glob(filepath.Join(dir, "*"))
		assert.Len(t, records, 1)
		purges, err := place.Purges(t.Context(), "")
		require.NoError(t, err)

		statesAfter := func(file []byte, node string) map[string]string {
			var erased bytes.Buffer
			require.NoError(t, backup.Rewrite(&erased, bytes.NewReader(file), purges))
			d.shutDown()
			d.open(node)
			require.NoError(t, d.api().Restore(t.Context(), &erased))
			return d.states("ticket")
		}
		assert.Equal(t, map[string]string{"other": "3"}, statesAfter(first, "b"))
		assert.Equal(t, map[string]string{"other": "3", "again": "4"}, statesAfter(second, "c"))
	})
}
