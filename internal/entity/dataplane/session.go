package dataplane

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

type sessionItem struct {
	event session.Event
	call  func()
}

// runSession is the session's goroutine.
func (p *Plane) runSession() {
	defer p.wg.Done()
	for {
		items, ok := p.inbox.Take()
		if !ok {
			return
		}
		for _, it := range items {
			switch {
			case it.call != nil: // somebody may wait for it
				it.call()
			case p.ctx.Err() == nil:
				p.step(it.event)
			}
		}
		p.noteAuthority()
	}
}

// noteAuthority publishes to senders what the session has heard from the leader.
func (p *Plane) noteAuthority() {
	if a := p.session.Authority(); a.Heard > 0 {
		p.leaderless.Store(int64(a.Heard.Add(2 * a.Timeout)))
		if a.LeaseUntil > 0 { // the version comes with the first lease
			first := p.active.Swap(uint32(a.Active)) == 0
			if first && p.cfg.Replication != nil {
				p.cfg.Replication.Upgrade()
			}
		}
	}
}

// version is the one under which frames are written. Until the first lease, it is the oldest that a cluster can have.
func (p *Plane) version() uint8 { return cmp.Or(uint8(p.active.Load()), protocol.OldestPeer) }

// Held reports whether the cluster holds its effects, alarms and feeds after a restore. It never waits.
func (p *Plane) Held() bool { return p.held.Load() }

// Activated reports whether the newest cluster version is known to be active.
func (p *Plane) Activated() bool { return p.version() >= protocol.Version }

// Following returns the leader, if one is known, and the cluster version, which is 0 until the first lease. Unlike
// Authority, it never waits.
func (p *Plane) Following() (leader sharding.Member, version uint8) {
	if l := p.leader.Load(); l != nil {
		leader = *l
	}
	return leader, uint8(p.active.Load())
}

// isPeriodic reports whether an event recurs even on an idle node.
func isPeriodic(ev session.Event) bool {
	switch ev.(type) {
	case session.Ticked, session.LeaderHinted, session.LoadMeasured:
		return true
	}
	return false
}

func (p *Plane) step(ev session.Event) {
	p.reportStoreCount()
	commands := p.session.Step(p.cfg.Now(), ev)
	p.held.Store(p.session.Held()) // before the regions start shards
	p.followLosses()               // likewise
	if !isPeriodic(ev) || len(commands) > 0 {
		p.busy.Store(true)
	}
	for _, c := range commands {
		p.do(c)
	}
}

func (p *Plane) post(ev session.Event) { p.inbox.Put(sessionItem{event: ev}) }

func (p *Plane) do(c session.Command) {
	switch c := c.(type) {
	case session.SendLeader:
		p.sendControl(c.To, c.Message)
	case session.ToRegion:
		p.notifyReplication(c)
		p.inherit(c)
		p.endRevokedAsks(c)
		p.toRegions(c)
	case session.DropDirective:
		p.counts.Dropped[int(c.Reason)%len(p.counts.Dropped)].Add(1)
		level := slog.LevelWarn
		// an answer that comes after a change of leader, or twice: it extends nothing, and is harmless
		if c.Reason == session.DropRenewal {
			level = slog.LevelDebug
		}
		// a peer that floods must not fill the disk
		if ok, hidden := p.refused.Pass(fmt.Sprint(c.From.Node, "|", c.Kind, "|", c.Reason)); ok {
			p.cfg.Logger.Log(
				context.Background(),
				level,
				"ignored a directive from a coordinator",
				"from",
				c.From,
				"kind",
				c.Kind,
				"term",
				c.Term,
				"reason",
				c.Reason,
				"repeated",
				hidden,
			)
		}
	case session.MapAdvanced:
		p.previousMap = c.Revision.Index
		p.mapAdvanced()
	case session.WorkersChanged:
		if p.cfg.OnWorkers != nil {
			p.cfg.OnWorkers(c.Revision, c.Changed, c.Gone)
		}
	case session.AdoptLeaseVoters:
		p.adoptVoters(c)
	case session.RevokeLease:
		p.revoke(c.Request)
	case session.RegionRefused:
		p.refusedFor(c.Refusal)
		p.cfg.OnRefused(c.Refusal)
	case session.BeginStore:
		p.wg.Go(func() { p.beginStore(c.Start) })
	case session.ConfirmStore:
		p.cfg.Disk.Confirm(c.Count)
	case session.LeaderChanged:
		p.leader.Store(&c.Leader)
		p.cfg.OnLeader(c.Leader, c.Term)
	case session.Registered:
		p.refusal.Store(nil)
		p.cfg.OnRegistered(c.ClusterID, c.Term)
	case session.Drained:
		select {
		case <-p.drained:
		default:
			close(p.drained)
		}
	default:
		panic(fmt.Sprintf("dataplane: unhandled session command: %T", c))
	}
}

func (p *Plane) toRegions(c session.ToRegion) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if c.Type != "" {
		if s := p.regions[c.Type]; s != nil {
			s.inbox.Put(s.itemFor(c.Event))
		}
		return
	}
	for _, s := range p.regions {
		s.inbox.Put(regionItem{event: c.Event})
	}
}

func (p *Plane) sendControl(to sharding.Member, m protocol.Message) {
	frame, err := protocol.AppendFrameUnder(protocol.OldestPeer, nil, m)
	if err == nil {
		err = p.cfg.Sender.SendControl(to, frame)
	}
	// the lease must not lapse because a load report does not fit into the frame
	if r, ok := m.(*protocol.Renew); ok && err != nil && (r.Load != nil || r.Backup != nil) {
		bare := *r
		bare.Load, bare.Backup = withoutShards(r.Load), nil
		p.sendControl(to, &bare)
		return
	}
	if err != nil { // whoever needs an answer repeats its message
		p.counts.SendErrors.Add(1)
		p.cfg.Logger.Debug("a control message could not be sent", "to", to, "kind", m.FrameKind(), "error", err)
	}
}

// withoutShards returns the node's own figures of a report that lists shards, and nil for any other.
func withoutShards(l *protocol.NodeLoad) *protocol.NodeLoad {
	if l == nil || len(l.Shards)+len(l.Metrics) == 0 && (l.State == nil || len(l.State.Shards) == 0) {
		return nil
	}
	short := *l
	short.Shards, short.Entities = nil, nil // without a count of entities, no shard that is left out counts as idle
	short.Metrics = nil
	if l.State != nil {
		short.State = &protocol.StateLoad{Bytes: l.State.Bytes, Refuses: l.State.Refuses, Partial: true}
	}
	return &short
}

// call runs f on the session's goroutine; it returns false, without having run it, once the plane is closed.
func (p *Plane) call(f func()) bool {
	done := make(chan struct{})
	if !p.inbox.Put(sessionItem{call: func() { f(); close(done) }}) {
		return false
	}
	<-done
	return true
}

// HandleControl takes a directive from an authenticated peer, and waits until it has been dealt with: so a peer that
// floods waits for the session, and never has more than one directive in memory or in the way of the leader's.
func (p *Plane) HandleControl(from sharding.Member, coordinator bool, m protocol.Directive) {
	step := func() {
		p.step(session.DirectiveReceived{From: from, Coordinator: coordinator, Message: m})
		p.noteAuthority()
	}
	if !p.inbox.Do(step) {
		p.call(step)
	}
}

// toAll hands an event to every region.
func (p *Plane) toAll(ev region.Event) { p.toRegions(session.ToRegion{Event: ev}) }

// MembershipChanged makes the session register again.
func (p *Plane) MembershipChanged() { p.post(session.MembershipChanged{}) }

// StrategyFiled tells the cluster that this node's file names another strategy for one of its types now.
func (p *Plane) StrategyFiled(ev session.StrategyFiled) { p.post(ev) }

// SettingsFiled tells the cluster what a reloaded file says of this node's types.
func (p *Plane) SettingsFiled(regions []protocol.RegionInfo) {
	p.post(session.SettingsFiled{Regions: regions})
}

// TagsChanged registers this node with other tags.
func (p *Plane) TagsChanged(tags map[string]string) { p.post(session.TagsChanged{Tags: tags}) }

// LeaderHinted says what raft knows.
func (p *Plane) LeaderHinted(m sharding.Member, term uint64) {
	p.post(session.LeaderHinted{Leader: m, Term: term})
}

// Drain hands off every shard and ends the regions, bounded by ctx; with handOff false they stop where they are.
// Afterwards the node only routes. A drain with handoff that was given up may be followed by one without.
func (p *Plane) Drain(ctx context.Context, handOff bool) error {
	p.post(session.StopRequested{Drain: handOff})
	select {
	case <-p.drained:
		p.awaitForwarding(ctx)
		return nil
	case <-ctx.Done():
		return fmt.Errorf("drain did not end in time: %w", context.Cause(ctx))
	case <-p.ctx.Done():
		return errStopping
	}
}

// MarkNoSuccessor records that this node is shutting down, and that no other node can take the shards of a type. The
// messages that wait here for such a shard fail.
func (p *Plane) MarkNoSuccessor(t sharding.TypeName) {
	if _, was := p.noSuccessor.Swap(t, nil); !was {
		p.toRegions(session.ToRegion{Type: t, Event: region.Forsaken{}})
	}
}

// NoSuccessor reports whether MarkNoSuccessor was called for a type.
func (p *Plane) NoSuccessor(t sharding.TypeName) bool {
	_, is := p.noSuccessor.Load(t)
	return is
}

// ownedChanged tells the session what all regions together serve.
func (p *Plane) ownedChanged(t sharding.TypeName, shards []protocol.ShardEpoch) {
	p.mu.Lock()
	p.owned[t] = shards
	var all []protocol.TypeShards
	for _, info := range p.cfg.Session.Regions {
		if o := p.owned[info.Type]; len(o) > 0 {
			all = append(all, protocol.TypeShards{Type: info.Type, Shards: o})
		}
	}
	// The lock is held so that two regions' reports reach the session in the order in which they were put together.
	p.post(session.OwnedReported{Owned: all})
	p.mu.Unlock()
}
