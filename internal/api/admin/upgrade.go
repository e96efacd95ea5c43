package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/sharding"
)

// upgradeAPI shows and advances the cluster version.
type upgradeAPI struct {
	upgrader *membership.Upgrader
	peers    *peers.Peers
}

func (a *upgradeAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Upgrade, httpapi.NoRequest(a.Upgrade))
	httpapi.Handle(s, spec.Activate, httpapi.NoRequest(a.Activate))
}

// Upgrade reports the active version, and what the next one waits for.
func (a *upgradeAPI) Upgrade(ctx context.Context) (spec.UpgradeView, error) {
	return a.view(a.upgrader.Status(ctx))
}

// Activate activates the newest version that every node supports.
func (a *upgradeAPI) Activate(ctx context.Context) (spec.UpgradeView, error) {
	return a.view(a.upgrader.Activate(ctx))
}

func (a *upgradeAPI) view(r membership.UpgradeStatus, err error) (spec.UpgradeView, error) {
	if err != nil {
		return spec.UpgradeView{}, err
	}
	v := spec.UpgradeView{Active: uint32(r.Active), Activated: timestamp(r.Activated), Due: timestamp(r.Due)}
	v.Next, v.WaitsFor = blockersView(r)
	reads := a.upgrader.Supported()
	present := map[sharding.NodeID]sharding.Member{}
	for _, m := range a.peers.Members() {
		present[m.Name] = m.Identity()
	}
	for _, m := range a.peers.Registered() {
		if now := present[m.Member.Node]; now != m.Member && reads[now] != 0 {
			continue // a former process, until its lease expires
		}
		v.Nodes = append(v.Nodes,
			spec.ReleaseView{Name: m.Member.Node, Version: m.Info.Version, Reads: reads[m.Member]})
	}
	slices.SortFunc(v.Nodes, func(x, y spec.ReleaseView) int { return cmp.Compare(x.Name, y.Name) })
	return v, nil
}

// blockersView returns the next version, or nil if there is none, and the nodes that delay it.
func blockersView(s membership.UpgradeStatus) (next *uint32, list []spec.WaitView) {
	if v := uint32(s.Next); v != 0 {
		next = &v
	}
	for _, b := range s.Behind {
		list = append(list, spec.WaitView{Node: b.Node, Why: b.Why})
	}
	return next, list
}

// timestamp formats Unix milliseconds for HTTP. It returns nil for 0.
func timestamp(ms int64) *string {
	if ms == 0 {
		return nil
	}
	at := time.UnixMilli(ms).UTC().Format(time.RFC3339)
	return &at
}
