package backup

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// RPC methods.
const (
	callSurvey      = "backup.survey/1"  // nothing, or onlyRestore → backup.Survey; to the leader
	callRestore     = "backup.restore/1" // protocol.Restore → nothing; to the leader
	callBackupShard = "backup.shard/1"   // backup.Request → backup.Page; to the shard's owner
	callKinds       = "backup.kinds/1"   // nothing → backup.Kinds; to a host
	callNumber      = "backup.number/1"  // nothing → protocol.BackupLineage; to the leader
	callSettings    = "backup.apply/1"   // []backup.Setting → backup.applied; to the leader
	callNames       = "backup.names/1"   // backup.listPart → backup.listPart; to the leader
	callPutNames    = "backup.put/1"     // backup.NamesPage → nothing; to the leader
	callPutPins     = "backup.pins/1"    // backup.PinsPage → nothing; to the leader, from cluster version 15
	callUndo        = "backup.undo/1"    // backup.undoRequest → nothing; likewise
	callPutFigures  = "backup.figures/1" // backup.FiguresPage → nothing; likewise
)

// onlyRestore asks for a Survey with nothing but its Restore.
const onlyRestore = "restore"

// Log is the replicated log. The other methods are called only if Leads is true.
type Log interface {
	Leads() bool
	ConfirmLeadership(context.Context) bool
	ViewState(func(*metadata.State))
	Commit(context.Context, coordinator.Request) error
}

// Shards is the local view of the shard map.
type Shards interface {
	Record(sharding.TypeName, sharding.ShardID) protocol.ShardRecord
	RequestOwner(sharding.TypeName, sharding.ShardID) error
	// CutOff reports whether this node cannot reach the leader, or some of its peers.
	CutOff() bool
	// Held reports whether this node knows of a hold.
	Held() bool
}

// Clock is the cluster's time.
type Clock interface {
	Now() (time.Time, error)
}

// Service runs backups and restores from one node, and serves that node's part in those run by others. It implements
// Cluster over RPC. Calls have their own connection, so large pages do not delay lease renewals.
type Service struct {
	// Strategies and ReadPurges must be set before the first backup or restore.
	Strategies Strategies
	ReadPurges func(ctx context.Context, cluster string, types []Type) (Purges, error)

	owner *Owner
	kinds Kinds
	data  Shards
	raft  Log
	known func() []sharding.NodeID
	lease LeaseConfig
	clock Clock
	calls *rpc.Client
	log   *slog.Logger

	numbering    numbering
	encodedLists atomic.Pointer[listPart] // while a backup reads them in parts
}

// NewService returns a Service and registers its RPC handlers. known lists the nodes in the gossip list.
func NewService(
	owner *Owner, kinds Kinds, data Shards, raft Log, known func() []sharding.NodeID, lease LeaseConfig,
	clock Clock, calls *rpc.Client, mux *rpc.Mux, log *slog.Logger,
) *Service {
	s := &Service{
		owner: owner, kinds: kinds, data: data, raft: raft, known: known, lease: lease, calls: calls, log: log,
		clock: clock,
	}
	owner.restoring, s.numbering.timeline = s.restoring, newTimeline()
	owner.held = data.Held
	mux.Handle(callNumber, s.serveNumber)
	mux.Handle(callSurvey, s.serveSurvey)
	mux.Handle(callRestore, rpc.Decoded(s.serveRestore))
	mux.Handle(callBackupShard, rpc.Decoded(s.serveShard))
	mux.Handle(callSettings, rpc.Decoded(s.serveSettings))
	mux.Handle(callNames, rpc.Decoded(s.serveNames))
	mux.Handle(callPutNames, rpc.Decoded(s.servePutNames))
	mux.Handle(callPutPins, rpc.Decoded(s.servePutPins))
	mux.Handle(callPutFigures, rpc.Decoded(s.servePutFigures))
	mux.Handle(callUndo, rpc.Decoded(s.serveUndo))
	mux.Handle(callKinds, s.serveKinds)
	return s
}

// Backup writes a backup of the cluster.
func (s *Service) Backup(ctx context.Context, to io.Writer, compress bool) error {
	o := Options{Compress: compress, OnOmitted: s.warnOmitted, Number: s.number, withModules: s.withModules}
	o.observer, _ = to.(Observer)
	return s.logCompleted("backup", Take(ctx, s, to, o))
}

// Observer is a stream of Service.Backup or Service.Restore that is told the backup's ID, as soon as that is known.
type Observer interface{ ObserveBackup(id sharding.Incarnation) }

// Scheduled is Backup for one of the cluster's schedules.
func (s *Service) Scheduled(ctx context.Context, to io.Writer, scope Scope) error {
	o := Options{Compress: true, OnOmitted: s.warnOmitted, Number: s.number, withModules: s.withModules}
	return Take(ctx, scoped{s, scope}, to, o)
}

func (s *Service) warnOmitted(t sharding.TypeName) {
	s.log.Warn("the backup omits a type that is in the node.toml of no running node", "type", t,
		"hint", "add the type again to back it up, or delete it with drover cluster drop-type")
}

// Restore restores the types in only, or else all types of a backup.
func (s *Service) Restore(ctx context.Context, from io.Reader, only ...sharding.TypeName) error {
	return s.restore(ctx, s, from, only)
}

func (s *Service) restore(ctx context.Context, c Cluster, from io.Reader, only []sharding.TypeName) error {
	file, err := NewReader(from)
	if err != nil {
		return unreadable(err)
	}
	if o, ok := from.(Observer); ok {
		o.ObserveBackup(file.ID)
	}
	types := slices.DeleteFunc(slices.Clone(file.Types), func(t Type) bool { return !(Scope{Only: only}).Has(t.Name) })
	purges, err := s.ReadPurges(ctx, file.Cluster.String(), types)
	if err != nil {
		return conflict("give this node access to its backup.to, or remove that key until the restore has ended",
			"nothing was restored, because %v", err)
	}
	file.Erase(purges)
	r := &restore{cluster: c, file: file, only: only, applyStrategies: s.applyStrategies, prepareUndo: s.prepareUndo}
	err = r.run(ctx)
	if err == nil {
		s.log.Info("the restore has applied the later purges in this node's backup locations", "entities", file.Purged)
	}
	if err == nil && r.held {
		s.log.Warn(HoldCause, "hint", "check what that work has done since the backup; then run drover cluster release")
	}
	if err == nil && len(file.Omitted) > 0 {
		s.log.Warn("the restored backup lacks the state of some types", "types", file.Omitted,
			"hint", "restore them from an earlier backup, with drover cluster restore --type")
	}
	return s.logCompleted("restore", err)
}

func (s *Service) logCompleted(operation string, err error) error {
	if err == nil {
		s.log.Info("an operator's request is carried out: the "+operation+" is complete", "operation", operation)
	}
	return err
}

// Survey implements Cluster.
func (s *Service) Survey(ctx context.Context) (v Survey, err error) {
	err = s.queryLeader(ctx, callSurvey, nil, &v)
	if err != nil {
		return v, err
	}
	now, err := s.clock.Now()
	v.now = now.UnixMilli()
	return v, err
}

func (s *Service) restoring(ctx context.Context) (protocol.Restore, error) {
	var v Survey
	err := s.queryLeader(ctx, callSurvey, []byte(onlyRestore), &v)
	return v.Restore, err
}

func (s *Service) queryLeader(ctx context.Context, method string, body []byte, reply any) error {
	return s.call(ctx, func(ctx context.Context) error {
		answer, err := s.calls.CallLeader(ctx, method, body, rpc.Read)
		if err != nil {
			return err
		}
		return rpc.Unmarshal(answer, reply)
	})
}

// cutOffGrace is how long a call may take on a node that is cut off from some of the others.
const cutOffGrace = 5 * time.Second

// call makes a call to a node. If it fails or stalls while this node is cut off, the error is rpc.ErrCutOff,
// which is not retried: the operation would succeed through another node.
func (s *Service) call(ctx context.Context, do func(context.Context) error) error {
	err := rpc.UnlessCutOff(ctx, s.data.CutOff, cutOffGrace, do)
	if err != nil && ctx.Err() == nil && !rpc.HasKind(err, problem.Conflict) && s.data.CutOff() {
		return rpc.ErrCutOff
	}
	return err
}

// Advance implements Cluster.
func (s *Service) Advance(ctx context.Context, to protocol.Restore) error {
	body, err := cbor.Marshal(to)
	if err == nil {
		policy := rpc.Policy{Idempotent: true, Check: "drover cluster restore"}
		_, err = s.calls.CallLeader(ctx, callRestore, body, policy)
	}
	return err
}

// Home implements Cluster.
func (s *Service) Home(p journal.Place) protocol.ShardRecord {
	home := s.data.Record(p.Type, p.Shard)
	if home.Owner.IsZero() {
		_ = s.data.RequestOwner(p.Type, p.Shard) // the caller sees that it stays unallocated
	}
	return home
}

// Ask implements Cluster.
func (s *Service) Ask(ctx context.Context, node sharding.Member, r Request) (p Page, err error) {
	err = s.call(ctx, func(ctx context.Context) (err error) {
		if node != s.calls.Self {
			return s.calls.Query(ctx, node, callBackupShard, r, &p)
		}
		p, err = s.owner.Serve(ctx, r)
		return err
	})
	return p, err
}

// Kinds implements Cluster.
func (s *Service) Kinds(ctx context.Context, node sharding.Member) (k Kinds, err error) {
	err = s.call(ctx, func(ctx context.Context) error { return s.calls.Query(ctx, node, callKinds, nil, &k) })
	return k, err
}

func (s *Service) serveKinds(context.Context, transport.Peer, []byte) ([]byte, error) {
	return cbor.Marshal(s.kinds)
}

func (s *Service) serveSurvey(ctx context.Context, _ transport.Peer, body []byte) ([]byte, error) {
	// A deposed leader would report the shards that its successor has allocated as blank.
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var v *Survey
	known := s.known()
	s.raft.ViewState(func(state *metadata.State) {
		if string(body) == onlyRestore {
			v = &Survey{Restore: state.Restoring()}
		} else {
			v = new(SurveyOf(state, known))
			v.Settings, v.Latest = settingsOf(state, s.lease.TTL()), latestTime(state)
			v.Held = state.Held()
			v.Strategies, v.Pins = strategiesOf(state), pinsOf(state)
			v.Figures = figuresOf(state)
		}
	})
	if v == nil { // the server has closed
		return nil, rpc.ErrNotLeader
	}
	return cbor.Marshal(v)
}

func (s *Service) serveRestore(ctx context.Context, _ transport.Peer, to protocol.Restore) ([]byte, error) {
	if !s.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	return nil, s.raft.Commit(ctx, coordinator.AdvanceRestore{Body: to})
}

func (s *Service) serveShard(ctx context.Context, _ transport.Peer, r Request) ([]byte, error) {
	page, err := s.owner.Serve(ctx, r)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(page)
}
