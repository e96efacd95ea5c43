package search

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// goalSummary collects what a goal has said in the histories of one configuration. The judge cannot see a mistake that
// the goal shares with the decisions, or a rule that never applied, so the user is told what was checked.
type goalSummary struct {
	stated, balances, violated bool
	example                    []string // uneven shares of a small cluster
	histories, unplaceable     int      // that have ended with a goal, and of those with shards that no node may take
}

// exampleNodes is the most nodes that an example of shares names.
const exampleNodes = 6

func (s *goalSummary) observe(run *lab.Run) {
	for i := range run.Rounds {
		g := run.Rounds[i].Goal
		s.violated = s.violated || g != nil && len(g.Violations) > 0
	}
	g := run.Goal
	in, err := run.End.Snapshot()
	if g == nil || g.Error != "" || err != nil {
		return
	}
	one := goalSummary{stated: true, balances: g.Measure != string(pluginapi.MeasureNone)}
	one.violated, one.histories, one.unplaceable = g.Violations != nil, 1, min(g.Unplaceable, 1)
	for _, name := range slices.Sorted(maps.Keys(g.Shares)) {
		if k := in.NodeIndex(name); g.Uneven && len(in.Pinned) == 0 && k != pluginapi.NoTarget {
			n := labelsOf(&in.Nodes[k])
			n.weight, n.coord = int(in.Nodes[k].Weight), pluginapi.Coord{}
			one.example = append(one.example, fmt.Sprintf("%3.0f%% of the %s: %s", 100*g.Shares[name], g.Measure, n))
		}
	}
	s.add(one)
}

// sizeError is least for an example with three or four nodes, which is short but shows more than one pair.
func (s *goalSummary) sizeError() int { return max(len(s.example)-4, 3-len(s.example), 0) }

func (s *goalSummary) add(other goalSummary) {
	s.stated, s.balances = s.stated || other.stated, s.balances || other.balances
	s.violated = s.violated || other.violated
	s.histories, s.unplaceable = s.histories+other.histories, s.unplaceable+other.unplaceable
	if s.example == nil || other.example != nil && other.sizeError() < s.sizeError() {
		s.example = other.example
	}
}

// summarize describes the goal under the first configuration, and under each other one that has shares of its own or
// unplaceable shards.
func summarize(profiles []*profile, goals []goalSummary) string {
	if len(profiles) == 1 {
		return goals[0].describe("The goal")
	}
	var lines []string
	for k, p := range profiles {
		config := "the default config"
		if len(p.settings) > 0 {
			config = "the config " + strings.Join(pairs(p.settings), ", ")
		}
		if k == 0 || goals[k].example != nil || goals[k].unplaceable > 0 {
			lines = append(lines, goals[k].describe("With "+config+", the goal"))
		}
	}
	return strings.Join(lines, "\n")
}

func (s *goalSummary) describe(goal string) string {
	if s.unplaceable == 0 {
		return s.describePlacement(goal)
	}
	return fmt.Sprintf("%s\nIts rules allowed no node for some shards at the end of %d of %d histories. Such shards "+
		"may stay without an owner, and were not checked.", s.describePlacement(goal), s.unplaceable, s.histories)
}

func (s *goalSummary) describePlacement(goal string) string {
	const hint = "\nIf it depends on roles, tags or zones, give them to the nodes of a scenario."
	switch {
	case s.example != nil:
		return goal + " has its own shares. Check that these are what you intend:\n  " +
			strings.Join(s.example[:min(len(s.example), exampleNodes)], "\n  ")
	case s.violated && s.balances:
		return goal + " has rules of its own, and an even placement besides."
	case s.violated:
		return goal + " balances nothing, so the placement was checked only for its violations."
	case s.balances:
		return goal + " preferred no node to another of the same weight in any history." + hint
	}
	return goal + " balances nothing and never had a violation, so no placement was checked." + hint
}
