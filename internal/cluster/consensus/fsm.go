package consensus

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
)

// fsm is raft's view of the machine: it passes everything to the owner and waits.
type fsm struct{ p *Plane }

// Apply implements raft.FSM.
func (f fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. An entry that does not decode was written by a
// release that this one must not run beside, or is damaged: nothing is applied from there
// on, so that the state does not part from the others' (I9), and Config.Fatal ends the node.
func (f fsm) ApplyBatch(logs []*raft.Log) []any {
	done := make(chan struct{})
	last := len(logs) - 1 // of the machine's
	for last >= 0 && logs[last].Type != raft.LogCommand {
		last--
	}
	queued := f.p.inbox.Put(item{call: func() {
		defer close(done)
		for i, l := range logs {
			if l.Type == raft.LogConfiguration {
				f.p.configured.note(l.Index, raft.DecodeConfiguration(l.Data))
			}
			if l.Type != raft.LogCommand || f.p.broken {
				continue
			}
			e, err := protocol.DecodeEntry(l.Data)
			if err != nil {
				f.p.broken = true
				f.p.step(coordinator.Deposed{})
				f.p.cfg.Fatal(unreadable(l, err))
				return
			}
			f.p.step(coordinator.Committed{Index: l.Index, Term: l.Term, Entry: e, More: i < last})
			f.p.applied.Store(l.Index)
			f.p.compaction.count(l)
		}
	}})
	if queued {
		<-done
	}
	return make([]any, len(logs))
}

// unreadable tells an entry of another release from one that is damaged: a release reads every version up to its own.
func unreadable(l *raft.Log, err error) error {
	if errors.Is(err, protocol.ErrVersion) || errors.Is(err, protocol.ErrUnknownKind) {
		return fmt.Errorf("log entry %d (term %d) cannot be read by this release: %w; "+
			"run the release that wrote it, or a later one", l.Index, l.Term, err)
	}
	return fmt.Errorf("log entry %d (term %d) is damaged: %w; %s", l.Index, l.Term, err, restoreHint)
}

// Snapshot implements raft.FSM. It fails after an unreadable entry, since raft would label the snapshot with the index
// of entries that were never applied.
func (f fsm) Snapshot() (raft.FSMSnapshot, error) {
	var data []byte
	err := errBroken
	queued := f.p.View(func() {
		if !f.p.broken {
			data, err = f.p.cfg.Machine.Snapshot()
		}
	})
	if !queued {
		return nil, errors.New("closed")
	}
	return snapshot(data), err
}

// Restore implements raft.FSM. As with an entry, what does not decode was written by another release, and this server
// applies nothing from there on; raft would look for an older snapshot instead.
func (f fsm) Restore(r io.ReadCloser) error {
	data, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return fmt.Errorf("snapshot cannot be read: %w", err)
	}
	queued := f.p.View(func() {
		if f.p.broken {
			err = errBroken
		} else if err = f.p.cfg.Machine.Restore(data); err != nil {
			err = fmt.Errorf("the raft snapshot cannot be read by this release: %w; run the release that wrote it, or a "+
				"later one", err)
			f.p.broken, f.p.refused = true, err
			f.p.cfg.Fatal(err)
		} else {
			f.p.applied.Store(f.p.snaps.opened.Load()) // this snapshot: raft has just opened it
		}
	})
	if !queued {
		return errors.New("closed")
	}
	return err
}

var errBroken = errors.New("an earlier entry or snapshot could not be read")

type snapshot []byte

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s snapshot) Release() {}
