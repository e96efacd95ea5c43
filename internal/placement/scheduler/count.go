package scheduler

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// A require with atleast asks for some replicas of each shard on counted nodes. That number is at most that of the
// standbys, so the standbys can meet it wherever the owner is:
//
//   - A place that the count needs goes to a counted host if one is healthy, and otherwise to any host. A standby there
//     that is not counted is replaced once a counted host can take it.
//   - No move for balance takes a shard below the count. Other moves of an owner may, and a standby is then replaced.

// countedAmong returns how many of some stores are on counted nodes.
func (v *View) countedAmong(stores ...sharding.Incarnation) (n int) {
	for _, store := range stores {
		if !store.IsZero() && v.NodeWith(store).Counted {
			n++
		}
	}
	return n
}

// lowersCount reports whether a shard would lose a replica that its count needs, if one store replaced another.
func (v *View) lowersCount(i uint32, from, to sharding.Incarnation) bool {
	least := v.LeastCounted()
	if least == 0 || v.countedAmong(from) <= v.countedAmong(to) {
		return false
	}
	c := v.Shard(i).Copies
	return c != nil && v.countedAmong(v.ownerOf(i).Store, c.Standby, c.Second) <= least
}

// breaksCount is lowersCount for an intent. A promotion leaves the replicas where they are.
func (v *View) breaksCount(in *Intent, target *metadata.Node) bool {
	if in.Role == Standby {
		return v.lowersCount(in.Shard, in.replace, target.Store)
	}
	return v.LeastCounted() > 0 && v.needsCopy(in) &&
		v.lowersCount(in.Shard, v.ownerOf(in.Shard).Store, target.Store)
}

// needsCounted reports whether the count needs the place beside another standby, which may be zero.
func (p *placer) needsCounted(other sharding.Incarnation) bool {
	least := p.view.LeastCounted()
	return least > 0 && p.view.countedAmong(p.owner.Store, other) < least
}

// yieldsToCounted reports whether a standby is to be replaced for the count. It stays while another replica is absent,
// because that may be a counted one that is restarting.
func (p *placer) yieldsToCounted(n *metadata.Node, other sharding.Incarnation) bool {
	return n.Registered && !n.Counted && !n.Keeps() && len(p.copies.Former) == 0 &&
		(other.IsZero() || p.view.NodeWith(other).Registered)
}
