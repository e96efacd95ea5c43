package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/membership"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/entity/routing"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/drop"
	"github.com/droverhq/drover/sharding"
)

const (
	callMailboxes = "mailboxes/1" // nothing → the number of messages in the mailboxes of the node's routees
	callWaiting   = "waiting/1"   // nothing → spec.WaitingView
)

// memberAPI lists the members and the leader.
type memberAPI struct {
	self         sharding.Member
	peers        *peers.Peers
	session      Session
	shardMap     ShardMap
	voters       *membership.Voters
	monitor      *membership.Monitor
	upgrader     *membership.Upgrader
	routing      *routing.Service
	calls        *rpc.Client
	log          *slog.Logger
	removedTypes func(context.Context) []string
	unknownTypes func(context.Context) []string
	drops        *drop.Service // may be nil
	restores     *restoreMonitor
	files        *fileComparer
	regions      []protocol.RegionInfo
	peerWarnings func() []string // may be nil
}

func newMemberAPI(c Config, restores *restoreMonitor, files *fileComparer) *memberAPI {
	a := &memberAPI{
		self: c.Self, peers: c.Peers, session: c.Session, shardMap: c.ShardMap, voters: c.Membership.Voters,
		monitor: c.Membership.Monitor, upgrader: c.Membership.Upgrader, routing: c.Routing, calls: c.Calls,
		log: c.Logger, removedTypes: c.RemovedTypes, unknownTypes: c.UnknownTypes, drops: c.Drops, restores: restores,
		peerWarnings: c.PeerWarnings, regions: c.Regions(), files: files,
	}
	c.Mux.Handle(callMailboxes, a.serveMailboxes)
	c.Mux.Handle(callWaiting, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return cbor.Marshal(c.Waiting())
	})
	return a
}

func (a *memberAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(a.Members))
	httpapi.Handle(s, spec.Leader, httpapi.NoRequest(a.Leader))
}

// typeWarnings names the types that were removed from node.toml. It asks the leader only if there may be one.
func (a *memberAPI) typeWarnings(ctx context.Context) (warnings []string) {
	if a.drops != nil {
		warnings = a.drops.Warnings()
	}
	if a.unknownTypes != nil {
		warnings = append(warnings, a.unknownTypes(ctx)...)
	}
	members := a.peers.Registered()
	unlisted := func(t sharding.TypeName) bool {
		return !slices.ContainsFunc(members, func(m protocol.MemberRecord) bool {
			return slices.Contains(m.Hosts, t) || slices.Contains(m.Proxies, t)
		})
	}
	for _, t := range workerTypes(a.shardMap) {
		if len(members) > 0 && unlisted(t) {
			warnings = append(warnings, fmt.Sprintf("worker type %s is in the node.toml of no running node, but runs "+
				"until its workers stop: add it again, or stop them and run drover cluster drop-type %[1]s", t))
		}
	}
	if a.removedTypes == nil || len(members) == 0 || !slices.ContainsFunc(a.shardMap.Types(), unlisted) {
		return warnings
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	return append(warnings, a.removedTypes(ctx)...)
}

// Members lists every member that gossip knows, by name.
func (a *memberAPI) Members(ctx context.Context) (spec.MembersView, error) {
	states := MemberStates(a.self, a.peers.Registered())
	owned := map[sharding.Member]int{}
	var workers []spec.WorkerCountView
	for _, t := range a.shardMap.Types() {
		if a.shardMap.IsWorkerType(t) {
			names := map[sharding.NodeID]bool{}
			for _, w := range a.shardMap.Workers(t) {
				names[w.Member.Node] = true
			}
			workers = append(workers, spec.WorkerCountView{Type: t, Count: len(names)})
			continue
		}
		shards, _ := a.shardMap.Records(t)
		for m, count := range ownedBy(shards) {
			owned[m] += count
		}
	}
	var leader sharding.Member
	if power := a.session.Authority(); power.Leads(a.session.Now()) {
		leader = power.Leader
	}
	e := a.voters.Get(ctx)
	a.restores.refresh(ctx)
	view := spec.MembersView{
		Members:  []spec.MemberView{},
		Workers:  workers,
		Paused:   e.Paused,
		Active:   uint32(a.session.Authority().Active),
		Warnings: slices.Concat(a.monitor.Warnings(), a.typeWarnings(ctx), a.restores.warnings()),
	}
	if a.peerWarnings != nil {
		view.Warnings = append(view.Warnings, a.peerWarnings()...)
	}
	view.Warnings = slices.Concat(view.Warnings, e.ZoneWarnings(a.peers.Members()), a.voters.RuleWarnings(e))
	view.Next, view.WaitsFor = blockersView(a.upgrader.Pending(ctx))
	view.SinglePoints = slices.DeleteFunc(a.SinglePoints(e.Voters),
		func(v spec.SinglePointsView) bool { return v.Count() == 0 })
	reads := a.upgrader.Supported()
	for _, m := range a.peers.Members() {
		id := m.Identity()
		v := spec.MemberView{Name: m.Name, Address: m.Transport, HTTP: m.HTTP, Incarnation: m.Incarnation,
			Roles: m.Roles, Zone: m.Zone, Version: m.Version, Reads: reads[id],
			Leader: id == leader, Voter: e.Votes(m.Server), Shards: owned[id], State: states(m),
			DrainingTypes: a.typeDrains(id), Tags: m.Tags}
		v.PersistentDrain = slices.ContainsFunc(a.peers.Registered(),
			func(r protocol.MemberRecord) bool { return r.PersistentDrain && r.Member == id })
		for _, c := range a.peers.LastConditions(m) {
			v.Conditions = append(v.Conditions,
				spec.MemberCondition{Cause: string(c.Fault), Type: c.Type, Message: c.Message})
		}
		if v.Roles == nil {
			v.Roles = []string{}
		}
		view.Members = append(view.Members, v)
	}
	var wg sync.WaitGroup
	for i := range view.Members { // for other members the count would be stale at once
		v := &view.Members[i]
		m := sharding.Member{Node: v.Name, Incarnation: v.Incarnation}
		if v.State == spec.MemberDraining || v.State == spec.MemberLeft {
			wg.Go(func() { v.Messages = a.mailboxDepth(ctx, m) })
		}
		if v.Shards > 0 && (v.State == spec.MemberDraining || v.State == spec.MemberUp && len(v.DrainingTypes) > 0) {
			wg.Go(func() { v.Waiting = a.waitingShards(ctx, m) })
		}
	}
	for _, d := range a.files.Differences(ctx) {
		view.Warnings = append(view.Warnings, d.Warning())
	}
	wg.Wait()
	return view, nil
}

// Leader returns the leader that this node follows, or a problem that says why there is none.
func (a *memberAPI) Leader(ctx context.Context) (spec.LeaderView, error) {
	power := a.session.Authority()
	if !power.Leads(a.session.Now()) {
		return spec.LeaderView{}, a.monitor.NoLeaderError(ctx)
	}
	leader, term := power.Leader, power.Term
	v := spec.LeaderView{Name: leader.Node, Term: term}
	if m, known := a.peers.Named(leader.Node); known && m.Identity() == leader {
		v.Address = m.Transport
	}
	return v, nil
}

// mailboxDepth asks a node how many messages its routees still have. It returns nil if the node does not reply in
// time.
func (a *memberAPI) mailboxDepth(ctx context.Context, m sharding.Member) *uint64 {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	left := new(uint64)
	if err := a.calls.Query(ctx, m, callMailboxes, nil, left); err != nil {
		a.log.Debug("a node did not report how many messages its routees have", "of", m, "error", err)
		return nil
	}
	return left
}

// waitingShards asks a node about its waiting moves. It returns nil if there are none, or the node does not tell.
func (a *memberAPI) waitingShards(ctx context.Context, m sharding.Member) *spec.WaitingView {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	var v spec.WaitingView
	if err := a.calls.Query(ctx, m, callWaiting, nil, &v); err != nil || v.Shards == 0 {
		return nil
	}
	return &v
}

func (a *memberAPI) serveMailboxes(context.Context, transport.Peer, []byte) ([]byte, error) {
	var left uint64
	for _, b := range a.routing.Hub.Mailboxes() {
		left += b.Depth
	}
	return cbor.Marshal(left)
}

// MemberStates returns a function that gives the state of a gossip member. Anyone with the gossip key can appear in
// gossip, so a member is not up until the coordinator has registered it.
func MemberStates(self sharding.Member, records []protocol.MemberRecord) func(gossip.Member) spec.MemberState {
	registered := map[sharding.Member]protocol.MemberRecord{}
	for _, r := range records {
		registered[r.Member] = r
	}
	_, informed := registered[self] // otherwise this node's list may be stale or empty
	return func(m gossip.Member) spec.MemberState {
		record, known := registered[m.Identity()]
		switch {
		case m.Status == gossip.Left || m.Status == gossip.Leaving:
			return spec.MemberLeft
		case m.Status == gossip.Failed:
			return spec.MemberFailed
		case !known && (informed || m.Identity() == self):
			return spec.MemberJoining
		case record.Draining:
			return spec.MemberDraining
		}
		return spec.MemberUp
	}
}
