package listing

import (
	"context"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// RPC methods.
const (
	callLocate = "list.locate/1" // window → locations; to the leader
	callRead   = "list.read/1"   // request → part
)

// Plane is the node's data plane.
type Plane interface {
	CheckStored(t sharding.TypeName) error
	List(ctx context.Context, q journal.Listing, shared bool) ([]entity.Stored, error)
}

// Log is the replicated log. ViewState is called only if Leads is true.
type Log interface {
	Leads() bool
	ConfirmLeadership(context.Context) bool
	ViewState(func(*metadata.State))
}

// Service reads pages for this node's clients, and serves its part in those of other nodes.
type Service struct {
	plane Plane
	raft  Log
	calls *rpc.Client
}

// New returns a Service and registers its RPC handlers.
func New(plane Plane, raft Log, calls *rpc.Client, mux *rpc.Mux) *Service {
	s := &Service{plane: plane, raft: raft, calls: calls}
	mux.Handle(callLocate, rpc.Decoded(s.serveLocate))
	mux.Handle(callRead, rpc.Decoded(s.serveRead))
	return s
}

// NewReader returns a Service that only reads pages.
func NewReader(plane Plane, calls *rpc.Client) *Service { return &Service{plane: plane, calls: calls} }

// ListEntities returns one page.
func (s *Service) ListEntities(ctx context.Context, q Query) (Page, error) {
	if err := s.plane.CheckStored(q.Type); err != nil {
		return Page{}, err
	}
	return readPage(ctx, s, q)
}

func (s *Service) locate(ctx context.Context, w window) (out locations, err error) {
	body, err := cbor.Marshal(w)
	if err == nil {
		body, err = s.calls.CallLeader(ctx, callLocate, body, rpc.Read)
	}
	if err == nil {
		err = rpc.Unmarshal(body, &out)
	}
	return out, err
}

func (s *Service) read(ctx context.Context, from sharding.Member, r request) (out part, err error) {
	err = s.calls.Query(ctx, from, callRead, r, &out)
	return out, err
}

func (s *Service) serveLocate(ctx context.Context, _ transport.Peer, w window) (_ []byte, err error) {
	// A deposed leader would skip the shards that its successor has allocated.
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var out locations
	err = rpc.ErrNotLeader // if the server has closed, the function does not run
	s.raft.ViewState(func(state *metadata.State) { out, err = locate(state, w) })
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(out)
}

func (s *Service) serveRead(ctx context.Context, _ transport.Peer, r request) ([]byte, error) {
	out, err := read(ctx, s.plane, r)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(out)
}
