package coordinator

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A disk can come back with an old state: as an image of yesterday, as a copy, or because it had never written what it
// said it had. What was acknowledged since would be gone, and nobody would know. So each store counts what it writes,
// and the log knows how far each store has come:
//
//   - A node tells the count of its store when it registers, with each renewal of its lease, and when it ends.
//   - The entry that grants a lease has the count that came with the renewal. So the log knows of everything that left
//     the node before it sent that renewal, and needs no entries of its own for that.
//   - Each registration gives the store a number under which it begins, and no lease is granted before it has. So of
//     two copies with equally many records only the one that was used last may go on.
//   - Who brings a store with less than the log knows of is refused, and the store's shards wait. An operator brings
//     the right disk, or gives up what is missing.
//
// The log does not know what a store has written since its node sent the last renewal that was granted. That is what
// left the node in a third of a lease as a rule, and never in more than a whole one (I3).

// offerFor is how long after its last Register a refused store counts as there: its node asks every half second.
const offerFor = 3 * time.Second

// offer is an old state of a store, which a node has brought and was refused with.
type offer struct {
	count protocol.StoreCount
	at    sharding.Instant
}

// hear takes the word of a member on how far its store has come. Only stores that have had shards are known.
func (s *State) hear(m sharding.Member, c protocol.StoreCount) {
	_, reg := s.registered(m)
	if reg == nil {
		return
	}
	if n := s.numbers[reg.info.Store]; n != 0 && s.stores[n-1].count.Less(c) {
		s.stores[n-1].count, s.stores[n-1].lost = c, false
		s.recordCount(&s.stores[n-1], protocol.ConfirmedCount{Count: c, Process: m.Incarnation})
	}
}

// hearAll does that for the members of a GrantLeases.
func (s *State) hearAll(g *protocol.GrantLeases) {
	for i, c := range g.Counts {
		if i < len(g.Members) && c != (protocol.StoreCount{}) {
			s.hear(g.Members[i], c)
		}
	}
}

// news gives the count of a member's store if the log does not know of it yet, else nil.
func (s *State) news(m sharding.Member, c *protocol.StoreCount) *protocol.StoreCount {
	_, reg := s.registered(m)
	if reg == nil || c == nil {
		return nil
	}
	if n := s.numbers[reg.info.Store]; n == 0 || !s.stores[n-1].count.Less(*c) {
		return nil
	}
	return c
}

// start is the number under which a member's store has to begin; 0: it has no store.
func (s *State) start(m sharding.Member) uint64 {
	if _, reg := s.registered(m); reg != nil && !reg.info.Store.IsZero() {
		return reg.index
	}
	return 0
}

// mayRenew says that a member's store has begun, and has all that it ever had. A process that was taken back to an old
// state of its memory fails here: its lease lapses, and its next Register is refused.
func (s *State) mayRenew(m sharding.Member, c *protocol.StoreCount) bool {
	_, reg := s.registered(m)
	if reg == nil || c == nil || reg.info.Store.IsZero() || s.off.OldStores {
		return true
	}
	n := s.numbers[reg.info.Store]
	return c.Start >= reg.index && (n == 0 || !c.Less(s.stores[n-1].count))
}

// oldStore says why a store may not come back as it is; nil: it may. at is what the log knows of it.
func (s *State) oldStore(m sharding.Member, at uint32, c *protocol.StoreCount) *protocol.Refusal {
	known := &s.stores[at-1]
	isEmpty := c != nil && *c == (protocol.StoreCount{})
	if known.lost && !isEmpty && (c == nil || c.Less(known.count)) && !s.off.LostStores {
		return &protocol.Refusal{Code: "store", Detail: fmt.Sprintf("what node %s has in data_dir/store was "+
			"declared lost, and its shards were created again: move the directory data_dir/store elsewhere, and "+
			"start the node again",
			m.Node)}
	}
	if c == nil || known.lost || !c.Less(known.count) || s.off.OldStores {
		return nil
	}
	t, shard, shards := s.kept(at)
	if shards == 0 {
		return nil // it has nothing that could be old
	}
	what := fmt.Sprintf("has gone back to an old state: it has %s, and had %d", count(int(c.Records), "record"),
		known.count.Records)
	switch {
	case isEmpty:
		what = fmt.Sprintf("is empty, and had the state of %s", count(shards, "shard"))
	case c.Records >= known.count.Records:
		what = "is a copy, and the other one was used since it was made"
	}
	but := ""
	if s.standbysWanted(s.typeAt(t)) > 0 {
		but = ". If all its shards have standbys, do nothing: those take over, and the node is let in"
	}
	return &protocol.Refusal{Code: protocol.RefusedOldStore, Detail: fmt.Sprintf("data_dir/store of node %s "+
		"%s. Its shards wait. Stop the node, bring the right disk (is it mounted?) and start the node again; or "+
		"give up what is missing: drover shard recover %s %d --accept-data-loss%s", m.Node, what, t, shard, but)}
}

// kept counts the shards that have their state in a store, and names the first.
func (s *State) kept(at uint32) (of sharding.TypeName, first uint32, shards int) {
	for _, t := range s.types {
		for i, its := range t.store {
			if its != at && !t.copies[uint32(i)].Has(s.stores[at-1].id) {
				continue
			}
			if shards == 0 {
				of, first = t.name, uint32(i)
			}
			shards++
		}
	}
	return of, first, shards
}

// holds says that the node which brought it is still there.
func (o offer) holds(now sharding.Instant) bool { return o.at != 0 && now < o.at.Add(offerFor) }

// offered notes an old state that was refused, so that an operator can have it rather than nothing. Of two the better
// one counts.
func (m *Machine) offered(msg *protocol.Register, refused *protocol.Refusal) {
	if refused.Code != protocol.RefusedOldStore || msg.Count.Records == 0 {
		return
	}
	if o := m.offers[msg.Info.Store]; !o.holds(m.at) || !msg.Count.Less(o.count) {
		m.offers[msg.Info.Store] = offer{*msg.Count, m.at}
	}
}

// hears notes the latest count that a member has told, for the entry of its end.
func (p *peer) hears(c *protocol.StoreCount) {
	if c != nil && (p.count == nil || p.count.Less(*c)) {
		p.count = c
	}
}
