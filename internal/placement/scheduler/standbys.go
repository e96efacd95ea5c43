package scheduler

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Each shard gets as many standbys as its type asks for: in other zones than its other replicas where possible, and
// otherwise wherever a hash of shard and store says. So the shards of a lost node go to all its neighbors (ring.go).
//
// A standby stays until its owner drops it or reports it as stalled, an operator drains its node, another zone can have
// it, or it is moved for balance (standby_moves.go). The place of one that is only absent stays vacant for a while,
// since catching up is cheaper than a copy.
//
// A node that would delay commits gets a standby only if the shard would otherwise have a single replica, or fewer than
// its minimum. The owner evicts by the same rule (internal/storage/replication/set.go).
//
// A repair restores redundancy, so it is never refused. Backoffs only decide which host it chooses.

const (
	// PlansPerEntry keeps the step short that applies an entry about replicas.
	PlansPerEntry = 1024
	// lastReplicaTimeout limits replace_after for a shard that is down to one replica.
	lastReplicaTimeout = 10 * time.Second
	recheckAfter       = time.Second
)

// standbyPlaces are the stores of a shard's standbys. A vacant place is zero.
type standbyPlaces = [protocol.MaxStandbys]sharding.Incarnation

type standbys struct {
	all      bool       // every shard has to be checked
	changed  ShardQueue // these are checked first
	others   ShardQueue
	retries  delayedQueue // a host that has just failed may be tried again
	awaiting delayedQueue // a former replica may come back, or be given up
	planning bool         // a PlanStandbys is on its way

	vacant map[uint32]sharding.Instant // since when a shard has had former replicas
	failed failedTargets               // since a shard last had all its standbys in sync
	standbyMovement
}

func newStandbys() standbys {
	return standbys{
		vacant:          map[uint32]sharding.Instant{},
		failed:          failedTargets{},
		standbyMovement: standbyMovement{moves: map[uint32]Intent{}, named: map[uint32][]sharding.Member{}},
	}
}

// delayedQueue has shards that are checked again after a while.
type delayedQueue struct {
	ShardQueue
	since sharding.Instant
}

func (d *delayedQueue) add(i uint32, now sharding.Instant) {
	if d.Len() == 0 {
		d.since = now
	}
	d.Add(i)
}

// release moves the shards to a queue after recheckAfter, or later if so many would keep the leader busy.
func (d *delayedQueue) release(to *ShardQueue, now sharding.Instant) {
	if d.Len() > 0 && now.Sub(d.since) >= max(recheckAfter, 50*costOfStandbys*time.Duration(d.Len())) {
		to.absorb(&d.ShardQueue)
	}
}

// UncheckedStandbys returns how many shards are waiting for a check of their standbys.
func (s *Scheduler) UncheckedStandbys() int {
	return s.standbys.changed.Len() + s.standbys.others.Len()
}

// repairStandbys is the source for missing and misplaced standbys. It also commits the admitted moves of standbys.
func (s *Scheduler) repairStandbys() {
	v, b := s.view, &s.standbys
	if b.planning || !v.HasReplicas() {
		return
	}
	now := v.Now()
	b.retries.release(&b.changed, now)
	b.awaiting.release(&b.others, now)
	if b.all {
		b.all = false
		b.others.fill(v.NumShards())
	}
	if s.UncheckedStandbys() == 0 {
		return
	}
	wanted := v.StandbysWanted()
	if wanted == 0 && !v.HasStandbys() {
		b.changed, b.others = ShardQueue{}, ShardQueue{}
		return
	}
	if v.NumShards() <= PlansPerEntry { // one entry can hold all
		b.changed.absorb(&b.others)
	}
	body := &protocol.PlanStandbys{Type: v.Name(), Standbys: s.planStandbys(&b.changed, wanted)}
	if len(body.Standbys) == 0 {
		body.Standbys = s.planStandbys(&b.others, wanted)
	}
	if b.planning = len(body.Standbys) > 0; b.planning {
		v.Propose(&protocol.Entry{Kind: protocol.KindPlanStandbys, PlanStandbys: body}, func(res Result) {
			b.planning, b.all = false, b.all || res.Unknown
		})
	}
}

// planStandbys takes shards from a queue while there is time, and returns the plans of those that need one.
func (s *Scheduler) planStandbys(q *ShardQueue, wanted int) (plans []protocol.ShardStore) {
	v := s.view
	for q.Len() > 0 && len(plans) < PlansPerEntry && v.HasTime() {
		v.Charge(1, costOfStandbys)
		i := q.Pop()
		if shard := v.Shard(i); shard.HasState && shard.State == protocol.Homed {
			p := placer{Scheduler: s, shard: i, owner: v.Node(shard.Owner), copies: v.Replicas(i), now: v.Now()}
			if lead := s.leadOf(i); lead.Owner == shard.Owner || s.isLed(i) {
				p.lead = lead
			}
			c, places := &p.copies, p.places(wanted)
			p.forgetFailures(places[:wanted])
			if places != (standbyPlaces{c.Standby, c.Second}) || len(c.Former) > 0 && len(c.Set) > wanted {
				plans = append(plans, protocol.ShardStore{
					Shard: sharding.ShardID(i), Epoch: shard.Epoch, Store: places[0], Second: places[1],
				})
			}
		}
		delete(s.standbys.moves, i)
	}
	return plans
}

// placer chooses the standbys of one shard.
type placer struct {
	*Scheduler
	shard  uint32
	owner  *metadata.Node
	copies protocol.Copies
	lead   metadata.Shard // its leading shard, if it follows one
	now    sharding.Instant
}

func (p *placer) link(kind backoffKind, store sharding.Incarnation) bool {
	return p.backoffs.active(linkKey(kind, p.owner.Store, store), p.now)
}

// places returns the stores that are to have the standbys. The first is vacant only if both are.
func (p *placer) places(wanted int) standbyPlaces {
	c := &p.copies
	plan := standbyPlaces{c.Standby, c.Second}
	if k := slices.Index(plan[:], p.owner.Store); k >= 0 { // planned before it took the shard over
		plan = standbyPlaces{plan[1-k]}
	}
	if wanted == 1 && !c.Has(plan[0]) && c.Has(plan[1]) {
		plan[0] = plan[1]
	}
	p.applyChoices(&plan)
	clear(plan[wanted:])
	p.keepSpare(plan[:wanted])
	awaited := slices.DeleteFunc(p.awaited(), c.IsStandby)
	for k := range wanted {
		if !plan[k].IsZero() || len(awaited) == 0 {
			plan[k] = p.choose(plan[k], plan[1-k])
			continue
		}
		back := slices.IndexFunc(awaited, func(store sharding.Incarnation) bool {
			return store != plan[1-k] && p.isBack(store)
		})
		if back >= 0 {
			plan[k] = awaited[back]
		}
		awaited = slices.Delete(awaited, max(back, 0), max(back, 0)+1)
		p.standbys.awaiting.add(p.shard, p.now)
	}
	if plan[0].IsZero() {
		return standbyPlaces{plan[1]}
	}
	return plan
}

// keepSpare gives the place of an absent standby to an in-sync replica that the owner would otherwise evict, such as
// the previous owner after a move.
func (p *placer) keepSpare(plan []sharding.Incarnation) {
	c := &p.copies
	if len(c.Set) <= 1+len(plan) || !c.Joiner().IsZero() {
		return
	}
	absent := slices.IndexFunc(plan, p.isAbsent)
	spare := slices.IndexFunc(c.Set, func(store sharding.Incarnation) bool {
		return store != p.owner.Store && store != c.Target && !slices.Contains(plan, store) && p.isBack(store)
	})
	if absent >= 0 && spare >= 0 {
		plan[absent] = c.Set[spare]
	}
}

// isAbsent reports whether no registered node has a store. It is false for a vacant place.
func (s *Scheduler) isAbsent(store sharding.Incarnation) bool {
	return !store.IsZero() && !s.view.NodeWith(store).Registered
}

// forgetFailures lets the shard begin anew once its standbys are in sync, or it is to try a failed node again.
func (p *placer) forgetFailures(places []sharding.Incarnation) {
	failed := p.standbys.failed
	if _, has := failed[p.shard]; !has {
		return
	}
	complete := true
	for _, store := range places {
		if store.IsZero() || !p.copies.Has(store) {
			if complete = false; !store.IsZero() && failed.has(p.shard, p.view.NodeWith(store).Member) {
				delete(failed, p.shard)
			}
		} else if p.view.NodeWith(store).Drains { // it stays only until it can be replaced
			complete = false
		}
	}
	if complete {
		delete(failed, p.shard)
	}
}

// isBack reports whether a former replica can catch up now.
func (p *placer) isBack(store sharding.Incarnation) bool {
	n := p.view.NodeWith(store)
	usable := n.Conditions.Prompt() || n.Severity&^metadata.Failing == metadata.Slow && p.blocksOnShutdown()
	return n.Eligible() && usable && !n.Conditions.Unresponsive() && !p.link(linkBlocked, store)
}

// blocksOnShutdown reports whether the shard needs a node that is shutting down, or else a slow one, for its minimum.
func (p *placer) blocksOnShutdown() bool {
	departing, staying := false, 0
	for _, store := range p.copies.Set {
		if n := p.view.NodeWith(store); n.Departing {
			departing = true
		} else if n.Conditions.Prompt() {
			staying++
		}
	}
	return departing && staying < int(p.copies.Min)
}

// awaited returns the former replicas that are not to be replaced yet. An empty node that joins after one has gone is
// probably its replacement, and is not ready before it has its replicas.
func (p *placer) awaited() []sharding.Incarnation {
	c, vacant := &p.copies, p.standbys.vacant
	if len(c.Former) == 0 {
		delete(vacant, p.shard)
		return nil
	}
	if _, known := vacant[p.shard]; !known {
		vacant[p.shard] = p.now
	}
	timeout := p.group.replaceAfter()
	if len(c.Set) == 1 {
		timeout = min(timeout, lastReplicaTimeout)
	}
	stalled := func(store sharding.Incarnation) bool { return p.link(linkStalled, store) }
	if c.BelowMin() || slices.ContainsFunc(c.Set, stalled) || p.now >= vacant[p.shard].Add(timeout) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Former), func(store sharding.Incarnation) bool {
		if p.backoffs.active(storeKey(copiesTo, store), p.now) {
			return true
		}
		n := p.view.LastNodeWith(store)
		if !n.Registered {
			return p.view.Superseded(store)
		}
		return n.Store != store || !n.Hosts || n.Forbidden || n.Drains && !n.Ends
	})
}

// search is the search for the store of one standby.
type search struct {
	present, other sharding.Incarnation // the standby in this place, and in the other one; each may be zero
	zones          [2]string            // of the owner and the other standby
	anyZone        bool                 // a host in one of those will do
	anyHealth      bool                 // so will a host that delays commits
	wantsCounted   bool                 // the count of require needs this place
	onlyCounted    bool                 // the present standby stays unless a counted host takes its place

	best  sharding.Incarnation
	score uint64
}

func (x *search) isNewZone(zone string) bool { return zone != x.zones[0] && zone != x.zones[1] }

// choose returns the store for one place, given the standby that has it now and the other standby.
func (p *placer) choose(present, other sharding.Incarnation) sharding.Incarnation {
	v, c := p.view, &p.copies
	x := search{present: present, other: other, zones: [2]string{p.owner.Zone, p.owner.Zone}, anyZone: true}
	working := 1
	if !other.IsZero() {
		if n := v.NodeWith(other); n.Registered {
			if x.zones[1] = n.Zone; !p.link(linkStalled, other) && !p.blocksOnShutdown() {
				working++
			}
		}
	}
	needed := working < max(2, int(c.Min))
	x.best, x.anyHealth = present, needed && !p.group.Off.Recall
	x.wantsCounted = p.needsCounted(other)

	if !present.IsZero() {
		switch n, inSync := v.NodeWith(present), c.Has(present); {
		case n.DrainsByRule && n.Hosts && inSync && !p.group.OffRules.Replace: // it stays unless it can be replaced
		case n.Registered && (n.Drains && !n.Ends || !n.Hosts):
			x.best = sharding.Incarnation{} // its owner keeps it while the minimum needs it
		case inSync && p.link(linkStalled, present):
		case !n.Conditions.Prompt() && needed && (inSync || !n.Conditions.Connected()):
			x.anyHealth = false
		case !n.Conditions.Connected() && !inSync: // a disk may be slow because of the copy
			x.best = sharding.Incarnation{}
		case x.wantsCounted && inSync && p.yieldsToCounted(n, other):
			x.onlyCounted, x.anyHealth = true, false
		case !p.yieldsToZone(&x):
			return present
		default:
			x.anyZone, x.anyHealth, x.onlyCounted = false, false, x.wantsCounted
		}
	}
	for _, who := range p.nearbyHosts() {
		p.consider(&x, who)
	}
	// A replica on a distant host is better than none, or than one that holds up commits.
	lacks := x.best.IsZero() || x.anyZone && (x.best == present || x.wantsCounted && p.countedAmong(x.best) == 0)
	if lacks && p.hosts.ring != nil {
		for _, who := range p.hosts.replicas {
			p.consider(&x, who)
		}
	}
	if x.onlyCounted && x.best == present && p.countedAmong(present) == 0 && p.yieldsToZone(&x) {
		x.anyZone, x.onlyCounted = false, false // the count cannot be met, but the zones may be
		for _, who := range p.nearbyHosts() {
			p.consider(&x, who)
		}
	}
	return x.best
}

// yieldsToZone reports whether the present standby is to be replaced by one in a new zone.
func (p *placer) yieldsToZone(x *search) bool {
	n := p.view.NodeWith(x.present)
	return n.Registered && !n.Keeps() && !x.isNewZone(n.Zone) && !p.strategyMayPlaceStandbys() &&
		!p.hasLeadingReplica(x.present)
}

// consider makes a host the best of a search, if it is.
func (p *placer) consider(x *search, who sharding.Member) {
	v, c := p.view, &p.copies
	v.Charge(1, costOfHost)
	n := v.NodeOf(who)
	store := n.Store
	if !n.Eligible() || !x.anyZone && !x.isNewZone(n.Zone) || !x.anyHealth && !n.Conditions.Prompt() ||
		store == p.owner.Store || store == x.other || store == x.present || x.onlyCounted && !n.Counted ||
		n.Conditions.Unresponsive() && !c.Has(store) {
		return
	}
	avoided, cut := p.link(linkAvoided, store), v.Health().Cut(p.owner.Member, who)
	if avoided || cut {
		p.standbys.retries.add(p.shard, p.now)
	}
	if cut || avoided && (!x.anyZone || x.onlyCounted) || p.link(linkBlocked, store) {
		if x.best.IsZero() && c.Has(x.present) { // a drained replica stays while its replacement is to be tried again
			x.best = x.present
		}
		return
	}
	hashed := p.shard
	if l := p.colocation.leading; l != nil { // the same choice, if that of the leading shard is still to be made
		hashed = l.leadingShard(p.shard)
	}
	score := Mix(binary.LittleEndian.Uint64(store[:])^Mix(uint64(hashed)))>>9 | 1
	merits := [...]bool{ // the least important first
		v.DiskSpace(who) > 0, slices.Contains(c.Former, store), c.Has(store), x.isNewZone(n.Zone),
		p.hasLeadingReplica(store) && (c.Has(store) || v.DiskSpace(who) > 0), x.wantsCounted && n.Counted,
		!p.standbys.failed.has(p.shard, who), n.Conditions.Prompt(), !avoided,
	}
	for bit, has := range merits {
		if has {
			score |= 1 << (55 + bit)
		}
	}
	if score > x.score {
		x.best, x.score = store, score
	}
}
