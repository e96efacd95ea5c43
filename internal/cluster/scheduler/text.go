package scheduler

import (
	"fmt"
	"path"
	"strings"

	"github.com/droverhq/drover/sharding/protocol"
)

// Because says in a clause why something was done.
func Because(c protocol.Cause) string {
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
	case protocol.CausePrefer:
		return "the type prefers that node"
	case protocol.CauseColocate:
		return besideLeading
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

// Count puts a number before its noun.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// StrategyName names a strategy for people: the last part of a path is enough.
func StrategyName(s protocol.StrategySpec) string {
	if s.Source == "" {
		return "an unnamed strategy"
	}
	return path.Base(s.Source)
}

// Messages joins the messages of health conditions.
func Messages(conditions protocol.Conditions) string {
	var messages []string
	for _, c := range conditions {
		messages = append(messages, c.Message)
	}
	return strings.Join(messages, "; ")
}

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
