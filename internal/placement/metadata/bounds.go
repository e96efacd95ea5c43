package metadata

import (
	"fmt"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Bounds of what members may bring into the log, where it stays: types remain until they are dropped, and every
// server and every strategy's input carries what nodes say of themselves. A node that asks for more is refused.
const (
	MaxTypes   = 1024
	MaxInfo    = 16 << 10 // bytes of a NodeInfo; gossip carries most of it in 512
	MaxRegions = 1 << 20  // bytes of all of a node's regions, configurations of strategies included
)

// checkTypeLimits says why a type cannot be entered with a region's number of shards; "" where it can.
func (s *State) checkTypeLimits(g *protocol.RegionInfo) string {
	all := uint64(g.NumShards)
	if isNamed(g) {
		all = 0
	}
	for _, t := range s.types {
		all += uint64(t.counted())
	}
	switch {
	case g.Type == "" || len(g.Type) > protocol.MaxName:
		return fmt.Sprintf("a type needs a name of 1 to %d bytes, this one has %d", protocol.MaxName, len(g.Type))
	case s.off.ShardLimit:
	case g.NumShards == 0 || g.NumShards > sharding.MaxShards:
		return fmt.Sprintf("type %s cannot have %d shards: want 1 to %d", g.Type, g.NumShards, sharding.MaxShards)
	case s.Dropped(g.Type).Pending:
		return fmt.Sprintf("type %s is still being dropped", g.Type)
	case len(s.types) >= MaxTypes:
		return fmt.Sprintf("type %s is one too many: a cluster has at most %d", g.Type, MaxTypes)
	case all > sharding.MaxAllShards:
		return fmt.Sprintf("type %s cannot have %d shards: with it the types of this cluster would have %d, "+
			"at most %d are allowed", g.Type, g.NumShards, all, sharding.MaxAllShards)
	}
	return ""
}

// checkSettings says what is wrong with the cluster-wide times; "" where they may be set.
func checkSettings(s protocol.Settings) string {
	if s.LeaseTTL < 1 || s.LeaseTTL > protocol.MaxLeaseTTL {
		return fmt.Sprintf("a lease TTL of %d ms: want 1 to %d", s.LeaseTTL, protocol.MaxLeaseTTL)
	}
	return ""
}

// ReasonRestart is the reason that snapshots keep for a shard that has returned to the store of its last owner.
const ReasonRestart = "its state is there"

// MaxReason is how many bytes of a reason the log keeps.
const MaxReason = 200

// Clip shortens a reason to MaxReason, at the boundary of a rune.
func Clip(reason string) string {
	if len(reason) <= MaxReason {
		return reason
	}
	n := MaxReason
	for n > 0 && reason[n]&0xc0 == 0x80 {
		n--
	}
	return reason[:n]
}

// Count puts a number before its noun.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
