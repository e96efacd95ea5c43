package coordinator

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The leader gives each shard of a type with standby = 1 a second store: in another zone than the owner's where there
// is one, and else wherever a hash of shard and store says. So the shards of a lost node go to all the others.
//
// A standby stays where it is until its owner gives it up, an operator drains its node, or another zone can have it.

// standbys is what the leader has yet to see to.
type standbys struct {
	all      bool // members have changed: every shard is looked at
	shards   map[uint32]struct{}
	again    sharding.Instant // all are looked at then; 0: no
	planning bool
	failed   map[link]sharding.Instant
}

// link is the way from an owner's store to that of a copy.
type link struct{ owner, copy sharding.Incarnation }

const (
	shunFor  = 30 * time.Second // a link that has failed is taken only if there is no other
	pauseFor = time.Second      // and not at all for so long
)

func (m *Machine) shuns(r *run, l link, d time.Duration) bool {
	at, failed := r.copying.standbys.failed[l]
	return failed && m.at < at.Add(d)
}

// wantsStandby says that the file of some host asks for one. So a rolling restart turns it on at its first node, and
// off at its last.
func (s *State) wantsStandby(t *typeState) bool {
	return slices.ContainsFunc(s.members(), func(n uint32) bool {
		g := s.slots[n].reg.region(t.name)
		return g != nil && g.Hosts && g.Standby > 0
	})
}

func (m *Machine) driveStandbys(r *run, t *typeState) {
	b := &r.copying.standbys
	if b.again != 0 && m.at >= b.again {
		b.all, b.again = true, 0
	}
	if b.planning || !b.all && len(b.shards) == 0 || !t.keepsState() {
		return
	}
	shards, all := sortedKeys(b.shards), b.all
	b.all, b.shards = false, map[uint32]struct{}{}
	wanted := m.state.wantsStandby(t)
	if !m.state.hasCopies() || !wanted && len(t.copies) == 0 {
		return
	}
	if all {
		shards = shards[:0]
		for i := range t.numShards {
			shards = append(shards, i)
		}
	}
	body := &protocol.PlanStandbys{Type: t.name}
	for _, i := range shards {
		if t.store[i] == 0 || t.state[i] != protocol.Homed {
			continue
		}
		plan := protocol.ShardStore{Shard: sharding.ShardID(i), Epoch: t.epoch[i]}
		c := m.state.copiesOf(t, i)
		if wanted {
			plan.Store = m.standbyFor(r, t, i, &c)
		}
		if plan.Store != c.Standby {
			body.Standbys = append(body.Standbys, plan)
		}
		if b.all = len(body.Standbys) == homesPerEntry; b.all {
			break
		}
	}
	if b.planning = len(body.Standbys) > 0; b.planning {
		m.proposeFor(r, &protocol.Entry{Kind: protocol.KindPlanStandbys, PlanStandbys: body}, func(res Result) {
			b.planning, b.all = false, b.all || res.isOpen()
		})
	}
}

// standbyFor gives the store that is to have a shard's standby; zero: there is none.
func (m *Machine) standbyFor(r *run, t *typeState, i uint32, c *protocol.Copies) sharding.Incarnation {
	s := m.state
	owner := &s.slots[t.owner[i]].reg.info
	anyZone := c.Standby.IsZero()
	if !anyZone {
		reg := s.slots[s.bringer(c.Standby, "")].reg
		anyZone = reg != nil && (reg.draining && !reg.ends || !reg.hosts(t.name))
		if !anyZone && (reg == nil || reg.info.Zone != owner.Zone) {
			return c.Standby
		}
	}
	best, bestRank := c.Standby, uint64(0)
	for _, who := range r.candidates {
		_, reg := s.registered(who)
		if !s.fit(t, who) || reg.info.Store == owner.Store || !anyZone && reg.info.Zone == owner.Zone {
			continue
		}
		store := reg.info.Store
		l := link{owner.Store, store}
		shunned := m.shuns(r, l, shunFor)
		if b := &r.copying.standbys; shunned && b.again == 0 {
			b.again = m.at.Add(pauseFor)
		}
		if shunned && !anyZone || m.shuns(r, l, pauseFor) {
			continue
		}
		rank := mix(binary.LittleEndian.Uint64(store[:])^mix(uint64(i)))>>3 | 1
		for bit, is := range [...]bool{c.Has(store), reg.info.Zone != owner.Zone, !shunned} {
			if is {
				rank |= 1 << (61 + bit)
			}
		}
		if rank > bestRank {
			best, bestRank = store, rank
		}
	}
	return best
}
