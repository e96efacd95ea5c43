package replication

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/placement/insync"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Only the owner requests a change of the set (C2), and it learns of the result only from the map. The leader may
// apply a request long after it was sent. So the owner counts a joiner that it has asked for until the task ends, and
// a follower that it wants removed until the map shows the removal (C1).

// maxPerRequest bounds the shards in one message to the leader.
const maxPerRequest = 1024

// updatePeers makes the owner's peers and join match the map.
func (m *Machine) updatePeers(s *shard) {
	o, c := s.owner, s.replicas
	if o.join != nil && o.join.task != c.Task {
		o.join = nil
	}
	o.peers = slices.DeleteFunc(o.peers, func(p *peer) bool {
		return (!c.Has(p.store) || p.stage < Asked) && (o.join == nil || p != o.join.peer)
	})
	if !slices.Contains(o.peers, o.ahead) {
		o.ahead = nil // another replica may be ahead too
	}
	for _, store := range c.Set {
		if i := slices.IndexFunc(o.peers, func(p *peer) bool { return p.store == store }); i >= 0 {
			o.peers[i].stage = InSet
		} else if at := s.base.At; store != m.cfg.Store {
			o.peers = append(o.peers, &peer{store: store, stage: InSet, acked: at, sent: at, since: m.now})
		}
	}
	if store := c.Joiner(); o.join == nil && !store.IsZero() && store != m.cfg.Store {
		o.join = &join{shard: s, peer: &peer{store: store, setNumber: c.Number}, task: c.Task}
		o.peers = append(o.peers, o.join.peer)
		m.enqueue(o.join)
	}
	o.compared = o.compared || len(c.Set) == 1
	o.belowMinSince = cmp.Or(o.belowMinSince, m.now)
	if !c.BelowMin() {
		o.belowMinSince = 0
	}
	o.requestAt = 0
}

// failPeer gives up on a follower, and tells the leader. A joiner whose addition was never requested stops being
// counted at once. Any other stays counted until the map changes.
func (m *Machine) failPeer(s *shard, p *peer, why string) {
	if p.failure != "" {
		return
	}
	p.failure, s.owner.requestAt = why, 0
	if p.stage < Asked {
		p.stage = Queued
	}
	m.reviewSet(s)
}

// wantedSet returns the request for the set that the shard should have, and whether there is anything to ask.
func (m *Machine) wantedSet(s *shard) (want protocol.SetChange, differs bool) {
	o, c, frozen := s.owner, s.replicas, m.awaitsComparison(s)
	replicas := make([]insync.Replica, 0, protocol.MaxStandbys+2)
	for _, p := range o.peers {
		absent := p.failure == reasonSilent || p.failure == reasonAbsent || p.failure == ShuttingDown
		r := insync.Replica{Store: p.store, Why: p.failure, Absent: absent}
		evictable := p.stage == InSet && p.store != c.Target && !frozen
		switch {
		case p.failure != "" && p.stage == InSet && !p.lost:
			r.Status = insync.Stalled
		case p.failure != "":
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
	return want, m.requestHandover(s, &want) || differs
}

// C10: an owner evicts a replica on a node with a network fault or a slow disk, if two replicas and the minimum remain
// on nodes that are not draining. The replica keeps its data, and catches up when its node is healthy again.

// delaysCommits reports whether a follower's node is unhealthy. It returns false on an unhealthy owner, which would
// gain nothing by an eviction.
func (m *Machine) delaysCommits(p *peer) bool {
	return m.unhealthy[p.store] && !m.unhealthy[m.cfg.Store] && !m.cfg.Off.Evict
}

// isRedundant reports whether a set has enough replicas to do without an unhealthy one.
func (m *Machine) isRedundant(c *protocol.Copies, set []sharding.Incarnation) bool {
	count := 0
	for _, store := range set {
		if _, present := m.members[store]; present && !m.draining[store] {
			count++
		}
	}
	return count >= max(2, int(c.Min)) || m.cfg.Off.Floor
}

// reviewSet requests the set that the shard should have, and repeats the request until the map shows it.
func (m *Machine) reviewSet(s *shard) {
	o := s.owner
	want, differs := m.wantedSet(s)
	if !differs {
		return
	}
	m.watch(s)
	if m.now < o.requestAt {
		return
	}
	o.requestAt = m.now.Add(m.retryInterval())
	if r, ok := m.lastRequest().(*protocol.ChangeSets); ok && r.Type == s.place.Type && len(r.Changes) < maxPerRequest {
		r.Changes = append(r.Changes, want)
		return
	}
	m.emit(ToCoordinator{&protocol.ChangeSets{Type: s.place.Type, Changes: []protocol.SetChange{want}}})
}

// lastRequest returns the message of the latest command if that goes to the leader, so that shards can share it.
func (m *Machine) lastRequest() protocol.Message {
	if len(m.cmds) == 0 {
		return nil
	}
	last, _ := m.cmds[len(m.cmds)-1].(ToCoordinator)
	return last.Message
}
