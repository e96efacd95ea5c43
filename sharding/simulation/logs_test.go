package simulation

import (
	"bytes"
	"compress/gzip"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

var simLogs = flag.String("sim.logs", "", "write the logs of simulated clusters to this file, for TestReleasedLogs")

// TestRecordLogs writes the logs that later releases must replay to the same snapshots. TestReleasedLogs describes the
// format. Each kind of run has a fixed cluster version, so each log is also recorded under the newest one.
func TestRecordLogs(t *testing.T) {
	if *simLogs == "" {
		t.Skip("needs -sim.logs")
	}
	runs := []Options{{Seed: 1, Upgrade: true}, {Seed: 2, Lower: true}}
	for seed := range uint64(10) {
		_, o := recordedRun(seed + 1)
		runs = append(runs, o)
	}
	for seed := range uint64(3) {
		runs = append(runs, Options{Seed: 11 + seed, rules: true, colocated: seed == 0, failover: seed > 0})
	}
	var file bytes.Buffer
	compressed, err := gzip.NewWriterLevel(&file, gzip.BestCompression)
	require.NoError(t, err)
	for n, o := range runs {
		original := &logRecorder{t: t, state: coordinator.NewState(coordinator.Mutations{})}
		newest := &logRecorder{t: t, state: coordinator.NewState(coordinator.Mutations{}), raise: true}
		o.committed = func(index, term uint64, e *protocol.Entry) {
			if e.GrantLeases == nil || index%16 == 0 { // renewals are most of a log, and all alike
				original.add(index, term, e)
				newest.add(index, term, e)
			}
		}
		require.Nil(t, Run(o).Violation)
		newest.operate()
		for _, r := range []*logRecorder{original, newest} {
			name := fmt.Sprintf("run %d at version %d", n, r.state.Version())
			require.NoError(t, cbor.NewEncoder(compressed).Encode([]any{name, r.entries}))
		}
	}
	require.NoError(t, compressed.Close())
	require.NoError(t, os.WriteFile(*simLogs, file.Bytes(), 0o600))
}

type logRecorder struct {
	t       *testing.T
	state   *coordinator.State
	raise   bool // create the cluster at the newest version
	entries [][]any
}

func (r *logRecorder) add(index, term uint64, entry *protocol.Entry) {
	e := *entry
	e.Command = protocol.Command{} // Apply ignores it, and it compresses badly
	if r.raise {
		e.V = protocol.Version
		if e.CreateCluster != nil {
			e.CreateCluster = new(*e.CreateCluster)
			e.CreateCluster.Version = protocol.Version
		}
		if e.Register != nil {
			e.Register = new(*e.Register)
			e.Register.Info.MaxWire = protocol.Version
		}
	}
	encoded, err := protocol.EncodeEntry(&e)
	require.NoError(r.t, err)
	decoded, err := protocol.DecodeEntry(encoded)
	require.NoError(r.t, err)
	result := r.state.Apply(index, term, decoded)
	snapshot, err := r.state.Snapshot()
	require.NoError(r.t, err)
	r.entries = append(r.entries, []any{index, term, encoded, result.Code, crc32.ChecksumIEEE(snapshot)})
}

// operate appends the kinds of entries that no simulated operator causes.
func (r *logRecorder) operate() {
	s := r.state
	add := func(kind protocol.Kind, e protocol.Entry) {
		e.Kind, e.Term, e.Now = kind, s.LastTerm(), s.Now()+1000
		r.add(s.Index()+1, e.Term, &e)
	}
	name := s.Types()[len(s.Types())-1]
	add(protocol.KindSetProjection, protocol.Entry{
		SetProjection: &protocol.SetProjection{Type: name, Key: "index.a", Spec: "a"},
	})
	add(protocol.KindSetService, protocol.Entry{
		SetService: &protocol.SetService{Type: name, Record: protocol.ServiceRecord{Seq: 1}, Activates: true},
	})
	backups := []protocol.BackupRecord{{Timeline: 1}, {Name: "b", Number: 1}, {Types: string(name), Error: "e"}}
	for _, b := range backups {
		add(protocol.KindRecordBackup, protocol.Entry{RecordBackup: &b})
	}
	restore := protocol.Restore{Backup: sharding.Incarnation{1}, Above: 3, Hold: true}
	for restore.Stage < protocol.RestoreDone {
		restore.Stage++
		add(protocol.KindRestore, protocol.Entry{Restore: &restore})
	}
	add(protocol.KindReleaseHold, protocol.Entry{ReleaseHold: &protocol.ReleaseHold{}})
	for _, m := range s.Members() {
		add(protocol.KindDeregister, protocol.Entry{
			Deregister: &protocol.Deregister{Member: m.Member, Cause: protocol.CauseLapsed},
		})
	}
	for _, node := range s.Usage(name, nil).Absent {
		add(protocol.KindForgetNode, protocol.Entry{ForgetNode: &protocol.ForgetNode{Node: node}})
	}
	add(protocol.KindDropType, protocol.Entry{DropType: &protocol.DropType{Type: name}})
	add(protocol.KindFinishDrop, protocol.Entry{FinishDrop: &protocol.FinishDrop{Type: name, Index: s.Index()}})
}
