package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// copying is the leader's part in the changes of one type's in-sync sets.
type copying struct {
	asked      map[uint32]protocol.SetChange // by owners, and not proposed yet
	askedOrder scheduler.ShardQueue          // has the keys of asked
	changing   bool                          // such an entry is on its way

	strays map[uint32]stray
	muted  map[warning]sharding.Instant // until when
}

func newCopying() copying {
	return copying{
		asked: map[uint32]protocol.SetChange{}, strays: map[uint32]stray{}, muted: map[warning]sharding.Instant{},
	}
}

// setsAsked takes the requests of an owner.
func (m *Machine) setsAsked(from sharding.Member, msg *protocol.ChangeSets) {
	for _, ch := range msg.Changes {
		t, r, i := m.owned(from, msg.Type, ch.Shard, ch.Epoch)
		if t == nil || !t.MayChangeReplicas(&ch) || m.holdsEviction(t, &ch) {
			continue
		}
		ch.Why = clip(ch.Why)
		m.replicasStalled(r, t, &ch)
		c := t.Copies(i)
		if len(ch.Stalled) == 0 || !ch.Failed.IsZero() || !ch.Heir.IsZero() || !sameStores(ch.Set, c.Set) {
			r.copying.asked[i] = ch
			r.copying.askedOrder.Add(i)
		}
	}
}

func sameStores(a, b []sharding.Incarnation) bool {
	return len(a) == len(b) &&
		!slices.ContainsFunc(a, func(s sharding.Incarnation) bool { return !slices.Contains(b, s) })
}

// replicasStalled has the standbys replaced that hold up a shard at its minimum.
func (m *Machine) replicasStalled(r *run, t *metadata.Type, ch *protocol.SetChange) {
	for _, store := range ch.Stalled[:min(len(ch.Stalled), len(ch.Set))] {
		if !slices.Contains(ch.Set, store) {
			continue
		}
		l := link{m.state.StoreAt(t.Owner(uint32(ch.Shard))), store}
		if m.mayWarn(r, warning{l, true}) {
			node := m.state.NodeOfStore(store)
			m.note(Note{Kind: NoteCopyFailed, Level: Warn, Type: t.Name(), Node: node, Text: fmt.Sprintf(
				"writes to shards of %s on node %s are blocked: min_replicas needs the replicas on node %s, which "+
					"take no writes", t.Name(), m.state.NodeOfStore(l.owner), node)})
		}
		reg := m.state.Registration(m.state.Newest(m.state.NodeOfStore(store)))
		if reg != nil && reg.Info.Store != store {
			m.evict(store)
		}
		r.scheduler.ReplicaStalled(uint32(ch.Shard), store)
	}
}

// link is the way from an owner's store to that of a copy.
type link struct{ owner, copy sharding.Incarnation }

const warnEvery = 30 * time.Second

// warning is about a link that has failed, or that blocks writes.
type warning struct {
	link
	blocks bool
}

// mayWarn limits each warning to one per warnEvery, so a failure that lasts stays visible in the log.
func (m *Machine) mayWarn(r *run, w warning) bool {
	if m.at < r.copying.muted[w] {
		return false
	}
	r.copying.muted[w] = m.at.Add(warnEvery)
	return true
}

// driveSets proposes what owners have asked for. What they ask for meanwhile shares the next entry.
func (m *Machine) driveSets(r *run, t *metadata.Type) {
	c := &r.copying
	if c.changing || len(c.asked) == 0 || m.overdue { // shards without an owner come first
		return
	}
	body := &protocol.ChangeSets{Type: t.Name()}
	for c.askedOrder.Len() > 0 && len(body.Changes) < plansPerEntry {
		m.charge(1, costOfRecord)
		i := c.askedOrder.Pop()
		if ch, is := c.asked[i]; is && t.MayChangeReplicas(&ch) {
			body.Changes = append(body.Changes, ch)
			m.copyFailed(r, t, &ch)
		}
		delete(c.asked, i)
	}
	if c.changing = len(body.Changes) > 0; c.changing {
		e := &protocol.Entry{Kind: protocol.KindChangeSets, ChangeSets: body}
		m.proposeFor(r, e, func(Result) { c.changing = false })
	}
}

// copyFailed keeps new standbys of an owner away from a store that it has given up, and warns of that.
func (m *Machine) copyFailed(r *run, t *metadata.Type, ch *protocol.SetChange) {
	l := link{m.state.StoreAt(t.Owner(uint32(ch.Shard))), ch.Failed}
	if r.scheduler.CopyFailed(ch); !ch.Heir.IsZero() {
		l.copy = l.owner
	}
	if !l.copy.IsZero() && m.mayWarn(r, warning{l, false}) {
		node := m.state.NodeOfStore(l.copy)
		what := fmt.Sprintf("gives up its replicas of shards of %s on node %s", t.Name(), node)
		if l.owner == l.copy {
			what = fmt.Sprintf("yields shards of %s to their standbys", t.Name())
		}
		m.note(Note{Kind: NoteCopyFailed, Level: Warn, Type: t.Name(), Node: node,
			Text: fmt.Sprintf("node %s %s: %s", m.state.NodeOfStore(l.owner), what, ch.Why)})
	}
}

// holdsEviction reports whether an owner must wait before it evicts its last healthy standby for silence. If the
// owner's own links are at fault, that standby is about to take the shard over.
func (m *Machine) holdsEviction(t *metadata.Type, ch *protocol.SetChange) bool {
	s, n := m.state, t.Owner(uint32(ch.Shard))
	deposed := t.State(uint32(ch.Shard)) == protocol.Fenced && !s.ConditionsAt(n).Connected() ||
		s.ConditionsAt(n).Unresponsive()
	doubted := ch.Absent && m.health.Doubted(s.MemberAt(n))
	if !deposed && !doubted || m.cfg.Off.Health.Hold {
		return false
	}
	mayInherit := func(store sharding.Incarnation) bool {
		other := s.MemberWithStore(store, "")
		return other != 0 && other != n && !s.Departing(other) && t.SuccessorSeverity(other) < metadata.CutOff &&
			!m.health.Isolated(s.MemberAt(other))
	}
	return !slices.ContainsFunc(ch.Set, mayInherit) && slices.ContainsFunc(t.Copies(uint32(ch.Shard)).Set, mayInherit)
}
