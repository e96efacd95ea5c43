package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

// RPC methods.
const (
	callPurged      = "schedule.purged/1" // []backup.Purge → nothing; to the leader
	callStorePurges = "schedule.purges/1" // purgeRequest → whether the node has the location; from the leader
)

const (
	purgeTimeout = 20 * time.Second
	// maxUnrecorded bounds the purges whose records a node retries. All of them have been reported as failed.
	maxUnrecorded = 100_000
)

type purgeRequest struct {
	Location string             `cbor:"0,keyasint"`
	File     location.PurgeFile `cbor:"1,keyasint"`
	IsNew    bool               `cbor:"2,keyasint,omitempty"` // the directory has no backup yet, and may be created
}

// PurgeLog records purges in the locations of all schedules, which outlive the cluster. The leader writes them, or a
// node that could be its delegate. Every node has a PurgeLog, also without a schedule.
type PurgeLog struct {
	group Group
	raft  Log
	calls *rpc.Client

	mu         sync.Mutex
	unrecorded []backup.Purge // oldest first
}

// NewPurgeLog returns a PurgeLog and registers its RPC handlers.
func NewPurgeLog(g Group, raft Log, calls *rpc.Client, mux *rpc.Mux) *PurgeLog {
	l := &PurgeLog{group: g, raft: raft, calls: calls}
	mux.Handle(callPurged, rpc.Decoded(l.servePurged))
	mux.Handle(callStorePurges, rpc.Decoded(l.serveStore))
	return l
}

// Record returns once every location has the purges. After a failure, Run keeps trying.
func (l *PurgeLog) Record(ctx context.Context, purges []backup.Purge) error {
	err := l.send(ctx, purges)
	if err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unrecorded = append(l.unrecorded, purges[:min(len(purges), maxUnrecorded-len(l.unrecorded))]...)
	}
	return err
}

// Unrecorded returns the number of purges through this node that some location may lack.
func (l *PurgeLog) Unrecorded() int { return len(l.pending()) }

func (l *PurgeLog) pending() []backup.Purge {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unrecorded
}

// Run retries the records that have failed, until ctx ends.
func (l *PurgeLog) Run(ctx context.Context) {
	for wait.For(ctx, firstRetry) == nil {
		purges := l.pending()
		if len(purges) > 0 && l.send(ctx, purges) == nil {
			l.mu.Lock()
			l.unrecorded = slices.Clone(l.unrecorded[len(purges):])
			l.mu.Unlock()
		}
	}
}

func (l *PurgeLog) send(ctx context.Context, purges []backup.Purge) error {
	ctx, cancel := context.WithTimeout(ctx, purgeTimeout)
	defer cancel()
	body, err := cbor.Marshal(purges)
	if err == nil {
		_, err = l.calls.CallLeader(ctx, callPurged, body, rpc.Policy{Idempotent: true, Slow: true})
	}
	return err
}

func (l *PurgeLog) servePurged(ctx context.Context, _ transport.Peer, purges []backup.Purge) ([]byte, error) {
	if !l.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	others := l.otherLocations(purges)
	errs := make([]error, len(l.group)+len(others))
	var writers sync.WaitGroup
	for i, s := range l.group {
		writers.Go(func() { errs[i] = s.recordPurges(ctx, purges) })
	}
	for i, r := range others {
		writers.Go(func() { errs[len(l.group)+i] = l.recordElsewhere(ctx, r) })
	}
	writers.Wait()
	return nil, unavailable(errors.Join(errs...))
}

// otherLocations returns a request for each location that has the latest backup of a schedule, and that this node's
// file lacks. A change of the files may be on its way through the cluster.
func (l *PurgeLog) otherLocations(purges []backup.Purge) (requests []purgeRequest) {
	l.raft.ViewState(func(state *metadata.State) {
		file := location.PurgeFile{Purges: purges}
		if id, _ := state.ClusterID(); state.Held() {
			file.HeldCluster = id.String()
		}
		for _, to := range state.BackupLocations() {
			if l.group.at(to) == nil {
				requests = append(requests, purgeRequest{Location: to, File: file})
			}
		}
	})
	return requests
}

// recordElsewhere has a node that knows the location write to it. Only a leader starts a backup, so the schedule has
// been removed once all coordinators say that they lack it.
func (l *PurgeLog) recordElsewhere(ctx context.Context, r purgeRequest) error {
	var coordinators, others []sharding.Member
	l.raft.ViewState(func(state *metadata.State) {
		for _, server := range state.Servers() {
			coordinators = append(coordinators, server.Member)
		}
		others, _ = state.BackupNodes(func(sharding.TypeName) bool { return false })
	})
	others = slices.DeleteFunc(others, func(m sharding.Member) bool { return slices.Contains(coordinators, m) })
	coordinators = slices.DeleteFunc(coordinators, func(m sharding.Member) bool { return m.Node == l.calls.Self.Node })
	stored, err := storeOnAny(ctx, l.calls, coordinators, r)
	if err != nil { // perhaps only the nodes that require permits have access
		stored, _ = storeOnAny(ctx, l.calls, others, r)
	}
	if stored || err == nil {
		return nil
	}
	return fmt.Errorf("%s has backups, but is not in the leader's node.toml: %w", r.Location, err)
}

// storeOnAny asks nodes in turn until one has stored the purges. Without an error or a success, all lack the location.
func storeOnAny(ctx context.Context, calls *rpc.Client, nodes []sharding.Member, r purgeRequest) (bool, error) {
	var failure error
	for _, node := range nodes {
		var stored bool
		asking, cancel := context.WithTimeout(ctx, purgeTimeout/2)
		err := calls.Query(asking, node, callStorePurges, r, &stored)
		cancel()
		if err != nil {
			failure = fmt.Errorf("on node %s: %w", node.Node, err)
		} else if stored {
			return true, nil
		}
	}
	return false, failure
}

// at returns the schedule with a location, or nil.
func (g Group) at(to string) *Schedule {
	if i := slices.IndexFunc(g, func(s *Schedule) bool { return s.To.Path("") == to }); i >= 0 {
		return g[i]
	}
	return nil
}

func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}
}

// recordPurges runs on the leader. A record has no data, so require does not forbid any node to write it. But only the
// permitted ones need access to a type's location.
func (s *Schedule) recordPurges(ctx context.Context, purges []backup.Purge) error {
	st := s.localStatus()
	if st.Cluster == "" { // the server has closed
		return rpc.ErrNotLeader
	}
	r := purgeRequest{s.To.Path(""), location.PurgeFile{Purges: purges}, st.Success.Location != s.To.Path("")}
	if st.Held {
		r.File.HeldCluster = st.Cluster
	}
	var permitted []sharding.Member
	var restricted bool
	s.Raft.ViewState(func(state *metadata.State) {
		permitted, restricted = state.BackupNodes(s.scope().Has)
	})
	if !restricted || len(s.Types) == 0 || slices.Contains(permitted, s.calls.Self) {
		return s.storePurges(ctx, r)
	}
	if stored, err := storeOnAny(ctx, s.calls, permitted, r); !stored {
		return fmt.Errorf("%s: %w", s.To.Path(""), cmp.Or(err, errNoDelegate))
	}
	return nil
}

func (l *PurgeLog) serveStore(ctx context.Context, _ transport.Peer, r purgeRequest) ([]byte, error) {
	s := l.group.at(r.Location)
	if s != nil {
		if err := s.storePurges(ctx, r); err != nil {
			return nil, unavailable(err)
		}
	}
	return cbor.Marshal(s != nil)
}

func (s *Schedule) storePurges(ctx context.Context, r purgeRequest) error {
	if err := s.To.Prepare(r.IsNew); err != nil {
		return err
	}
	return s.To.RecordPurges(ctx, r.File)
}

// Read returns the purges that this node's locations have for some types of a cluster's backup.
func (l *PurgeLog) Read(ctx context.Context, cluster string, types []backup.Type) (backup.Purges, error) {
	all := backup.Purges{}
	for _, s := range l.group {
		inScope := func(t backup.Type) bool { return backup.Scope{Only: s.Types}.Has(t.Name) }
		if !slices.ContainsFunc(types, inScope) {
			continue
		}
		purges, err := s.To.Purges(ctx, cluster)
		if err != nil {
			return nil, err
		}
		all.Add(slices.Collect(maps.Values(purges))...)
	}
	return all, nil
}
