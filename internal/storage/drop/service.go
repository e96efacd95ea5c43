// Package drop deletes types that were removed from node.toml.
//
// The leader commits the decision as a tombstone (internal/placement/metadata/drop.go), which reaches every node with
// the shard map. Each node then deletes what it has on its own disk, and each node with postgres.url deletes the rows
// in the database. Deletions are idempotent and are retried until they succeed, also after a restart.
//
// Goroutines: Run uses one for the disk and one for the database, so that neither waits for the other.
package drop

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// RPC methods, all to the leader.
const (
	callDrop   = "drop.type/1"   // request → Status
	callFinish = "drop.finish/1" // protocol.FinishDrop → nothing
)

// Log is the replicated log. The other methods are called only if Leads is true.
type Log interface {
	Leads() bool
	ConfirmLeadership(context.Context) bool
	ViewState(func(*metadata.State))
	Commit(context.Context, coordinator.Request) error
}

// Map is the node's shard map.
type Map interface {
	Drops() []protocol.Drop
	MapAdvances() (advanced <-chan struct{}, stop func())
}

// Purge deletes the state of a dropped type from one store.
type Purge func(context.Context, protocol.Drop) error

// Config opens a Service.
type Config struct {
	Log      Log
	Map      Map
	Known    func() []sharding.NodeID // the nodes in the gossip list
	Down     func() []sharding.NodeID // those of them that have left or failed
	Disk     Purge
	Database Purge // nil without postgres.url
	Calls    *rpc.Client
	Mux      *rpc.Mux
	Logger   *slog.Logger
}

// Service takes the requests of operators, and does this node's part of each drop.
type Service struct {
	cfg Config

	mu       sync.Mutex
	returned []string // see NoteReturn
}

// New returns a Service and registers its RPC handlers.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	cfg.Mux.Handle(callDrop, rpc.Decoded(s.serveDrop))
	cfg.Mux.Handle(callFinish, rpc.Decoded(s.serveFinish))
	return s
}

// Status describes a type that can be dropped, or has been.
type Status struct {
	Dropped bool `cbor:"0,keyasint,omitempty"`
	Pending bool `cbor:"1,keyasint,omitempty"` // see protocol.Drop

	// The rest describes the type before the request. It is zero if the type was dropped earlier.
	Shards      uint32            `cbor:"2,keyasint,omitempty"`
	Persistence string            `cbor:"3,keyasint,omitempty"` // empty: memory
	Nodes       []sharding.NodeID `cbor:"4,keyasint,omitempty"` // with in-sync replicas of embedded state
}

type request struct {
	Type    sharding.TypeName `cbor:"0,keyasint"`
	Confirm bool              `cbor:"1,keyasint,omitempty"`
}

// DropType drops a type. Without confirm it makes the same checks and changes nothing.
func (s *Service) DropType(ctx context.Context, t sharding.TypeName, confirm bool) (status Status, err error) {
	policy := rpc.Policy{ReadOnly: !confirm, Idempotent: true, Check: "drover cluster drop-type " + string(t)}
	body, err := cbor.Marshal(request{t, confirm})
	if err == nil {
		body, err = s.cfg.Calls.CallLeader(ctx, callDrop, body, policy)
	}
	if err == nil {
		err = rpc.Unmarshal(body, &status)
	}
	return status, err
}

func (s *Service) serveDrop(ctx context.Context, _ transport.Peer, r request) ([]byte, error) {
	if !s.cfg.Log.Leads() || !s.cfg.Log.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	q := coordinator.DropType{Type: r.Type, Known: s.cfg.Known(), Down: s.cfg.Down()}
	status, err := s.inspect(q)
	if err != nil {
		return nil, err
	}
	if r.Confirm && !status.Dropped {
		if err := s.cfg.Log.Commit(ctx, q); err != nil {
			return nil, err
		}
		status.Dropped = true
		status.Pending = status.Persistence != "" && status.Persistence != protocol.PersistEmbedded
	}
	return cbor.Marshal(status)
}

func (s *Service) inspect(q coordinator.DropType) (status Status, err error) {
	err = rpc.ErrNotLeader // if the server has closed
	s.cfg.Log.ViewState(func(state *metadata.State) {
		r := state.MayDrop(metadata.DropType(q))
		err = control.ErrorOf(coordinator.Answer{Code: r.Code, Err: r.Detail})
		shards, exists := state.NumShards(q.Type)
		if t := state.Type(q.Type); t != nil && t.Named() {
			unlisted := func(it *metadata.Item) bool { return it == nil || it.Deleted }
			shards = uint32(len(slices.DeleteFunc(slices.Clone(t.Items()), unlisted)))
		}
		status = Status{
			Dropped: !exists, Pending: state.Dropped(q.Type).Pending,
			Shards: shards, Persistence: state.Persistence(q.Type), Nodes: state.StoreNodes(q.Type),
		}
	})
	return status, err
}

func (s *Service) finish(ctx context.Context, d protocol.Drop) error {
	body, err := cbor.Marshal(protocol.FinishDrop{Type: d.Type, Index: d.Index})
	if err == nil {
		_, err = s.cfg.Calls.CallLeader(ctx, callFinish, body, rpc.Policy{Idempotent: true})
	}
	return err
}

func (s *Service) serveFinish(ctx context.Context, _ transport.Peer, f protocol.FinishDrop) ([]byte, error) {
	if !s.cfg.Log.Leads() {
		return nil, rpc.ErrNotLeader
	}
	return nil, s.cfg.Log.Commit(ctx, coordinator.FinishDrop{Body: f})
}

// Warnings names the dropped types whose rows are still in the database.
func (s *Service) Warnings() (warnings []string) {
	for _, d := range s.cfg.Map.Drops() {
		if d.Pending {
			warnings = append(warnings, fmt.Sprintf("type %s is dropped, but its rows are still in PostgreSQL: "+
				"nodes with postgres.url delete them; if no node has that key, set it on one and restart it", d.Type))
		}
	}
	return warnings
}

// NoteReturn records that this node has started with a type whose drop it had missed, and so may have created it again.
func (s *Service) NoteReturn(t sharding.TypeName) {
	warning := fmt.Sprintf("type %s was dropped while this node was down, and exists again, without its old state, "+
		"because node.toml has it: remove it there and drop it again, or restart the node if that is intended", t)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.returned, warning) {
		s.returned = append(s.returned, warning)
		s.cfg.Logger.Warn(warning)
	}
}

// Returned has a warning for each type of NoteReturn.
func (s *Service) Returned() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.returned)
}
