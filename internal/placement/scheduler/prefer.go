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

// preferrer is the source for shards on less preferred nodes.
type preferrer struct {
	env

	settled bool             // the last scan found every shard on a node of the best rank
	next    sharding.Instant // of the next scan
	cursor  int              // the shard at which it begins
}

// updatePreferred follows a change of the candidates or their ranks. It reports whether the preferred ones have
// changed.
func (h *hosts) updatePreferred() bool {
	preferred := h.candidates
	if h.view.HasPreference() {
		preferred = selector.MostPreferred(h.candidates, h.view.rankOf)
	}
	if slices.Equal(preferred, h.preferred) {
		return false
	}
	h.preferred, h.preferredAt = preferred, h.view.Now()
	return true
}

// isOutranked reports whether some candidate is more preferred than a node.
func (h *hosts) isOutranked(n *metadata.Node) bool {
	return len(h.preferred) > 0 && n.Rank > h.view.rankOf(h.preferred[0])
}

// awaitsStability reports whether an intent would copy a shard to preferred nodes that have only just changed.
func (h *hosts) awaitsStability(in *Intent) bool {
	owner := h.view.ownerOf(in.Shard)
	return h.view.HasPreference() && h.isOutranked(owner) && !owner.Drains && h.view.Shard(in.Shard).HasState &&
		(in.open || h.view.needsCopy(in)) && h.view.Now() < h.preferredAt.Add(h.view.config.replaceAfter())
}

// run promotes standbys on better nodes, or else has the strategy choose targets for copies.
func (p *preferrer) run() {
	v := p.view
	if p.settled || p.moves.deciding || v.Now() < p.next || !v.HasTime() || !p.moves.mayAllocate() {
		return
	}
	var worse metadata.ShardSet // slots
	for k := 0; v.HasPreference() && v.SurvivesMove() && k < len(v.Slots()); k++ {
		if n := v.Node(v.Slots()[k]); p.hosts.isOutranked(n) && !n.Drains && v.Cluster().ShardCount(n.Slot) > 0 {
			worse.Add(n.Slot)
		}
	}
	p.settled = worse == nil
	if p.settled && !v.HasPreference() {
		return
	}
	p.next = v.Now().Add(max(preferEvery, 5*ScanInterval(int(v.NumShards()))))
	promotions, copies := p.newBatch(PreferredStandby), p.newBatch(PreferredNode)
	owners, found := v.Owners(), 0
	for left := len(owners); worse != nil && left > 0 && found < preferredPerScan; left-- {
		p.cursor++
		if p.cursor >= len(owners) {
			p.cursor = 0
		}
		if i := uint32(p.cursor); worse.Has(owners[i]) && p.mayImprove(i) {
			found++
			hasStandby := p.promote(&promotions, i)
			if !hasStandby {
				p.admit(&copies, v.openIntent(PreferredNode, i))
			}
		}
	}
	v.Charge(found, costOfStandbys)
	p.settled = found == 0
	switch {
	case len(promotions.admitted) > 0:
		p.start(v.decision(PreferredStandby, "its standby is on a more preferred node"), promotions.admitted)
	case len(copies.open) > 0 && slices.ContainsFunc(p.hosts.preferred, v.hasCapacity):
		p.next = v.nextInterval()
		slices.Sort(copies.open)
		p.askForOwners(PreferredNode, copies.open)
	}
}

// mayImprove reports whether a shard belongs on a preferred node. Whether one has room is left to the strategy and the
// final verdict: to find out here would visit every full node for every shard, in each scan.
func (p *preferrer) mayImprove(i uint32) bool {
	isAllowed := func(who sharding.Member) bool { return !p.view.verdict(i, who).Forbids() }
	return p.view.Pin(i) == "" && !p.colocation.isLed(i) && slices.ContainsFunc(p.hosts.preferred, isAllowed)
}

// promote reports whether a shard has a standby on a better candidate than its owner. If that is in sync, it
// admits the promotion. Otherwise it will be in sync sooner than another copy.
func (p *preferrer) promote(b *batch, i uint32) bool {
	v, c := p.view, p.view.Shard(i).Copies
	if c == nil {
		return false
	}
	owner := v.ownerOf(i)
	best, joining := owner, false
	for _, store := range c.Standbys() {
		switch n := v.NodeWith(store); {
		case n.Rank >= owner.Rank || !p.hosts.isCandidate(n.Member):
		case !c.Has(store):
			joining = true
		case cmp.Or(cmp.Compare(n.Rank, best.Rank),
			cmp.Compare(v.Cluster().ShardCount(n.Slot), v.Cluster().ShardCount(best.Slot))) < 0:
			best = n
		}
	}
	if best != owner {
		p.admit(b, v.intent(PreferredStandby, i, best.Member, ""))
	}
	return best != owner || joining
}
