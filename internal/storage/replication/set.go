package replication

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/placement/insync"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Only the owner asks for a change of the set (C2), and only the map tells it that the change is made. A request may
// be applied long after it was sent. So the owner counts a copy that it has asked for until the task is over, and one
// that it wants out until it is out (C1).

// perRequest bounds the shards of one message to the leader.
const perRequest = 1024

// followSet brings the peers in line with the map.
func (m *Machine) followSet(s *shard) {
	o, c := s.owner, s.copies
	if o.join != nil && o.join.task != c.Task {
		o.join = nil
	}
	o.peers = slices.DeleteFunc(o.peers, func(p *peer) bool {
		return (!c.Has(p.store) || p.stage < Asked) && (o.join == nil || p != o.join.peer)
	})
	if !slices.Contains(o.peers, o.better) {
		o.better = nil // another replica may be ahead too
	}
	for _, store := range c.Set {
		if i := slices.IndexFunc(o.peers, func(p *peer) bool { return p.store == store }); i >= 0 {
			o.peers[i].stage = InSet
		} else if at := s.base.At; store != m.cfg.Store {
			o.peers = append(o.peers, &peer{store: store, stage: InSet, acked: at, sent: at, since: m.at})
		}
	}
	if store := c.Joiner(); o.join == nil && !store.IsZero() && store != m.cfg.Store {
		o.join = &join{shard: s, peer: &peer{store: store, joined: c.Number}, task: c.Task}
		o.peers = append(o.peers, o.join.peer)
		m.enqueue(o.join)
	}
	o.compared = o.compared || len(c.Set) == 1
	if o.short = cmp.Or(o.short, m.at); !c.BelowMin() {
		o.short = 0
	}
	o.askAt = 0
}

// fail gives a copy up. One that nobody has asked for stops counting at once.
func (m *Machine) fail(s *shard, p *peer, why string) {
	if p.failed != "" {
		return
	}
	p.failed, s.owner.askAt = why, 0
	if p.stage < Asked {
		p.stage = Queued
	}
	m.reviewSet(s)
}

// wantedSet returns the request for the set that the shard should have, and whether there is anything to ask.
func (m *Machine) wantedSet(s *shard) (want protocol.SetChange, differs bool) {
	o, c, frozen := s.owner, s.copies, m.awaitsComparison(s)
	replicas := make([]insync.Replica, 0, protocol.MaxStandbys+2)
	for _, p := range o.peers {
		absent := p.failed == silent || p.failed == away || p.failed == ShuttingDown
		r := insync.Replica{Store: p.store, Why: p.failed, Absent: absent}
		evictable := p.stage == InSet && p.store != c.Target && !frozen
		switch {
		case p.failed != "" && p.stage == InSet && !p.lost:
			r.Status = insync.Stalled
		case p.failed != "":
			r.Status = insync.Lost
		case p.stage < Asked || p.stage == Asked && frozen:
			continue
		case p.stage == Asked:
			r.Status = insync.CaughtUp
		case evictable && m.delaysCommits(p):
			r.Status = insync.Unhealthy
		}
		replicas = append(replicas, r)
	}
	want, differs = insync.Wanted(c, m.cfg.Store, replicas, insync.Policy{
		Frozen: frozen, DropStalled: m.cfg.Off.Retain,
		Redundant: func(set []sharding.Incarnation) bool { return m.isRedundant(c, set) },
	})
	want.Shard, want.Epoch = s.place.Shard, o.epoch
	for _, p := range o.peers {
		p.retained = slices.Contains(want.Stalled, p.store)
	}
	return want, m.giveAway(s, &want) || differs
}

// C10: an owner evicts a replica on a node with a network fault or a slow disk, if two replicas and the minimum remain
// on nodes that are not draining. The replica keeps its data, and catches up when its node is healthy again.

// delaysCommits is false on an unhealthy owner, which would gain nothing by an eviction.
func (m *Machine) delaysCommits(p *peer) bool {
	return m.unhealthy[p.store] && !m.unhealthy[m.cfg.Store] && !m.cfg.Off.Evict
}

func (m *Machine) isRedundant(c *protocol.Copies, set []sharding.Incarnation) bool {
	present := 0
	for _, store := range set {
		if _, there := m.members[store]; there && !m.draining[store] {
			present++
		}
	}
	return present >= max(2, int(c.Min)) || m.cfg.Off.Floor
}

// reviewSet asks for the set that the shard should have, until the map has it.
func (m *Machine) reviewSet(s *shard) {
	o := s.owner
	want, differs := m.wantedSet(s)
	if !differs {
		return
	}
	m.watch(s)
	if m.at < o.askAt {
		return
	}
	o.askAt = m.at.Add(m.repeatAfter())
	if r, ok := m.lastRequest().(*protocol.ChangeSets); ok && r.Type == s.place.Type && len(r.Changes) < perRequest {
		r.Changes = append(r.Changes, want)
		return
	}
	m.do(ToCoordinator{&protocol.ChangeSets{Type: s.place.Type, Changes: []protocol.SetChange{want}}})
}

// lastRequest gives the message of the last command if that goes to the leader, so that shards can share it.
func (m *Machine) lastRequest() protocol.Message {
	if len(m.cmds) == 0 {
		return nil
	}
	last, _ := m.cmds[len(m.cmds)-1].(ToCoordinator)
	return last.Message
}
