package scheduler

import (
	"encoding/binary"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// placer chooses the standbys of one shard.
type placer struct {
	*standbyRepairer
	shard  uint32
	owner  *metadata.Node
	copies protocol.Copies
	lead   metadata.Shard // its leading shard, if it follows one
	now    sharding.Instant
}

func (p *placer) link(kind backoffKind, store sharding.Incarnation) bool {
	return p.failures.backoffs.active(linkKey(kind, p.owner.Store, store), p.now)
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
		p.awaiting.add(p.shard, p.now)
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
	absent := slices.IndexFunc(plan, p.view.isAbsent)
	spare := slices.IndexFunc(c.Set, func(store sharding.Incarnation) bool {
		return store != p.owner.Store && store != c.Target && !slices.Contains(plan, store) && p.isBack(store)
	})
	if absent >= 0 && spare >= 0 {
		plan[absent] = c.Set[spare]
	}
}

// forgetFailures lets the shard begin anew once its standbys are in sync, or it is to try a failed node again.
func (p *placer) forgetFailures(places []sharding.Incarnation) {
	failed := p.failed
	if _, has := failed[p.shard]; !has {
		return
	}
	complete := true
	for _, store := range places {
		if store.IsZero() || !p.copies.Has(store) {
			complete = false
			if !store.IsZero() && failed.has(p.shard, p.view.NodeWith(store).Member) {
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
	c, vacant := &p.copies, p.vacant
	if len(c.Former) == 0 {
		delete(vacant, p.shard)
		return nil
	}
	if _, known := vacant[p.shard]; !known {
		vacant[p.shard] = p.now
	}
	timeout := p.view.config.replaceAfter()
	if len(c.Set) == 1 {
		timeout = min(timeout, lastReplicaTimeout)
	}
	stalled := func(store sharding.Incarnation) bool { return p.link(linkStalled, store) }
	if c.BelowMin() || slices.ContainsFunc(c.Set, stalled) || p.now >= vacant[p.shard].Add(timeout) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Former), func(store sharding.Incarnation) bool {
		if p.failures.backoffs.active(storeKey(copiesTo, store), p.now) {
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
			x.zones[1] = n.Zone
			if !p.link(linkStalled, other) && !p.blocksOnShutdown() {
				working++
			}
		}
	}
	needed := working < max(2, int(c.Min))
	x.best, x.anyHealth = present, needed && !v.config.Off.Recall
	x.wantsCounted = p.needsCounted(other)

	if !present.IsZero() {
		switch n, inSync := v.NodeWith(present), c.Has(present); {
		case n.DrainsByRule && n.Hosts && inSync && !v.config.OffRules.Replace: // it stays unless it can be replaced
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
	lacks := x.best.IsZero() || x.anyZone && (x.best == present || x.wantsCounted && v.countedAmong(x.best) == 0)
	if lacks && p.hosts.ring != nil {
		for _, who := range p.hosts.replicas {
			p.consider(&x, who)
		}
	}
	if x.onlyCounted && x.best == present && v.countedAmong(present) == 0 && p.yieldsToZone(&x) {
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
		p.retries.add(p.shard, p.now)
	}
	if cut || avoided && (!x.anyZone || x.onlyCounted) || p.link(linkBlocked, store) {
		if x.best.IsZero() && c.Has(x.present) { // a drained replica stays while its replacement is to be tried again
			x.best = x.present
		}
		return
	}
	hashed := p.shard
	if l := p.colocation.leading; l != nil { // the same choice, if that of the leading shard is still to be made
		hashed = l.view.leadingShard(p.shard)
	}
	score := Mix(binary.LittleEndian.Uint64(store[:])^Mix(uint64(hashed)))>>9 | 1
	merits := [...]bool{ // the least important first
		v.DiskSpace(who) > 0, slices.Contains(c.Former, store), c.Has(store), x.isNewZone(n.Zone),
		p.hasLeadingReplica(store) && (c.Has(store) || v.DiskSpace(who) > 0), x.wantsCounted && n.Counted,
		!p.failed.has(p.shard, who), n.Conditions.Prompt(), !avoided,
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

// applyChoices puts an admitted move into a shard's plan, or else its first standbys: those that its strategy has
// named, or those of the shard from which it is split.
func (p *placer) applyChoices(plan *standbyPlaces) {
	v, c := p.view, &p.copies
	if in, is := p.admitted[p.shard]; is && !p.check(in).refused() {
		if k := slices.Index(plan[:], in.replace); k >= 0 {
			plan[k] = v.NodeOf(in.Target).Store
		}
	}
	named := slices.DeleteFunc(p.named[p.shard], func(who sharding.Member) bool {
		return !p.hosts.isCandidate(who) || !v.NodeOf(who).Eligible() || who == p.owner.Member
	})
	delete(p.named, p.shard)
	if parent, splitting := v.Parent(p.shard); splitting && v.Shard(parent).Copies != nil {
		named = nil // it gets half of its parent's data, which must not go to further nodes
		for _, store := range v.Shard(parent).Copies.Standbys() {
			if n := v.NodeWith(store); n.Eligible() && store != p.owner.Store {
				named = append(named, n.Member)
			}
		}
	}
	if plan[0].IsZero() && len(c.Set) == 1 && len(c.Former) == 0 {
		for k, who := range named[:min(len(named), len(plan))] {
			plan[k] = v.NodeOf(who).Store
		}
	}
}

// hasLeadingReplica reports whether a store has the leading shard of the placer's shard, or is to get it.
func (p *placer) hasLeadingReplica(store sharding.Incarnation) bool {
	return p.lead.Owner != 0 && p.view.Node(p.lead.Owner).Store == store ||
		p.lead.Copies != nil && p.lead.Copies.IsStandby(store)
}
