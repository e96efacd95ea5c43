package coordinator

import (
	"cmp"
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// An operator gives up a store that shards wait for. Each of them then goes on with the best there is:
//
//  1. another copy of its set, for which it waits: nothing is lost;
//  2. the rows in its parent, if its split has switched and the parent has not begun to delete them;
//  3. the old state of the disk that the store's node offers;
//  4. a stray: a copy that had left the set;
//  5. nothing: it begins anew.

// stray is the best copy outside the set that a member has told of.
type stray struct {
	protocol.Stray
	store sharding.Incarnation
	heard sharding.Instant
}

func (m *Machine) straysTold(from sharding.Member, msg *protocol.Strays) {
	t := m.state.typeAt(msg.Type)
	if t == nil {
		return
	}
	strays := m.run(t).copying.strays
	for _, c := range msg.Copies {
		i := uint32(c.Shard)
		best, known := m.stray(t, i)
		if t.copiesAt(i) != nil &&
			(!known || cmp.Or(cmp.Compare(c.Under, best.Under), cmp.Compare(c.At, best.At)) >= 0) {
			strays[i] = stray{c, m.state.storeAt(m.state.lookup[from]), m.at}
		}
	}
}

// stray gives that of a waiting shard, if its node still tells of it.
func (m *Machine) stray(t *typeState, i uint32) (stray, bool) {
	c, known := m.run(t).copying.strays[i]
	return c, known && c.Epoch == t.epoch[i] && m.at < c.heard.Add(offerFor)
}

// heirs gives the strays of the shards that wait for a store.
func (m *Machine) heirs(at uint32) (heirs []protocol.Heir) {
	for _, t := range m.state.types {
		for _, i := range sortedKeys(m.run(t).copying.strays) {
			if c, there := m.stray(t, i); there && t.store[i] == at && len(t.copies[i].Set) == 1 {
				heir := protocol.ShardStore{Shard: c.Shard, Epoch: c.Epoch, Store: c.store}
				heirs = append(heirs, protocol.Heir{Type: t.name, Copy: heir})
			}
		}
	}
	return heirs
}

// recover gives up the store that a shard waits for.
func (m *Machine) recover(q RecoverShard) (*protocol.Entry, Result) {
	t, r := m.state.shard(q.Type, q.Shard)
	if t == nil {
		return nil, r
	}
	at := t.storeOf(uint32(q.Shard))
	if at == 0 || t.state[q.Shard] != protocol.Unassigned {
		return nil, refuse(
			CodeConflict,
			"shard %d of %s waits for no state: there is nothing to give up",
			q.Shard,
			q.Type,
		)
	}
	if r := m.state.present(at); r.Code != "" {
		return nil, r
	}
	body := &protocol.GiveUpStore{Store: m.state.stores[at-1].id}
	if o := m.offers[body.Store]; o.holds(m.at) {
		body.Keep = &o.count
	} else if m.at <= m.floor {
		return nil, refuse(CodeConflict, "this coordinator has just begun to lead, and waits to hear which disks are "+
			"there: try again in %s", m.floor.Sub(m.at).Round(time.Second)+time.Second)
	} else {
		body.Heirs = m.heirs(at)
	}
	return &protocol.Entry{Kind: protocol.KindGiveUpStore, GiveUpStore: body}, Result{}
}

// present refuses to give up a store that a member has.
func (s *State) present(at uint32) Result {
	n := s.bringer(s.stores[at-1].id, "")
	if n == 0 {
		return Result{}
	}
	node := s.slots[n].member.Node
	return refuse(CodeConflict, "node %s is there and has that state: if it drains, end that by drover cluster drain "+
		"--undo %s", node, node)
}

func (s *State) applyGiveUpStore(g *protocol.GiveUpStore, now int64) Result {
	at := s.numbers[g.Store]
	if at == 0 {
		return refuse(CodeConflict, "no shard has state in that store")
	}
	if r := s.present(at); r.Code != "" {
		return r
	}
	if g.Keep != nil {
		s.stores[at-1].count = *g.Keep
	} else {
		s.stores[at-1].count, s.stores[at-1].lost = protocol.StoreCount{Start: s.index}, true
	}
	heirs := map[TypeShard]protocol.ShardStore{}
	for _, h := range g.Heirs {
		heirs[TypeShard{h.Type, h.Copy.Shard}] = h.Copy
	}
	for _, t := range s.types {
		lost := false
		for i, its := range t.store {
			if its == at || t.copies[uint32(i)].Has(g.Store) {
				lost = lost || len(without(s.copiesOf(t, uint32(i)).Set, g.Store)) == 0
				s.giveUp(t, uint32(i), g, heirs[TypeShard{t.name, sharding.ShardID(i)}])
			}
		}
		if lost {
			s.noteLoss(t, 0, now)
		}
	}
	return Result{}
}

// giveUp takes a store out of the set of a shard.
func (s *State) giveUp(t *typeState, i uint32, g *protocol.GiveUpStore, heir protocol.ShardStore) {
	c := s.copiesOf(t, i)
	c.Set = without(c.Set, g.Store)
	switch {
	case len(c.Set) > 0:
	case s.mayUndoSwitch(t, i):
		s.undoSwitch(t, i)
		return
	case g.Keep != nil:
		return
	case heir.Epoch == t.epoch[i] && s.numbers[heir.Store] != 0 && s.bringer(heir.Store, "") != 0:
		c.Set = []sharding.Incarnation{heir.Store}
	default:
		c.Set, c.Former, c.Life = nil, nil, s.index
	}
	if dropStandby(&c, g.Store); t.owner[i] == 0 {
		c.Standby, c.Second = sharding.Incarnation{}, sharding.Incarnation{}
	}
	if t.copies[i] != nil || t.inSplit(i) { // mayUndoSwitch compares lives
		s.setCopies(t, i, c)
	}
	if len(c.Set) == 0 {
		t.store[i] = 0
	} else if t.store[i] == s.numbers[g.Store] {
		t.store[i] = s.numbers[c.Set[0]]
	}
	s.touch(t, i)
}

func (m *Machine) tellGivenUp(g *protocol.GiveUpStore, shards int) {
	node := m.state.stores[m.state.numbers[g.Store]-1].node
	text := fmt.Sprintf("an operator has accepted the loss of the data on node %s: the state of %s", node,
		count(shards, "shard"))
	if g.Keep != nil {
		text = fmt.Sprintf("an operator has accepted the loss of recent writes on node %s: its shards "+
			"continue from the %s that it has", node, count(int(g.Keep.Records), "record"))
	}
	if len(g.Heirs) > 0 {
		text += fmt.Sprintf("; %d of them continue from older replicas, without what was written since", len(g.Heirs))
	}
	m.note(Note{Kind: NoteStoreGivenUp, Level: Warn, Node: node, Count: shards, Text: text})
}
