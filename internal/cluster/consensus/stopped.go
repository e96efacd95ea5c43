package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// A salvage reads the files of a server that may be damaged, on a disk that may be read-only. Raft's stores repair
// what they open, and refuse damage. So this file reads the newest intact snapshot itself, and then the entries that
// follow it, up to the first that is missing. It needs neither the log's index nor a lock.
//
// The last entries may be uncommitted. They count, as they would if this server had won an election.

// ReadStopped returns the latest state in a server's directory, and changes no file. With an error it returns the
// state before the damage. That is empty if nothing is readable.
func ReadStopped(dir string) (*metadata.State, error) {
	walDir := filepath.Join(dir, "wal")
	m, _ := marks{filepath.Join(walDir, markName), filepath.Join(dir, markCopy)}.read() // one copy is enough
	r := replay{dir: walDir, files: segment.NewFiler(walDir, logVFS())}
	r.loadSnapshot(filepath.Join(dir, snapshotsDir))
	err := r.applyLog()
	if err == nil && r.last < m.entry {
		err = damaged(walDir, "entry %d cannot be read, and the log went up to entry %d at least", r.last+1, m.entry)
	}
	return r.state, err
}

// replay rebuilds the state of a stopped server.
type replay struct {
	dir   string // of the log
	files *segment.Filer
	state *metadata.State
	last  uint64 // the index of the latest entry that state covers, including raft's own entries
}

// loadSnapshot begins with the newest intact snapshot, or else with an empty state. If the log does not reach back
// that far, applyLog reports it.
func (r *replay) loadSnapshot(dir string) {
	r.state = metadata.NewState(metadata.Mutations{})
	found, _ := os.ReadDir(dir)
	for _, f := range found {
		state, index, err := readSnapshot(filepath.Join(dir, f.Name()))
		if err == nil && index > r.last {
			r.state, r.last = state, index
		}
	}
}

// readSnapshot reads one directory of a raft.FileSnapshotStore.
func readSnapshot(dir string) (_ *metadata.State, index uint64, _ error) {
	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	text, metaErr := os.ReadFile(filepath.Join(dir, "meta.json"))
	data, dataErr := os.ReadFile(filepath.Join(dir, "state.bin"))
	if err := cmp.Or(metaErr, dataErr, json.Unmarshal(text, &meta)); err != nil {
		return nil, 0, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, _ = sum.Write(data) // a hash never fails
	if !slices.Equal(sum.Sum(nil), meta.CRC) {
		return nil, 0, errors.New("the checksum is wrong")
	}
	state := metadata.NewState(metadata.Mutations{})
	return state, meta.Index, state.Restore(data)
}

// applyLog applies the files in the order of their creation. A later file replaces all entries from its first one on.
func (r *replay) applyLog() error {
	firstOf, err := r.files.List()
	if err != nil {
		return err
	}
	ids := slices.Sorted(maps.Keys(firstOf))
	for i, id := range ids {
		end := uint64(math.MaxUint64)
		for _, later := range ids[i+1:] {
			end = min(end, firstOf[later])
		}
		if end <= r.last+1 {
			continue
		}
		if err := r.applyFile(types.SegmentInfo{ID: id, BaseIndex: firstOf[id]}, end); err != nil {
			return err
		}
	}
	return nil
}

// applyFile applies the intact entries of a file that come before end.
func (r *replay) applyFile(s types.SegmentInfo, end uint64) error {
	if s.BaseIndex > r.last+1 {
		return damaged(r.dir, "the entries %d to %d cannot be read", r.last+1, s.BaseIndex-1)
	}
	f, err := os.Open(filepath.Join(r.dir, segment.FileName(s)))
	if err != nil {
		return err
	}
	defer f.Close()
	intact, _, err := readBatches(newBatches(f, s.BaseIndex)) // DumpSegment verifies no checksum
	if err != nil {
		return err
	}
	end = min(end, s.BaseIndex+uint64(len(intact)))
	if end <= r.last+1 {
		return nil
	}
	// With a limit, DumpSegment would drop the whole batch that contains it.
	return r.files.DumpSegment(s.BaseIndex, s.ID, r.last, 0, func(_ types.SegmentInfo, e types.LogEntry) (bool, error) {
		err := r.apply(e.Data)
		return r.last+1 < end, err
	})
}

func (r *replay) apply(data []byte) error {
	var l raft.Log
	if err := new(wal.BinaryCodec).Decode(slices.Clone(data), &l); err != nil { // the caller reuses data
		return fmt.Errorf("log entry %d is damaged: %w", r.last+1, err)
	}
	if l.Type == raft.LogCommand {
		e, err := protocol.DecodeEntry(l.Data)
		if err != nil {
			return fmt.Errorf("log entry %d cannot be read by this release: %w", l.Index, err)
		}
		r.state.Apply(l.Index, l.Term, e)
	}
	r.last = l.Index
	return nil
}
