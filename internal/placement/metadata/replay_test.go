package metadata

import (
	"bytes"
	"compress/gzip"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// releasedLog is a log with what a release made of each entry. A file is a gzipped sequence of them.
type releasedLog struct {
	_       struct{} `cbor:",toarray"`
	Name    string
	Entries []struct {
		_           struct{} `cbor:",toarray"`
		Index, Term uint64
		Entry       []byte
		Code        string // of the Result
		Snapshot    uint32 // the CRC-32 of the snapshot after the entry
	}
}

// TestReleasedLogs replays what TestRecordLogs in internal/testkit/faultsim wrote at each release. If it fails,
// servers of that release and of this one would disagree. Put the change behind a cluster version, and never record a
// file again.
func TestReleasedLogs(t *testing.T) {
	files, err := filepath.Glob("testdata/*.logs.gz")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		compressed, err := os.ReadFile(file)
		require.NoError(t, err)
		reader, err := gzip.NewReader(bytes.NewReader(compressed))
		require.NoError(t, err)
		decoder := cbor.NewDecoder(reader)
		for {
			var log releasedLog
			err := decoder.Decode(&log)
			if errors.Is(err, io.EOF) {
				break
			}
			require.NoError(t, err)
			t.Run(filepath.Base(file)+"/"+log.Name, log.replay)
		}
	}
}

// replay applies the log on two servers, of which one often restarts from its snapshot.
func (l *releasedLog) replay(t *testing.T) {
	require.NotEmpty(t, l.Entries)
	for _, restarts := range []bool{false, true} {
		s := NewState(Mutations{})
		for n, want := range l.Entries {
			e, err := protocol.DecodeEntry(want.Entry)
			require.NoError(t, err)
			require.Equal(t, want.Code, s.Apply(want.Index, want.Term, e).Code, "entry %d, %s", want.Index, e.Kind)
			snapshot, err := s.Snapshot()
			require.NoError(t, err)
			require.Equal(t, want.Snapshot, crc32.ChecksumIEEE(snapshot), "after entry %d, %s", want.Index, e.Kind)
			if restarts && n%7 == 0 {
				require.NoError(t, s.Restore(snapshot))
			}
		}
	}
}
