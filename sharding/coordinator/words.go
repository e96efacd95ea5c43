package coordinator

import (
	"fmt"
	"path"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// because says in a sentence why something was done.
func because(c protocol.Cause) string {
	switch c {
	case protocol.CauseStopped:
		return "its region stopped"
	case protocol.CauseLapsed:
		return "its lease expired"
	case protocol.CauseSuperseded:
		return "the node restarted"
	case protocol.CauseTimeout:
		return "the handoff timed out"
	case protocol.CauseRebalance:
		return "the strategy chose that node"
	case protocol.CauseContact:
		return "a message arrived"
	case protocol.CauseEager:
		return "the type allocates all its shards at startup"
	case protocol.CauseDrain:
		return "its node is draining"
	case protocol.CauseHealth:
		return "its node is unhealthy"
	case protocol.CauseFailover:
		return "its owner's short lease was revoked"
	case protocol.CauseSplit:
		return "the type is being resharded"
	case protocol.CauseOperator:
		return "an operator requested it"
	case protocol.CauseFile:
		return "from a node's configuration"
	case protocol.CauseSwap:
		return "an operator swapped it in"
	case protocol.CausePromote:
		return "an operator promoted the shadow"
	case protocol.CauseRollback:
		return "an operator rolled back to it"
	case protocol.CauseMembership:
		return "cluster membership changed"
	case protocol.CauseStandby:
		return "its standby took over"
	case protocol.CauseStore:
		return "its state is there"
	case protocol.CauseAborted:
		return "its move was aborted"
	case protocol.CauseInterval:
		return "the rebalance interval elapsed"
	case protocol.CauseStrategy:
		return "the strategy changed"
	}
	return string(c)
}

// count puts a number before its noun.
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// has is the verb of count.
func has(n int) string {
	if n == 1 {
		return "has"
	}
	return "have"
}

// nodeText names a process of a node for people.
func nodeText(m sharding.Member) string { return fmt.Sprintf("node %s (%s)", m.Node, m) }

// sourceText names a strategy for people: the last part of a path is enough.
func sourceText(s protocol.StrategySpec) string {
	if s.Source == "" {
		return "an unnamed strategy"
	}
	return path.Base(s.Source)
}
