// Package finding names the ways in which a strategy can harm a cluster. The search, the rehearsal before a swap and
// the running leader all report these names, and users allow intended behaviour by them.
package finding

import (
	"fmt"
	"slices"
	"strings"
)

// Name identifies a kind of finding. Names appear in configuration, scenario files and metrics, so they never change.
type Name string

// The findings. docs/strategies/search.md defines them.
const (
	FailedCall     Name = "failed-call"
	Unallocated    Name = "unallocated"
	NeverSettles   Name = "never-settles"
	NeedlessMoves  Name = "needless-moves"
	UnusedNode     Name = "unused-node"
	OverloadedNode Name = "overloaded-node"
	OneZone        Name = "one-zone"
	GoalMissed     Name = "goal-missed"
	OneSuccessor   Name = "one-successor"
	StackedTypes   Name = "stacked-types"
)

// These are no mistakes of a strategy, so Names omits them.
const (
	Unrehearsed Name = "unrehearsed" // the rehearsal of a change did not finish
	NearLimit   Name = "near-limit"  // calls on the cluster use most of their fuel, memory or time

	UnknownMetric Name = "unknown-metric" // a goal names a metric that the type lacks; it only warns of a change
	UnmetRule     Name = "unmet-rule"     // a goal has rules that the strategy cannot meet; it only warns too
)

// Names returns all names, the most severe first.
func Names() []Name {
	return []Name{
		FailedCall, Unallocated, NeverSettles, GoalMissed, NeedlessMoves, UnusedNode, OverloadedNode, OneZone,
		OneSuccessor, StackedTypes,
	}
}

// OfRunningStrategies returns the names that a leader reports.
func OfRunningStrategies() []Name { return []Name{Unallocated, NeverSettles, FailedCall, NearLimit} }

// NeedsGoal reports whether a finding is advisory for a strategy without a goal. Such a strategy may be older than the
// finding, and must still pass its tests and its rehearsal.
func (n Name) NeedsGoal() bool { return n == OneSuccessor || n == StackedTypes }

// Parse returns the name that a user has written.
func Parse(text string) (Name, error) {
	names := append(Names(), Unrehearsed, NearLimit)
	if slices.Contains(names, Name(text)) {
		return Name(text), nil
	}
	var known []string
	for _, name := range names {
		known = append(known, string(name))
	}
	return "", fmt.Errorf("there is no finding %.100q: use one of %s", text, strings.Join(known, ", "))
}

// Finding is one instance of harm.
type Finding struct {
	Name   Name   `json:"name"`
	Detail string `json:"detail"` // what happened, in one sentence
	// Advisory findings only warn, even where others fail a test or refuse a change.
	Advisory bool `json:"advisory,omitempty"`
}

// String returns the name and the detail.
func (f Finding) String() string { return string(f.Name) + ": " + f.Detail }
