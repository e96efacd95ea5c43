package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// I28: if a majority of the voters and min_replicas working nodes, one with a complete replica, reach each other, the
// shard commits while the faults last. After a single fault it does so through every ready node, and depends on no
// slow one. The world decides this from the faults, not from the conditions.
//
// I29: health does no harm.

// linked says that all messages between two nodes arrive.
func (w *world) linked(a, b *node) bool {
	return a.proc != nil && b.proc != nil &&
		(a == b || w.net.connects(a.proc, b.proc) && w.net.connects(b.proc, a.proc) && !dropsLarge(a, b))
}

// quorumsFor lists the groups of nodes that I28 asks for. A slow disk still works, but a lossy link may not.
func (w *world) quorumsFor(k ShardKey) (groups [][]*node) {
	_, least := w.replication()
	for bits := range 1 << len(w.nodes) {
		var group []*node
		voters, serves, works := 0, false, true
		for _, n := range w.nodes {
			if bits&(1<<n.slot) == 0 {
				continue
			}
			group = append(group, n)
			works = works && !n.lossy && !slices.ContainsFunc(group, func(o *node) bool { return !w.linked(n, o) })
			if n.server {
				voters++
			}
			serves = serves || works && (k.Type != w.keeps() ||
				!n.deadService && n != w.lasting.flapping && !n.slowDisk &&
					slices.Contains(w.lasting.complete[k.Shard], n.store.id))
		}
		if works && serves && 2*voters > w.servers && len(group) >= int(least) {
			groups = append(groups, group)
		}
	}
	return groups
}

// isReady is /readyz.
func (p *process) isReady() bool {
	return p.now() < p.session.Authority().LeaseUntil && slices.ContainsFunc(p.session.Members(),
		func(m protocol.MemberRecord) bool { return m.Member == p.self && m.Conditions.Connected() })
}

func (w *world) judgeLasting() {
	w.probing = true
	single := len(w.lasting.faults) == 1
	for _, t := range w.types {
		for shard := range sharding.ShardID(t.shards) {
			k := ShardKey{t.name, shard}
			if len(w.quorumsFor(k)) == 0 {
				continue
			}
			w.demandCommit(t, k, single)
			if single && k.Type == w.keeps() {
				w.demandSpeed(k)
			}
		}
	}
}

// demandCommit writes through every ready node, or else through all nodes until one succeeds.
func (w *world) demandCommit(t *simType, k ShardKey, everywhere bool) {
	i := slices.IndexFunc(t.entities, func(e string) bool { return t.layout.Final(e) == k.Shard })
	if i < 0 {
		return
	}
	open, succeeded := 0, false
	for _, n := range w.nodes {
		if n.proc == nil || everywhere && !n.proc.isReady() {
			continue
		}
		open, w.probes = open+1, w.probes+1
		n.proc.client.send(t, t.entities[i], protocol.Ask, 5*time.Second, func(s protocol.Status) {
			open, w.probes, succeeded = open-1, w.probes-1, succeeded || s == protocol.StatusOK
			if everywhere && s != protocol.StatusOK || open == 0 && !succeeded {
				w.fail("I28", "%s: %v commits nothing through %s: %v", w.lasting.names(), k, n.name,
					describe(w.canon[k]))
			}
		})
	}
	if everywhere && 2*open <= len(w.nodes) {
		w.fail("I28", "%s: only %d nodes are ready", w.lasting.names(), open)
	}
}

func (w *world) demandSpeed(k ShardKey) {
	standbys, least := w.replication()
	if standbys == 0 && slices.Contains(w.lasting.movedUnaware, k) {
		return // like a shard whose only replica was on the slow disk from the start
	}
	for _, n := range w.nodes {
		if (n.slowDisk || n.lossy) && len(w.nodes) > int(least) && slices.Contains(w.setOf(k), n.store.id) {
			w.fail("I28", "%s: the writes of %v still wait for %s: %v", w.lasting.names(), k, n.name,
				describe(w.canon[k]))
		}
	}
}

func (l *lasting) names() (names []string) {
	for _, f := range l.faults {
		names = append(names, f.name)
	}
	return names
}

// judgeHarm follows each entry.
func (w *world) judgeHarm(a Applied) {
	l, e := &w.lasting, a.Entry
	if seconds := uint64(w.now / int64(time.Second)); w.opts.lasting && a.Index > 100+40*seconds {
		w.fail("I29", "%s: the log has %d entries after %d s, so decisions undo each other", l.names(), a.Index,
			seconds)
	}
	if h := e.SetHealth; h != nil && w.opts.lasting && !l.healed {
		switch {
		case len(l.faults) == 0 || l.faults[0].shared:
			w.fail("I29", "%s: %v gets the conditions %v", l.names(), h.Member, h.Conditions)
		case len(l.faults) == 1 && l.flapping != nil && len(h.Conditions) == 0:
			w.fail("I29", "%v counts as healthy between two failures of its service", h.Member)
		}
	}
	for _, ch := range a.Changes {
		if to := ch.After.Target; w.opts.lasting && to != ch.Before.Target && !to.IsZero() &&
			w.member(to).node.slowDisk && len(a.Members[to].conditions) == 0 {
			l.movedUnaware = append(l.movedUnaware, ch.Key)
		}
		conditions := a.Members[ch.Before.Owner].conditions
		if ch.Key.Type != w.keeps() && forHealth(e) && len(conditions) > 0 &&
			!conditions.Has(protocol.FaultPartition) &&
			w.opts.lasting {
			w.fail("I29", "%v loses its state in memory for %v", ch.Key, conditions)
		}
		evicts := func(c protocol.SetChange) bool { return c.Shard == ch.Key.Shard && c.Why == "its node is unhealthy" }
		if c := ch.After.Copies; e.ChangeSets != nil && slices.ContainsFunc(e.ChangeSets.Changes, evicts) &&
			len(c.Set) < max(2, int(c.Min)) {
			w.fail("I29", "an eviction for health leaves %v with %d replicas", ch.Key, len(c.Set))
		}
	}
}

func forHealth(e *protocol.Entry) bool {
	return e.PlanMoves != nil && e.PlanMoves.Decision.Cause == protocol.CauseHealth ||
		e.FenceShards != nil && e.FenceShards.Cause == protocol.CauseHealth
}
