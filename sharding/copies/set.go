package copies

import (
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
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
	for _, store := range c.Set {
		if i := slices.IndexFunc(o.peers, func(p *peer) bool { return p.store == store }); i >= 0 {
			o.peers[i].stage = InSet
		} else if at := s.base.At; store != m.cfg.Store {
			o.peers = append(o.peers, &peer{store: store, stage: InSet, acked: at, sent: at, since: m.at})
		}
	}
	if store := c.Joiner(); o.join == nil && !store.IsZero() && store != m.cfg.Store {
		o.join = &join{shard: s, peer: &peer{store: store}, task: c.Task}
		o.peers = append(o.peers, o.join.peer)
		m.joins.queue = append(m.joins.queue, o.join)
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

// reviewSet asks for the set that the shard should have, until the map has it.
func (m *Machine) reviewSet(s *shard) {
	o, c := s.owner, s.copies
	want := protocol.SetChange{
		Shard: s.place.Shard, Epoch: o.epoch, Number: c.Number, Task: c.Task,
		Set: []sharding.Incarnation{m.cfg.Store},
	}
	differs := false
	lacks := !c.Standby.IsZero() && !c.Has(c.Standby) // then one other copy stands in for the standby
	for _, p := range o.peers {
		wanted := p.store == c.Standby || p.store == c.Target
		switch {
		case p.failed != "":
			want.Failed, want.Why, differs = p.store, p.failed, true
		case p.stage < Asked:
		case wanted || lacks:
			want.Set = append(want.Set, p.store)
			differs, lacks = differs || p.stage == Asked, lacks && wanted
		default:
			differs = true
		}
	}
	if o.better != nil && c.Has(o.better.store) {
		want.Set[0], want.Set = o.better.store, want.Set[:1]
		want.Failed, want.Why, differs = m.cfg.Store, "its disk lacks changes that another copy has", true
	}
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
