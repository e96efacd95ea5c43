package admin

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callReadiness = "readiness/1" // nothing → readinessReport

// readinessReport is what a node tells others of its /readyz.
type readinessReport struct {
	WaitsFor  []string                  `cbor:"0,keyasint,omitempty"`
	Warnings  []string                  `cbor:"1,keyasint,omitempty"`
	Restoring bool                      `cbor:"2,keyasint,omitempty"` // only a Raft server knows
	Stuck     map[sharding.TypeName]int `cbor:"3,keyasint,omitempty"` // work items
}

// healthAPI collects what keeps the cluster from serving.
type healthAPI struct {
	ready    func() spec.ReadyView
	raft     *control.Server
	shardMap ShardMap
	entities Entities
	peers    *peers.Peers
	calls    *rpc.Client
}

func newHealthAPI(c Config, readiness *readinessAPI) *healthAPI {
	a := &healthAPI{
		ready: readiness.Ready, raft: c.Raft, shardMap: c.ShardMap, entities: c.Entities, peers: c.Peers,
		calls: c.Calls,
	}
	c.Mux.Handle(callReadiness, a.serveReadiness)
	return a
}

func (a *healthAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Health, httpapi.NoRequest(a.Health))
}

// Health reports on each type and node.
func (a *healthAPI) Health(ctx context.Context) (v spec.HealthView, _ error) {
	up := a.up()
	slices.SortFunc(up, func(x, y protocol.MemberRecord) int {
		return strings.Compare(string(x.Member.Node), string(y.Member.Node))
	})
	for _, t := range a.shardMap.Types() {
		if row, inUse := a.typeHealth(t, up); inUse {
			v.Types = append(v.Types, row)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	reports, errs := make([]readinessReport, len(up)), make([]error, len(up))
	var wg sync.WaitGroup
	for i, m := range up {
		wg.Go(func() { errs[i] = a.calls.Query(ctx, m.Member, callReadiness, nil, &reports[i]) })
	}
	wg.Wait()
	for i, r := range reports {
		node := up[i].Member.Node
		if errs[i] != nil {
			v.Silent = append(v.Silent, node)
			continue
		}
		v.Nodes = append(v.Nodes, spec.NodeReadinessView{Node: node, WaitsFor: r.WaitsFor, Warnings: r.Warnings})
		v.Restoring = v.Restoring || r.Restoring
		for j := range v.Types {
			v.Types[j].Stuck += r.Stuck[v.Types[j].Type]
		}
	}
	return v, nil
}

func (a *healthAPI) up() []protocol.MemberRecord {
	return slices.DeleteFunc(slices.Clone(a.peers.Registered()),
		func(m protocol.MemberRecord) bool { return !a.peers.IsUp(m.Member) })
}

// TypesHealth returns what Health knows of some types without asking other nodes.
func (a *healthAPI) TypesHealth(types []sharding.TypeName) (rows []spec.TypeHealthView) {
	up := a.up()
	for _, t := range types {
		row, _ := a.typeHealth(t, up)
		rows = append(rows, row)
	}
	return rows
}

// typeHealth also reports whether nodes serve the type. The member list warns of one that was removed from node.toml.
func (a *healthAPI) typeHealth(t sharding.TypeName, up []protocol.MemberRecord) (spec.TypeHealthView, bool) {
	row, listed := spec.TypeHealthView{Type: t}, false
	for _, m := range up {
		if slices.Contains(m.Hosts, t) {
			row.Hosts++
		}
		listed = listed || slices.Contains(m.Proxies, t)
	}
	if !listed && row.Hosts == 0 || a.shardMap.IsWorkerType(t) {
		return row, false
	}
	shards, _ := a.shardMap.Records(t)
	for s := range session.Allocated(shards) {
		if s.State == protocol.Waiting {
			row.Waiting++
		}
	}
	return row, true
}

func (a *healthAPI) serveReadiness(context.Context, transport.Peer, []byte) ([]byte, error) {
	view := a.ready()
	r := readinessReport{Warnings: view.Warnings, Stuck: map[sharding.TypeName]int{}}
	for _, t := range a.shardMap.Types() {
		r.Stuck[t], _ = a.entities.StuckWork(t)
	}
	for _, c := range view.Conditions {
		if !c.OK {
			r.WaitsFor = append(r.WaitsFor, c.Why)
		}
	}
	if a.raft != nil {
		a.raft.View(func() { r.Restoring = a.raft.Machine.State().Restoring().UnderWay() })
	}
	return cbor.Marshal(r)
}
