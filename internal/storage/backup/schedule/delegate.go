package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A backup passes through the node that takes it. So a leader that require excludes delegates it to a permitted node
// with the same schedule, and repeats that request at each poll until the backup is recorded. The delegate reads the
// status from the leader, takes the backup, cleans up and reports. It needs no Raft server, and survives an election.

// RPC methods.
const (
	callTake   = "schedule.take/1"   // request → whether the node has the schedule; from the leader
	callStatus = "schedule.status/1" // request → status; to the leader
	callRecord = "schedule.record/1" // request → nothing; to the leader
)

const delegateTimeout = 5 * time.Second

type request struct {
	Schedule string                `cbor:"0,keyasint"` // its id
	Record   protocol.BackupRecord `cbor:"1,keyasint,omitzero"`
}

// id is equal on two nodes if they would take the same backups, and delete the same.
func (s *Schedule) id() string {
	scope := s.scope()
	return fmt.Sprintf("%q %d %d %q %q %s", s.To.Path(""), s.Every, s.Keep, scope.Only, scope.Except, s.Recipients)
}

func (g Group) find(id string) *Schedule {
	if i := slices.IndexFunc(g, func(s *Schedule) bool { return s.id() == id }); i >= 0 {
		return g[i]
	}
	return nil
}

// delegates orders the nodes that a leader asks.
type delegates struct {
	mu      sync.Mutex
	current sharding.NodeID   // it has accepted the latest request, and may be at work
	failed  []sharding.NodeID // by their latest failure, oldest first
}

// sort puts the current delegate first, and those that have failed last.
func (d *delegates) sort(nodes []sharding.Member) {
	d.mu.Lock()
	defer d.mu.Unlock()
	order := func(m sharding.Member) int {
		if m.Node == d.current {
			return -2
		}
		return slices.Index(d.failed, m.Node)
	}
	slices.SortStableFunc(nodes, func(a, b sharding.Member) int { return cmp.Compare(order(a), order(b)) })
}

func (d *delegates) noteAccepted(node sharding.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = node
}

func (d *delegates) noteFailed(node sharding.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed = append(slices.DeleteFunc(d.failed, func(n sharding.NodeID) bool { return n == node }), node)
	if d.current == node {
		d.current = ""
	}
}

var errNoDelegate = errors.New("no node with this schedule matches the require of all its types: give a permitted " +
	"node the same backup settings, or give types with different rules their own backup.to")

// delegate reports whether another node takes the backup. The error says why none does, although this one should not.
func (s *Schedule) delegate(ctx context.Context) (bool, error) {
	var permitted []sharding.Member
	var restricted bool
	s.Raft.ViewState(func(state *metadata.State) {
		permitted, restricted = state.BackupNodes(s.scope().Has)
	})
	if !restricted || slices.Contains(permitted, s.calls.Self) {
		return false, nil
	}
	s.delegates.sort(permitted)
	failure := errNoDelegate
	for _, node := range permitted {
		var accepted bool
		asking, cancel := context.WithTimeout(ctx, delegateTimeout)
		err := s.calls.Query(asking, node, callTake, request{Schedule: s.id()}, &accepted)
		cancel()
		if err != nil {
			failure = fmt.Errorf("require excludes the leader, and the permitted node %s does not answer: %w",
				node.Node, err)
		} else if accepted {
			s.delegates.noteAccepted(node.Node)
			return true, nil
		}
	}
	return false, failure
}

func (g Group) serveTake(_ context.Context, _ transport.Peer, r request) ([]byte, error) {
	s := g.find(r.Schedule)
	if s != nil {
		select {
		case s.requested <- struct{}{}:
		default:
		}
	}
	return cbor.Marshal(s != nil)
}

// leading returns a schedule if this node has it, and leads.
func (g Group) leading(id string) (*Schedule, error) {
	s := g.find(id)
	switch {
	case s == nil:
		return nil, &problem.Error{Kind: problem.Conflict, Detail: "the leader has other backup settings"}
	case !s.Raft.Leads():
		return nil, rpc.ErrNotLeader
	}
	return s, nil
}

func (g Group) serveStatus(_ context.Context, _ transport.Peer, r request) ([]byte, error) {
	s, err := g.leading(r.Schedule)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(s.localStatus())
}

func (g Group) serveRecord(ctx context.Context, from transport.Peer, r request) ([]byte, error) {
	s, err := g.leading(r.Schedule)
	if err != nil {
		return nil, err
	}
	if st := s.localStatus(); !st.Outdated && s.covers(st.Success, s.Now()) {
		return nil, nil // this is a repeat, or another node has been faster
	}
	if r.Record.Error != "" {
		s.delegates.noteFailed(from.Member.Node)
		r.Record.Error = fmt.Sprintf("on node %s: %s", from.Member.Node, r.Record.Error)
	}
	return nil, s.Raft.Commit(ctx, coordinator.RecordBackup{Body: r.Record})
}

// status reads this node's log, or that of the leader if this node is a delegate.
func (s *Schedule) status(ctx context.Context) (st status, err error) {
	if !s.isDelegate {
		return s.localStatus(), nil
	}
	reply, err := s.callLeader(ctx, callStatus, request{Schedule: s.id()})
	if err == nil {
		err = rpc.Unmarshal(reply, &st)
	}
	return st, err
}

// record puts an outcome into the log.
func (s *Schedule) record(ctx context.Context, r protocol.BackupRecord) error {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if !s.isDelegate {
		return s.Raft.Commit(ctx, coordinator.RecordBackup{Body: r})
	}
	_, err := s.callLeader(ctx, callRecord, request{Schedule: s.id(), Record: r})
	return err
}

func (s *Schedule) callLeader(ctx context.Context, method string, r request) ([]byte, error) {
	body, err := cbor.Marshal(r)
	if err != nil {
		return nil, err
	}
	return s.calls.CallLeader(ctx, method, body, rpc.Policy{Idempotent: true, Check: "drover cluster backups"})
}
