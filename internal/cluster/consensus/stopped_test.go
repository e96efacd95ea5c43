package consensus

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// stoppedServer writes the files of a server. Its first entry creates a cluster, and each other one sets lease_ttl.
type stoppedServer struct {
	t   *testing.T
	dir string
	log *wal.WAL
}

func newStoppedServer(t *testing.T, last uint64) stoppedServer {
	s := stoppedServer{t: t, dir: t.TempDir()}
	require.NoError(t, os.Mkdir(filepath.Join(s.dir, "wal"), 0o700))
	log, err := wal.Open(filepath.Join(s.dir, "wal"), wal.WithSegmentSize(1024))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, log.Close()) })
	s.log = log
	var batch []*raft.Log
	for i := uint64(1); i <= last; i++ {
		batch = append(batch, s.entry(i, int64(1000+i)))
		if i%5 == 0 {
			require.NoError(t, log.StoreLogs(batch))
			batch = nil
		}
	}
	return s
}

func (s stoppedServer) entry(index uint64, ttl int64) *raft.Log {
	settings := protocol.Settings{LeaseTTL: ttl}
	e := &protocol.Entry{V: protocol.Version, Kind: protocol.KindConfigure, Term: 1}
	if index == 1 {
		e.Kind = protocol.KindCreateCluster
		e.CreateCluster = &protocol.CreateCluster{ClusterID: sharding.NewIncarnation(), Settings: settings}
	} else {
		e.Configure = &protocol.Configure{Settings: settings}
	}
	data, err := protocol.EncodeEntry(e)
	require.NoError(s.t, err)
	return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data}
}

// snapshot saves a state, and returns its file.
func (s stoppedServer) snapshot(state *metadata.State) string {
	store, err := raft.NewFileSnapshotStore(s.dir, keep, io.Discard)
	require.NoError(s.t, err)
	sink, err := store.Create(1, state.Index(), 1, raft.Configuration{}, 1, nil)
	require.NoError(s.t, err)
	data, err := state.Snapshot()
	require.NoError(s.t, err)
	require.NoError(s.t, snapshot(data).Persist(sink))
	return filepath.Join(s.dir, snapshotsDir, sink.ID(), "state.bin")
}

func (s stoppedServer) read() *metadata.State {
	state, err := ReadStopped(s.dir)
	require.NoError(s.t, err)
	return state
}

func TestReadStoppedSkipsReplacedEntries(t *testing.T) {
	s := newStoppedServer(t, 40)
	assert.EqualValues(t, 1040, s.read().Settings().LeaseTTL)
	require.NoError(t, s.log.DeleteRange(38, 40))
	require.NoError(t, s.log.StoreLog(s.entry(38, 7000)))
	assert.EqualValues(t, 38, s.read().Index())
	assert.EqualValues(t, 7000, s.read().Settings().LeaseTTL)
}

func TestReadStoppedContinuesFromAnIntactSnapshot(t *testing.T) {
	s := newStoppedServer(t, 100)
	older := s.snapshot(s.read())
	require.NoError(t, s.log.StoreLog(s.entry(101, 7000)))
	newer := s.snapshot(s.read())
	require.NoError(t, s.log.StoreLog(s.entry(102, 8000)))
	require.NoError(t, s.log.DeleteRange(1, 100))
	assert.EqualValues(t, 8000, s.read().Settings().LeaseTTL)

	require.NoError(t, os.WriteFile(newer, []byte("damaged"), 0o600))
	assert.EqualValues(t, 8000, s.read().Settings().LeaseTTL)
	require.NoError(t, os.Remove(older))
	state, err := ReadStopped(s.dir)
	require.Error(t, err)
	assert.False(t, state.Created())
}

func TestReadStoppedEndsAtDamage(t *testing.T) {
	s := newStoppedServer(t, 100)
	files, err := filepath.Glob(filepath.Join(s.dir, "wal", "*.wal"))
	require.NoError(t, err)
	content, err := os.ReadFile(files[0])
	require.NoError(t, err)
	at := bytes.Index(content, s.entry(8, 1008).Data)
	require.Positive(t, at)
	content[at+1] ^= 1
	require.NoError(t, os.WriteFile(files[0], content, 0o600))
	state, err := ReadStopped(s.dir)
	require.Error(t, err)
	assert.EqualValues(t, 1005, state.Settings().LeaseTTL, "the batch before")
}
