package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// callWorkers is for one type, whose workers fit into a reply even with the longest tags and reasons.
const callWorkers = "workers.list/1" // spec.WorkersQuery → spec.WorkerTypeView; to the leader

// maxWorkersReply leaves room for the envelope within transport.MaxCall.
const maxWorkersReply = 16 << 20

// mostNotable is how many troubled workers of a type the load view lists, and how many busy ones. It also bounds
// the shards that are listed for each trouble.
const mostNotable = 3

// workerAPI lists the workers. Only the leader knows more of them than their names and addresses.
type workerAPI struct {
	shardMap ShardMap
	raft     *control.Server
	calls    *rpc.Client
}

func newWorkerAPI(c Config) *workerAPI {
	a := &workerAPI{shardMap: c.ShardMap, raft: c.Raft, calls: c.Calls}
	c.Mux.Handle(callWorkers, rpc.Decoded(a.serveWorkers))
	return a
}

func (a *workerAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Workers, a.list)
	s.CheckEntityType = func(t sharding.TypeName) error { return checkEntityType(a.shardMap, t) }
}

// checkEntityType returns an error for a worker type.
func checkEntityType(m ShardMap, t sharding.TypeName) error {
	if !m.IsWorkerType(t) {
		return nil
	}
	return &problem.Error{
		Kind: problem.UnknownType, Detail: fmt.Sprintf("%s is a worker type, so it has no entities", t),
		Hint: fmt.Sprintf("drover cluster workers %s lists its workers", t),
	}
}

func workerTypes(m ShardMap) []sharding.TypeName {
	return slices.DeleteFunc(slices.Clone(m.Types()), func(t sharding.TypeName) bool { return !m.IsWorkerType(t) })
}

// workerTypeIn returns nil unless a state has a worker type of that name.
func workerTypeIn(s *metadata.State, name sharding.TypeName) *metadata.Type {
	if t := s.Type(name); t != nil && t.HasWorkers() {
		return t
	}
	return nil
}

func (a *workerAPI) list(ctx context.Context, q spec.WorkersQuery) (v spec.WorkersView, err error) {
	types := []sharding.TypeName{q.Type}
	if q.Type == "" {
		if len(a.shardMap.Types()) == 0 { // an empty list could be wrong
			return v, &problem.Error{
				Kind: problem.Unavailable, Detail: "this node knows no types yet",
				Hint: "ask another node, or wait until drover ready succeeds",
			}
		}
		types = workerTypes(a.shardMap)
	}
	v.Types = make([]spec.WorkerTypeView, len(types))
	for k := 0; err == nil && k < len(types); k++ {
		var body []byte
		body, err = cbor.Marshal(spec.WorkersQuery{Type: types[k], Name: q.Name})
		if err == nil {
			body, err = a.calls.CallLeader(ctx, callWorkers, body, rpc.Read)
		}
		if err == nil {
			err = rpc.Unmarshal(body, &v.Types[k])
		}
	}
	return v, err
}

func (a *workerAPI) serveWorkers(_ context.Context, _ transport.Peer, q spec.WorkersQuery) ([]byte, error) {
	if !a.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	v, err := DescribeWorkers(a.raft, q.Type)
	if err != nil {
		return nil, err
	}
	v.Workers = slices.DeleteFunc(v.Workers, func(w spec.WorkerView) bool { return q.Name != "" && w.Name != q.Name })
	addLoads(a.raft, &v)
	return encodeWorkers(v)
}

// encodeWorkers leaves out the load and the limits of the workers if those do not fit into a reply. That takes nearly
// the most workers, all with the longest tags and reasons.
func encodeWorkers(v spec.WorkerTypeView) ([]byte, error) {
	body, err := cbor.Marshal(v)
	if err != nil || len(body) <= maxWorkersReply {
		return body, err
	}
	for k := range v.Workers {
		v.Workers[k].Load, v.Workers[k].Limits = nil, nil
	}
	return cbor.Marshal(v)
}

// DescribeWorkers returns a type with all its workers, by name. It fails unless the server leads.
func DescribeWorkers(raft *control.Server, name sharding.TypeName) (v spec.WorkerTypeView, err error) {
	v, err = spec.WorkerTypeView{Type: name, States: map[string]int{}}, rpc.ErrNotLeader
	for _, state := range spec.WorkerStates {
		v.States[state] = 0
	}
	raft.View(func() {
		t := workerTypeIn(raft.Machine.State(), name)
		if t == nil && raft.Machine.Leading() {
			err = &problem.Error{
				Kind: problem.UnknownType, Detail: fmt.Sprintf("%s is not a worker type", name),
				Hint: "drover cluster workers lists the worker types, and drover cluster members the nodes",
			}
		}
		all, leads := raft.Machine.Workers(name)
		if t == nil || !leads {
			return
		}
		err, v.Shards = nil, t.NumWanted()
		if t.Named() {
			v.Paused = countNames(t) - v.Shards
		}
		for i := range t.NumShards() {
			if t.Owner(i) == 0 && t.Wanted(i) {
				v.Unowned++
			} else if t.Wanted(i) && !raft.Machine.ShardServed(name, sharding.ShardID(i)) {
				v.Unserved++
			}
		}
		v.Losses, v.Troubles = lossesView(raft.Machine.WorkerLosses(t)), troubleViews(raft.Machine, t)
		for k, w := range all {
			if k == 0 || w.Member.Node != all[k-1].Member.Node {
				v.Count++
			}
			if w.Drained || w.Forbidden && !w.Leaving {
				v.Excluded++
			}
			v.Workers = append(v.Workers, spec.WorkerView{
				Name: w.Member.Node, Incarnation: w.Member.Incarnation, State: string(w.State), Unhealthy: w.Unhealthy,
				Overdue: w.Overdue, Forbidden: w.Forbidden, Drained: w.Drained, Warning: w.Warning,
				Address: w.Info.HTTP, Zone: w.Info.Zone, Tags: w.Info.Tags, Capacity: cmp.Or(w.Info.Capacity, 100),
				Shards: w.Shards, Starting: w.Starting, Stopping: w.Stopping, Preparing: w.Preparing,
				Metrics: w.Metrics, Measured: w.Measured, LastCallMS: w.LastCallMS, LeaseMS: w.LeaseMS,
			})
		}
	})
	for _, w := range v.Workers {
		v.States[w.State]++
		if w.Unhealthy != "" {
			v.Unhealthy++
		}
		if w.Overdue {
			v.Overdue++
		}
	}
	return v, err
}

func lossesView(l *metadata.WorkerLosses) *spec.WorkerLossesView {
	if l == nil {
		return nil
	}
	text := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	v := &spec.WorkerLossesView{Count: int(l.Count), Since: text(l.Since), Missing: int(l.Missing)}
	for _, w := range slices.Backward(l.Latest) {
		v.Latest = append(v.Latest, spec.LostWorkerView{
			Name: w.Name, Time: text(w.At), Zone: w.Zone, Shards: int(w.Shards),
		})
	}
	return v
}

func troubleViews(m *coordinator.Machine, t *metadata.Type) []spec.TroubleView {
	troubles := []fleet.Trouble{fleet.Deadly, fleet.Failing, fleet.Unowned, fleet.Down, fleet.Slow}
	views := make([]spec.TroubleView, len(troubles))
	for i := range t.NumShards() {
		shard := sharding.ShardID(i)
		k := slices.Index(troubles, m.ShardTrouble(t.Name(), shard))
		if k < 0 {
			continue
		}
		v := &views[k]
		v.Trouble, v.Count = string(troubles[k]), v.Count+1
		if len(v.Shards) == mostNotable {
			continue
		}
		r := t.Record(i)
		row := spec.TroubledShardView{
			Shard: shard, Name: r.Name, Node: r.Owner.Node, Blocked: m.Obstacles(t.Name(), shard).Blocked,
			Delay: m.ShardDelay(t.Name(), shard),
		}
		row.FailedOn, row.Failure = m.ShardFailure(t.Name(), shard)
		v.Shards = append(v.Shards, row)
	}
	return slices.DeleteFunc(views, func(v spec.TroubleView) bool { return v.Count == 0 })
}

// notableWorkers returns spec.LoadView.Workers. The busiest have the most of the type's first metric, or of its shards.
func notableWorkers(raft *control.Server, firstMetrics map[sharding.TypeName]string) (views []spec.WorkerTypeView) {
	for name, metric := range firstMetrics { // unordered: sorted below
		v, err := DescribeWorkers(raft, name)
		if err != nil {
			continue
		}
		slices.SortStableFunc(v.Workers, func(a, b spec.WorkerView) int {
			return cmp.Or(cmp.Compare(b.Measured[metric], a.Measured[metric]), b.Shards-a.Shards)
		})
		var troubled, busy []spec.WorkerView
		for _, w := range v.Workers {
			if w.Unhealthy != "" || w.Overdue {
				troubled = append(troubled, w)
			} else if len(busy) < mostNotable {
				busy = append(busy, w)
			}
		}
		v.Workers = append(troubled[:min(len(troubled), mostNotable)], busy...)
		addLoads(raft, &v)
		views = append(views, v)
	}
	slices.SortFunc(views, func(a, b spec.WorkerTypeView) int { return cmp.Compare(a.Type, b.Type) })
	return views
}

// firstMetrics returns the name of the first metric of each worker type, or "" if it has none.
func firstMetrics(s *metadata.State) map[sharding.TypeName]string {
	names := map[sharding.TypeName]string{}
	for _, name := range s.Types() {
		if t := workerTypeIn(s, name); t != nil {
			names[name] = cmp.Or(t.WorkerSettings().Metrics...)
		}
	}
	return names
}

// workerRegions returns the workers of a type as its regions, by name.
func workerRegions(workers []protocol.WorkerRecord, owned map[sharding.Member]int) (views []spec.RegionView) {
	for _, w := range workers {
		views = append(views, spec.RegionView{
			Node: w.Member.Node, Incarnation: w.Member.Incarnation, Shards: owned[w.Member], Entities: new(0),
		})
	}
	return views
}

// suggestWorker adds the next step to the error for an unknown node if a worker has that name.
func suggestWorker(err error, m ShardMap, name sharding.NodeID) error {
	if p, is := errors.AsType[*problem.Error](err); !is || p.Kind != problem.UnknownNode {
		return err
	}
	for _, t := range workerTypes(m) {
		if slices.ContainsFunc(m.Workers(t), func(w protocol.WorkerRecord) bool { return w.Member.Node == name }) {
			return &problem.Error{
				Kind: problem.UnknownNode, Detail: fmt.Sprintf("%s is not a node, but a worker of %s", name, t),
				Hint: fmt.Sprintf("add --type %s, or type=%[1]s over HTTP", t),
			}
		}
	}
	return err
}
