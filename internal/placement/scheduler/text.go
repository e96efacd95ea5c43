package scheduler

import (
	"cmp"
	"path"
	"strings"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// Because says in a clause why something was done.
func Because(c protocol.Cause) string { return cmp.Or(clauses[c], string(c)) }

var clauses = map[protocol.Cause]string{
	protocol.CauseStopped:    "its region stopped",
	protocol.CauseLapsed:     "its lease expired",
	protocol.CauseSuperseded: "the node restarted",
	protocol.CauseTimeout:    "the handoff timed out",
	protocol.CauseFailed:     "it failed on its worker",
	protocol.CauseRebalance:  "the strategy chose that node",
	protocol.CauseContact:    "a message arrived",
	protocol.CauseEager:      "the type allocates all its shards at startup",
	protocol.CauseDrain:      "its node is draining",
	protocol.CauseHealth:     "its node is unhealthy",
	protocol.CauseFailover:   "its owner's short lease was revoked",
	protocol.CausePrefer:     "the type prefers that node",
	protocol.CauseColocate:   besideLeading,
	protocol.CauseEdited:     "its name was edited",
	protocol.CausePut:        "its name was put or resumed",
	protocol.CauseRoom:       "a name that may run on fewer workers needs its place",
	protocol.CauseSplit:      "the type is being resharded",
	protocol.CauseOperator:   "an operator requested it",
	protocol.CauseFile:       "from a node's configuration",
	protocol.CauseSwap:       "an operator swapped it in",
	protocol.CausePromote:    "an operator promoted the shadow",
	protocol.CauseRollback:   "an operator rolled back to it",
	protocol.CauseMembership: "cluster membership changed",
	protocol.CauseStandby:    "its standby took over",
	protocol.CauseStore:      "its state is there",
	protocol.CauseAborted:    "its move was aborted",
	protocol.CauseInterval:   "the rebalance interval elapsed",
	protocol.CauseStrategy:   "the strategy changed",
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

// Count puts a number before its noun.
func Count(n int, noun string) string { return metadata.Count(n, noun) }
