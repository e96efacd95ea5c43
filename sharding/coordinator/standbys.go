package coordinator

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The leader gives each shard as many standbys as its type asks for: in other zones than its other replicas where
// possible, and else wherever a hash of shard and store says. So the shards of a lost node go to all its neighbors
// (see neighbors.go).
//
// A standby stays until its owner drops it or reports it as stalled, an operator drains its node, another zone can have
// it, or it is moved for balance (see standbymoves.go). The place of one that is only absent stays vacant for a
// while, since catching up is cheaper than a copy.
//
// A node that would delay commits gets a standby only if the shard would otherwise have a single replica, or fewer than
// its minimum. The owner evicts by the same rule (copies/set.go).

// standbys is what the leader has yet to see to.
type standbys struct {
	all      bool       // members have changed: every shard is to be looked at
	changed  shardQueue // these come first
	others   shardQueue
	retries  delayed // a host that has just failed may be tried again
	awaiting delayed // a former replica may come back, or be given up
	planning bool
	failed   map[link]sharding.Instant
	stalled  map[link]sharding.Instant
	faulty   map[sharding.Incarnation]sharding.Instant // stores that failed for another reason than absence
	vacant   map[uint32]sharding.Instant               // since when a shard has had former replicas
	standbyMoves
}

// delayed are shards that are looked at again after a while.
type delayed struct {
	shardQueue
	since sharding.Instant
}

func (d *delayed) add(i uint32, now sharding.Instant) {
	if d.size == 0 {
		d.since = now
	}
	d.shardQueue.add(i)
}

// release moves the shards to a queue after pauseFor, or later if so many would keep the leader busy.
func (d *delayed) release(to *shardQueue, now sharding.Instant) {
	if d.size > 0 && now.Sub(d.since) >= max(pauseFor, 50*costOfStandbys*time.Duration(d.size)) {
		to.absorb(&d.shardQueue)
	}
}

func newStandbys() standbys {
	return standbys{
		failed:  map[link]sharding.Instant{},
		stalled: map[link]sharding.Instant{},
		faulty:  map[sharding.Incarnation]sharding.Instant{},
		vacant:  map[uint32]sharding.Instant{},
		standbyMoves: standbyMoves{
			moves: map[uint32]standbyMove{}, named: map[uint32][]sharding.Member{},
			rests: map[uint32]sharding.Instant{},
		},
	}
}

// link is the way from an owner's store to that of a copy.
type link struct{ owner, copy sharding.Incarnation }

const (
	shunFor  = 30 * time.Second // a link that has failed is taken only if there is no other
	pauseFor = time.Second      // and not at all for so long

	defaultReplaceAfter = 2 * time.Minute
	lastReplicaWaits    = 10 * time.Second // the same for a shard that is down to one replica
)

func (m *Machine) shuns(r *run, l link, d time.Duration) bool {
	at, failed := r.copying.standbys.failed[l]
	return failed && m.at < at.Add(d)
}

// standbysWanted is the most that the file of any host asks for, so a rolling restart raises it at its first node, and
// lowers it at its last. It is never too few for min_replicas.
func (s *State) standbysWanted(t *typeState) int {
	cache := s.memberIndex().standbys
	asked, known := cache[t]
	if !known {
		for _, n := range s.members() {
			if g := s.slots[n].reg.region(t.name); g != nil && g.Hosts {
				if asked = max(asked, int(g.Standby)); asked >= protocol.MaxStandbys {
					break
				}
			}
		}
		cache[t] = asked
	}
	wanted := max(asked, int(t.minimum.value())-1)
	if !s.hasMinimum() {
		return min(wanted, 1)
	}
	return min(wanted, protocol.MaxStandbys)
}

func (m *Machine) driveStandbys(r *run, t *typeState) {
	b := &r.copying.standbys
	m.balanceStandbys(r, t)
	if b.planning || !t.keepsState() {
		return
	}
	b.retries.release(&b.changed, m.at)
	b.awaiting.release(&b.others, m.at)
	if b.all {
		b.all = false
		b.others.fill(t.numShards)
	}
	if b.changed.size+b.others.size == 0 {
		return
	}
	wanted := m.state.standbysWanted(t)
	if !m.state.hasCopies() || wanted == 0 && len(m.state.indexOf(t).byStore) == 0 {
		b.changed, b.others = shardQueue{}, shardQueue{}
		return
	}
	if t.numShards <= plansPerEntry { // one entry can hold all
		b.changed.absorb(&b.others)
	}
	body := &protocol.PlanStandbys{Type: t.name, Standbys: m.planStandbys(r, t, &b.changed, wanted)}
	if len(body.Standbys) == 0 {
		body.Standbys = m.planStandbys(r, t, &b.others, wanted)
	}
	if b.planning = len(body.Standbys) > 0; b.planning {
		m.proposeFor(r, &protocol.Entry{Kind: protocol.KindPlanStandbys, PlanStandbys: body}, func(res Result) {
			b.planning, b.all = false, b.all || res.isOpen()
		})
	}
}

// plansPerEntry keeps the step short that applies a PlanStandbys or ChangeSets.
const plansPerEntry = 1024

// planStandbys takes shards from a queue while there is time, and returns the plans of those that need one.
func (m *Machine) planStandbys(r *run, t *typeState, q *shardQueue, wanted int) (plans []protocol.ShardStore) {
	for q.size > 0 && len(plans) < plansPerEntry && m.hasTime() {
		m.charge(1, costOfStandbys)
		i := q.pop()
		if t.store[i] != 0 && t.state[i] == protocol.Homed {
			plan := protocol.ShardStore{Shard: sharding.ShardID(i), Epoch: t.epoch[i]}
			c := m.state.copiesOf(t, i)
			plan.Store, plan.Second = m.standbysFor(r, t, i, &c, wanted)
			if plan.Store != c.Standby || plan.Second != c.Second || len(c.Former) > 0 && len(c.Set) > wanted {
				plans = append(plans, plan)
			}
		}
		delete(r.copying.standbys.moves, i)
	}
	return plans
}

// standbysFor returns the stores that are to have a shard's standbys. first is zero only if both are.
func (m *Machine) standbysFor(r *run, t *typeState, i uint32, c *protocol.Copies, wanted int) (
	first, second sharding.Incarnation,
) {
	plan := [protocol.MaxStandbys]sharding.Incarnation{c.Standby, c.Second}
	if k := slices.Index(plan[:], m.state.storeAt(t.owner[i])); k >= 0 { // planned while it was the heir
		plan = [protocol.MaxStandbys]sharding.Incarnation{plan[1-k]}
	}
	if wanted == 1 && !c.Has(plan[0]) && c.Has(plan[1]) {
		plan[0] = plan[1]
	}
	m.chooseStandbys(r, t, i, c, &plan)
	clear(plan[wanted:])
	awaited := slices.DeleteFunc(m.awaited(r, t, i, c), c.IsStandby)
	for k := range wanted {
		if !plan[k].IsZero() || len(awaited) == 0 {
			plan[k] = m.standbyFor(r, t, i, c, plan[k], plan[1-k])
			continue
		}
		back := slices.IndexFunc(awaited, func(store sharding.Incarnation) bool {
			s := m.state
			n := s.bringer(store, "")
			usable := s.conditionsAt(n).Prompt() || s.severityAt(t, n)&^failing == slow && s.blocksOnShutdown(c)
			return s.fit(t, s.slots[n].member) && usable && !s.conditionsAt(n).Unresponsive() && store != plan[1-k] &&
				!m.shuns(r, link{s.storeAt(t.owner[i]), store}, pauseFor)
		})
		if back >= 0 {
			plan[k] = awaited[back]
		}
		awaited = slices.Delete(awaited, max(back, 0), max(back, 0)+1)
		r.copying.standbys.awaiting.add(i, m.at)
	}
	if plan[0].IsZero() {
		return plan[1], plan[0]
	}
	return plan[0], plan[1]
}

// blocksOnShutdown reports whether a shard needs a node that is shutting down, or else a slow one, for its minimum.
func (s *State) blocksOnShutdown(c *protocol.Copies) bool {
	parting, staying := false, 0
	for _, store := range c.Set {
		if n := s.bringer(store, ""); s.parts(n) {
			parting = true
		} else if s.conditionsAt(n).Prompt() {
			staying++
		}
	}
	return parting && staying < int(c.Min)
}

// isStalled says that the owner of a shard has just reported a replica as stalled.
func (m *Machine) isStalled(r *run, t *typeState, i uint32, store sharding.Incarnation) bool {
	at, is := r.copying.standbys.stalled[link{m.state.storeAt(t.owner[i]), store}]
	return is && m.at < at.Add(pauseFor)
}

// awaited returns the former replicas of a shard that are not to be replaced yet. An empty node that joins after
// one has gone is probably its replacement, and is not ready before it has its replicas.
func (m *Machine) awaited(r *run, t *typeState, i uint32, c *protocol.Copies) []sharding.Incarnation {
	s, b := m.state, &r.copying.standbys
	if len(c.Former) == 0 {
		delete(b.vacant, i)
		return nil
	}
	if _, known := b.vacant[i]; !known {
		b.vacant[i] = m.at
	}
	wait := cmp.Or(m.cfg.ReplaceAfter, defaultReplaceAfter)
	if len(c.Set) == 1 {
		wait = min(wait, lastReplicaWaits)
	}
	stalled := func(store sharding.Incarnation) bool { return m.isStalled(r, t, i, store) }
	if c.BelowMin() || slices.ContainsFunc(c.Set, stalled) || m.at >= b.vacant[i].Add(wait) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Former), func(store sharding.Incarnation) bool {
		at, faulty := b.faulty[store]
		reg := s.slots[s.newest(s.nodeOf(store))].reg
		return faulty && m.at < at.Add(shunFor) || reg == nil && m.emptyAt > m.heardAt[store] ||
			reg != nil && (reg.info.Store != store || !reg.hosts(t.name) || reg.drains(t.name) && !reg.ends)
	})
}

// standbyFor returns the store for one standby's place, given the present one and the other standby. Each may be zero.
func (m *Machine) standbyFor(
	r *run, t *typeState, i uint32, c *protocol.Copies, present, other sharding.Incarnation,
) sharding.Incarnation {
	s := m.state
	owner := &s.slots[t.owner[i]].reg.info
	var beside *registration
	if !other.IsZero() {
		beside = s.slots[s.bringer(other, "")].reg
	}
	newZone := func(zone string) bool { return zone != owner.Zone && (beside == nil || zone != beside.info.Zone) }

	working := 1
	if beside != nil && !m.isStalled(r, t, i, other) && !s.blocksOnShutdown(c) {
		working++
	}
	needed := working < max(2, int(c.Min))

	best, bestRank, anyZone, anyHealth := present, uint64(0), true, needed && !m.cfg.Off.Health.Recall
	if !present.IsZero() {
		switch reg := s.slots[s.bringer(present, "")].reg; {
		case reg != nil && (reg.drains(t.name) && !reg.ends || !reg.hosts(t.name)):
			if s.hasMinimum() { // its owner keeps it in the set for as long as the minimum needs it
				best = sharding.Incarnation{}
			}
		case c.Has(present) && m.isStalled(r, t, i, present):
		case reg != nil && !reg.conditions.Prompt() && needed && (c.Has(present) || !reg.conditions.Connected()):
			anyHealth = false
		case reg != nil && !reg.conditions.Connected() && !c.Has(present): // a disk may be slow because of the copy
			best = sharding.Incarnation{}
		case reg == nil || newZone(reg.info.Zone) || m.strategyMayPlaceStandbys(r, t):
			return present
		default:
			anyZone, anyHealth = false, false
		}
	}
	consider := func(who sharding.Member) {
		m.charge(1, costOfHost)
		_, reg := s.registered(who)
		if !s.fit(t, who) || !anyZone && !newZone(reg.info.Zone) || !anyHealth && !reg.conditions.Prompt() {
			return
		}
		store := reg.info.Store
		if store == owner.Store || store == other || store == present ||
			reg.conditions.Unresponsive() && !c.Has(store) {
			return
		}
		l := link{owner.Store, store}
		shunned, cut := m.shuns(r, l, shunFor), m.health.Cut(s.slots[t.owner[i]].member, who)
		if shunned || cut {
			r.copying.standbys.retries.add(i, m.at)
		}
		if cut || shunned && !anyZone || m.shuns(r, l, pauseFor) {
			if best.IsZero() && c.Has(present) { // a drained replica stays while its replacement is to be tried again
				best = present
			}
			return
		}
		rank := mix(binary.LittleEndian.Uint64(store[:])^mix(uint64(i)))>>6 | 1
		merits := [...]bool{ // the least important first
			m.diskRoom(who) > 0, slices.Contains(c.Former, store), c.Has(store), newZone(reg.info.Zone),
			reg.conditions.Prompt(), !shunned,
		}
		for bit, is := range merits {
			if is {
				rank |= 1 << (58 + bit)
			}
		}
		if rank > bestRank {
			best, bestRank = store, rank
		}
	}
	for _, who := range m.standbyHosts(r, s.slots[t.owner[i]].member, c.Set, c.Former) {
		consider(who)
	}
	// A replica on a distant host is better than none, or than one that holds up commits.
	if lacks := best.IsZero() || anyZone && best == present; lacks && r.ring != nil {
		for _, who := range r.replicaHosts {
			consider(who)
		}
	}
	return best
}
