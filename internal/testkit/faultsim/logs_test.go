package faultsim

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

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var simLogs = flag.String("sim.logs", "", "write the logs of simulated clusters to this file, for TestReleasedLogs")

// TestRecordLogs writes the logs that later releases must replay to the same snapshots. TestReleasedLogs describes the
// format.
func TestRecordLogs(t *testing.T) {
	if *simLogs == "" {
		t.Skip("needs -sim.logs")
	}
	runs := []Options{{Seed: 1, Upgrade: true}, {Seed: 2, Lower: true}}
	for seed := range uint64(recordedKinds) {
		_, o := recordedRun(seed + 1)
		runs = append(runs, o)
	}
	for seed := range uint64(3) {
		runs = append(runs, Options{Seed: 21 + seed, rules: true, colocated: seed == 0, failover: seed > 0})
	}
	var file bytes.Buffer
	compressed, err := gzip.NewWriterLevel(&file, gzip.BestCompression)
	require.NoError(t, err)
	for n, o := range runs {
		r := newLogRecorder(t)
		o.committed = func(index, term uint64, e *protocol.Entry) {
			if e.GrantLeases == nil || index%16 == 0 { // renewals are most of a log, and all alike
				r.add(index, term, e)
			}
		}
		require.Nil(t, Run(o).Violation)
		r.operate()
		name := fmt.Sprintf("run %d at version %d", n, r.state.Version())
		require.NoError(t, cbor.NewEncoder(compressed).Encode([]any{name, r.entries}))
	}
	require.NoError(t, cbor.NewEncoder(compressed).Encode([]any{"faults", recordFaults(t)}))
	require.NoError(t, compressed.Close())
	require.NoError(t, os.WriteFile(*simLogs, file.Bytes(), 0o600))
}

type logRecorder struct {
	t       *testing.T
	state   *metadata.State
	entries [][]any
}

func newLogRecorder(t *testing.T) *logRecorder {
	return &logRecorder{t: t, state: coordinator.NewState(coordinator.Mutations{})}
}

func (r *logRecorder) add(index, term uint64, entry *protocol.Entry) {
	e := *entry
	e.Command = protocol.Command{} // Apply ignores it, and it compresses badly
	encoded, err := protocol.EncodeEntry(&e)
	require.NoError(r.t, err)
	decoded, err := protocol.DecodeEntry(encoded)
	require.NoError(r.t, err)
	result := r.state.Apply(index, term, decoded)
	snapshot, err := r.state.Snapshot()
	require.NoError(r.t, err)
	r.entries = append(r.entries, []any{index, term, encoded, result.Code, crc32.ChecksumIEEE(snapshot)})
}

func (r *logRecorder) append(kind protocol.Kind, e protocol.Entry) {
	e.V, e.Kind, e.Term, e.Now = protocol.Version, kind, r.state.LastTerm(), r.state.Now()+1000
	r.add(r.state.Index()+1, e.Term, &e)
}

// recordFaults returns a log in which two replicas have every pair of faults at a failover. Simulated runs have few.
func recordFaults(t *testing.T) [][]any {
	r := newLogRecorder(t)
	s, add := r.state, r.append
	add(protocol.KindCreateCluster, protocol.Entry{CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Settings: protocol.Settings{LeaseTTL: 1000}, Version: protocol.Version,
	}})
	register := func(node sharding.NodeID) sharding.Member {
		who := sharding.Member{Node: node, Incarnation: sharding.Incarnation{node[0]}}
		add(protocol.KindRegister, protocol.Entry{Register: &protocol.RegisterNode{
			Member: who, Info: protocol.NodeInfo{Store: who.Incarnation, MaxWire: protocol.Version},
			Regions: []protocol.RegionInfo{
				{Type: "e", NumShards: 1, Hosts: true, Persistence: protocol.PersistEmbedded, Standby: 1},
				{Type: "m", NumShards: 1, Hosts: true},
				{Type: "p", NumShards: 1, Hosts: true, Persistence: "postgres"},
			},
		}})
		server := &protocol.PutServer{Server: who.Incarnation, Member: who}
		add(protocol.KindPutServer, protocol.Entry{PutServer: server})
		return who
	}
	a, b, c := register("a"), register("b"), register("c")
	assign := func(name sharding.TypeName, to sharding.Member) {
		homes := []protocol.Home{{Epoch: s.Shards(name)[0].Epoch, Owner: to}}
		add(protocol.KindAssignHomes, protocol.Entry{AssignHomes: &protocol.AssignHomes{Type: name, Homes: homes}})
	}
	release := func(name sharding.TypeName) {
		all := []protocol.ShardEpoch{{Epoch: s.Shards(name)[0].Epoch}}
		add(protocol.KindFenceShards, protocol.Entry{FenceShards: &protocol.FenceShards{Type: name, Shards: all}})
		add(protocol.KindReleaseShards, protocol.Entry{ReleaseShards: &protocol.ReleaseShards{Type: name, Shards: all}})
	}
	assign("e", a)
	add(protocol.KindPlanStandbys, protocol.Entry{PlanStandbys: &protocol.PlanStandbys{
		Type: "e", Standbys: []protocol.ShardStore{{Epoch: 1, Store: b.Incarnation}},
	}})
	was := s.Shards("e")[0].Copies
	add(protocol.KindChangeSets, protocol.Entry{ChangeSets: &protocol.ChangeSets{
		Type: "e", Changes: []protocol.SetChange{
			{Epoch: 1, Number: was.Number, Task: was.Task, Set: []sharding.Incarnation{a.Incarnation, b.Incarnation}},
		},
	}})
	require.Len(t, s.Shards("e")[0].Copies.Set, 2)
	add(protocol.KindPlanMoves, protocol.Entry{PlanMoves: &protocol.PlanMoves{
		Type: "e", Moves: []protocol.Move{{From: a, Epoch: 1, Target: c}},
	}})
	add(protocol.KindAbortMove, protocol.Entry{AbortMove: &protocol.AbortMove{Type: "e", Task: s.Index()}})

	faults := []protocol.Conditions{
		nil, {{Fault: protocol.FaultPartition}}, {{Fault: protocol.FaultPartition, FromLeader: true}},
		{{Fault: protocol.FaultPacketLoss}}, {{Fault: protocol.FaultSlowDisk}}, {{Fault: protocol.FaultDisk}},
		{{Fault: protocol.FaultDisk}, {Fault: protocol.FaultSlowDisk}}, {{Fault: protocol.FaultClock}},
		{{Fault: protocol.FaultUnresponsive}}, {{Fault: protocol.FaultService, Type: "e"}},
		{{Fault: protocol.FaultDatabase, Type: "p"}},
	}
	for _, ofA := range faults {
		add(protocol.KindSetHealth, protocol.Entry{SetHealth: &protocol.SetHealth{Member: a, Conditions: ofA}})
		for _, ofB := range faults {
			add(protocol.KindSetHealth, protocol.Entry{SetHealth: &protocol.SetHealth{Member: b, Conditions: ofB}})
			release("e")
		}
		for _, name := range []sharding.TypeName{"m", "p"} { // a pin holds only while its node is healthy
			add(protocol.KindPinShard, protocol.Entry{PinShard: &protocol.PinShard{Type: name, Node: a.Node}})
			assign(name, c)
			release(name)
		}
	}
	return r.entries
}

// operate appends the kinds of entries that no simulated operator causes.
func (r *logRecorder) operate() {
	s, add := r.state, r.append
	name := s.Types()[len(s.Types())-1]
	strategy, _ := s.Strategy(name)
	add(protocol.KindSetStrategy, protocol.Entry{SetStrategy: &protocol.SetStrategy{Type: name, Expect: strategy.Seq}})
	add(protocol.KindRollback, protocol.Entry{Rollback: &protocol.Rollback{Type: name, Expect: strategy.Seq + 1}})
	for _, on := range []bool{true, false} {
		drain := &protocol.SetTypeDrain{Member: s.Members()[0].Member, Type: name, On: on}
		add(protocol.KindSetTypeDrain, protocol.Entry{SetTypeDrain: drain})
	}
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
