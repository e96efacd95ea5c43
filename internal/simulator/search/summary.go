package search

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/pluginapi"
)

// goalSummary collects what a goal has said in the histories of one configuration. The judge cannot see a mistake that
// the goal shares with the decisions, or a rule that never applied, so the user is told what was checked.
type goalSummary struct {
	stated, balances, violated, uneven bool

	example  []string // uneven shares of a small cluster in which all rules are met
	shards   int      // of that cluster
	labelled bool     // a node of the example has roles or tags

	// The histories with a goal, those of them in which every step has ended with shards that no node may take, and
	// those in which some step has ended with an unmet rule.
	histories, unplaceable, withUnmet int
	unmet                             []string // one text of each kind
}

// exampleNodes is the most nodes that an example of shares names.
const exampleNodes = 6

// unmetKinds is the most unmet rules that a summary quotes.
const unmetKinds = 3

// observe follows a step of one history.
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
	one.violated, one.uneven, one.unmet = g.Violations != nil, g.Uneven && len(in.Pinned) == 0, g.Unmet
	if s.histories == 0 || g.Unplaceable == 0 {
		s.unplaceable = min(g.Unplaceable, 1)
	}
	s.histories, s.withUnmet = 1, max(s.withUnmet, min(len(g.Unmet), 1))
	// Shards that cannot meet their rules stay where they happen to be, which the labels do not explain.
	explicable := one.uneven && g.Unplaceable == 0 && len(g.Unmet) == 0
	for _, name := range slices.Sorted(maps.Keys(g.Shares)) {
		if k := in.NodeIndex(name); explicable && k != pluginapi.NoTarget {
			n := labelsOf(&in.Nodes[k])
			one.labelled = one.labelled || len(n.roles)+len(n.tags) > 0
			n.weight, n.coord = int(in.Nodes[k].Weight), pluginapi.Coord{}
			one.example = append(one.example, fmt.Sprintf("%3.0f%% of the %s: %s", 100*g.Shares[name], g.Measure, n))
		}
	}
	one.shards = len(in.Owners)
	s.add(one)
}

// sizeError is least for an example with three or four nodes, which is short but shows more than one pair.
// With few shards for each node, its shares say little about the rules.
func (s *goalSummary) sizeError() int {
	const fewShards, penalty = 3, 1000
	nodes := len(s.example)
	if s.shards < fewShards*nodes {
		return penalty - s.shards/nodes
	}
	return max(nodes-4, 3-nodes, 0)
}

func (s *goalSummary) add(other goalSummary) {
	s.stated, s.balances = s.stated || other.stated, s.balances || other.balances
	s.violated, s.uneven = s.violated || other.violated, s.uneven || other.uneven
	s.histories, s.unplaceable = s.histories+other.histories, s.unplaceable+other.unplaceable
	s.withUnmet += other.withUnmet
	for _, text := range other.unmet {
		isAlike := func(known string) bool { return withoutNumbers(known) == withoutNumbers(text) }
		if len(s.unmet) < unmetKinds && !slices.ContainsFunc(s.unmet, isAlike) {
			s.unmet = append(s.unmet, text)
		}
	}
	better := other.labelled && !s.labelled || other.labelled == s.labelled && other.sizeError() < s.sizeError()
	if s.example == nil || other.example != nil && better {
		s.example, s.shards, s.labelled = other.example, other.shards, other.labelled
	}
}

func withoutNumbers(text string) string {
	return strings.Join(strings.FieldsFunc(text, unicode.IsDigit), "")
}

// summarize describes the goal under the first configuration, and under each other one that has shares of its own or
// rules that are not met.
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
		if k == 0 || goals[k].example != nil || goals[k].isNeverPlaceable() || goals[k].withUnmet > 0 {
			lines = append(lines, goals[k].describe("With "+config+", the goal"))
		}
	}
	return strings.Join(lines, "\n")
}

func (s *goalSummary) describe(goal string) string {
	text := s.describePlacement(goal)
	if s.isNeverPlaceable() {
		text += fmt.Sprintf("\nIts rules allowed no node for some shards in any of %s. Check the roles, tags and "+
			"zones that they require, and give those to the nodes of a scenario.", s.historiesText())
	}
	if s.withUnmet > 0 {
		text += fmt.Sprintf("\nIt had unmet rules in %d of %s, such as %.200q", s.withUnmet, s.historiesText(),
			s.unmet[0])
		for _, other := range s.unmet[1:] {
			text += fmt.Sprintf("\n  and %.200q", other)
		}
	}
	return text
}

func (s *goalSummary) historiesText() string {
	if s.histories == 1 {
		return "1 history"
	}
	return fmt.Sprint(s.histories, " histories")
}

// isNeverPlaceable reports the sign of a misspelt label. Even right rules allow no node in some histories.
func (s *goalSummary) isNeverPlaceable() bool { return s.histories > 0 && s.unplaceable == s.histories }

func (s *goalSummary) describePlacement(goal string) string {
	const hint = "\nIf it depends on roles, tags or zones, give them to the nodes of a scenario."
	switch {
	case s.example != nil:
		return goal + " has its own shares. Check that these are what you intend:\n  " +
			strings.Join(s.example[:min(len(s.example), exampleNodes)], "\n  ") +
			"\n  in a history with " + scheduler.Count(s.shards, "shard")
	case s.uneven:
		return goal + " had shares of its own only while some rule was not met." + hint
	case s.violated && s.balances:
		return goal + " has rules of its own, and an even placement besides."
	case s.violated:
		return goal + " balances nothing, so the placement was checked only for its violations."
	case s.balances:
		return goal + " preferred no node to another of the same weight in any history." + hint
	}
	return goal + " balances nothing and never had a violation, so no placement was checked." + hint
}
