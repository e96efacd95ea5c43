package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// The rule prefer gives each node a rank. The strategy is shown only the candidates with the best rank, so new shards
// go there. A shard that a failure has left on a worse node returns:
//
//   - by promotion, as soon as it has an in-sync standby on a better candidate;
//   - otherwise by a copy, once the preferred candidates have been stable for replace_after. A node that keeps
//     coming and going must not cause a copy each time.
//
// A type in memory is never moved for this, because that would discard its state. Ranks do not restrict pins,
// evacuations or standbys.

const (
	preferEvery = 250 * time.Millisecond
	// preferredPerScan bounds the shards that one scan makes intents for. The next goes on behind them.
	preferredPerScan = 2 * ShardsPerCall
)

type preference struct {
	settled bool             // the last scan found every shard on a node of the best rank
	next    sharding.Instant // of the next scan
	cursor  int              // the shard at which it begins
}

func (s *Scheduler) rankOf(who sharding.Member) int { return s.view.NodeOf(who).Rank }

// updatePreferred follows a change of the candidates or their ranks. It reports whether the preferred ones have
// changed.
func (s *Scheduler) updatePreferred() bool {
	h := &s.hosts
	preferred := h.candidates
	if s.view.HasPreference() {
		preferred = selector.MostPreferred(h.candidates, s.rankOf)
	}
	if slices.Equal(preferred, h.preferred) {
		return false
	}
	h.preferred, h.preferredAt, s.preference.settled = preferred, s.view.Now(), false
	return true
}

// isOutranked reports whether some candidate is more preferred than a node.
func (s *Scheduler) isOutranked(n *metadata.Node) bool {
	return len(s.hosts.preferred) > 0 && n.Rank > s.rankOf(s.hosts.preferred[0])
}

// narrow leaves only the most preferred candidates in the input of a call.
func (s *Scheduler) narrow(c *Call) {
	if c.permitted = c.Input.Candidates; s.view.HasPreference() {
		c.Input.Candidates = selector.MostPreferred(c.permitted, func(n int) int { return s.rankOf(c.members[n]) })
	}
}

// narrowed reports whether prefer has hidden candidates from the strategy. Then it cannot place the standbys well.
func (c *Call) narrowed() bool { return len(c.Input.Candidates) < len(c.permitted) }

// awaitsStability reports whether an intent would copy a shard to preferred nodes that have only just changed.
func (s *Scheduler) awaitsStability(in *Intent) bool {
	owner := s.ownerOf(in.Shard)
	return s.view.HasPreference() && s.isOutranked(owner) && !owner.Drains && s.view.Shard(in.Shard).HasState &&
		(in.open || s.needsCopy(in)) && s.view.Now() < s.hosts.preferredAt.Add(s.group.replaceAfter())
}

// followPreference is the source for shards on less preferred nodes.
func (s *Scheduler) followPreference() {
	v, p := s.view, &s.preference
	if p.settled || s.deciding || v.Now() < p.next || !v.HasTime() || !s.mayAllocate() {
		return
	}
	var worse metadata.ShardSet // slots
	for k := 0; v.HasPreference() && v.SurvivesMove() && k < len(v.Slots()); k++ {
		if n := v.Node(v.Slots()[k]); s.isOutranked(n) && !n.Drains && v.Cluster().ShardCount(n.Slot) > 0 {
			worse.Add(n.Slot)
		}
	}
	if p.settled = worse == nil; p.settled && !v.HasPreference() {
		return
	}
	p.next = v.Now().Add(max(preferEvery, 5*ScanInterval(int(v.NumShards()))))
	promotions, copies := s.newBatch(PreferredStandby), s.newBatch(PreferredNode)
	owners, found := v.Owners(), 0
	for left := len(owners); worse != nil && left > 0 && found < preferredPerScan; left-- {
		if p.cursor++; p.cursor >= len(owners) {
			p.cursor = 0
		}
		if i := uint32(p.cursor); worse.Has(owners[i]) && v.Pin(i) == "" && !s.isLed(i) {
			if found++; !s.promotePreferred(&promotions, i) {
				s.admit(&copies, s.openIntent(PreferredNode, i))
			}
		}
	}
	v.Charge(found, costOfStandbys)
	switch p.settled = found == 0; {
	case len(promotions.admitted) > 0:
		s.start(s.decision(PreferredStandby, "its standby is on a more preferred node"), promotions.admitted)
	case len(copies.open) > 0 && slices.ContainsFunc(s.hosts.preferred, s.hasCapacity):
		p.next = s.nextInterval()
		slices.Sort(copies.open)
		s.askForOwners(PreferredNode, copies.open)
	}
}

// promotePreferred reports whether a shard has a standby on a better candidate than its owner. If that is in sync, it
// admits the promotion. Otherwise it will be in sync sooner than another copy.
func (s *Scheduler) promotePreferred(b *batch, i uint32) bool {
	v, c := s.view, s.view.Shard(i).Copies
	if c == nil {
		return false
	}
	owner := s.ownerOf(i)
	best, joining := owner, false
	for _, store := range c.Standbys() {
		switch n := v.NodeWith(store); {
		case n.Rank >= owner.Rank || !s.IsCandidate(n.Member):
		case !c.Has(store):
			joining = true
		case cmp.Or(cmp.Compare(n.Rank, best.Rank),
			cmp.Compare(v.Cluster().ShardCount(n.Slot), v.Cluster().ShardCount(best.Slot))) < 0:
			best = n
		}
	}
	if best != owner {
		s.admit(b, s.intent(PreferredStandby, i, best.Member, ""))
	}
	return best != owner || joining
}
