package node

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Overview implements httpapi.Watcher.
func (a api) Overview() httpapi.OverviewView {
	v := httpapi.OverviewView{Cluster: a.n.cfg.Cluster, Node: a.n.self.Node}
	for _, name := range a.Types() {
		row := httpapi.TypeView{Name: name}
		if t, ok := a.n.cfg.Type(string(name)); ok {
			row.Persistence = t.Persistence.String()
			if kind, known := a.n.kinds[t.Entity]; known && !kind.Keeps() {
				row.Persistence = config.PersistMemory.String()
			}
		}
		v.Types = append(v.Types, row)
	}
	return v
}

// Map implements httpapi.Watcher.
func (a api) Map(t sharding.TypeName) (m httpapi.ShardMap) {
	m.Pages, m.Revision = a.n.data.Records(t)
	for _, r := range a.n.peers.Registered() {
		if slices.Contains(r.Hosts, t) {
			m.Hosts = append(m.Hosts, r.Member.Node)
		}
	}
	return m
}

// Load implements httpapi.Watcher. It does not wait for an election, because whoever watches soon asks again.
func (a api) Load(ctx context.Context) (v httpapi.LoadView, err error) {
	if leader, _ := a.n.data.Leader(); leader.IsZero() || !a.n.askView(ctx, leader, callLoad, nil, &v) {
		return v, &problem.Error{
			Kind:   problem.Unavailable,
			Detail: "no leader tells the load of the nodes",
			Hint:   "see whether there is one, and whether it runs this release: drover cluster members",
		}
	}
	return v, nil
}

func (n *Node) serveLoad(context.Context, transport.Peer, []byte) ([]byte, error) {
	if !n.leads() {
		return nil, errNotLeader
	}
	var reports map[sharding.NodeID]*protocol.NodeLoad
	n.plane.View(func() { reports = n.machine.Loads() })
	return json.Marshal(httpapi.LoadOf(reports))
}
