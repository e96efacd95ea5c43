// Package judge decides whether a strategy has harmed a simulated cluster. It watches one phase: some events, and
// then steady load until the placement has settled. It judges only outcomes, and knows no particular bug.
//
// It does not know what a strategy aims at. So a placement or a move is accepted if any measure justifies it: the
// number of shards, their traffic or their size. docs/strategies/search.md states the thresholds.
package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/cluster/model"
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/internal/strategy/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding/coordinator"
)

const (
	// MaxRounds ends a phase that has not settled. A strategy that is only slow gets no finding for that.
	MaxRounds = 3000
	// graceRounds is how long a strategy may wait before it corrects a placement: just over five minutes.
	graceRounds = 160
	// maxRepeats is how often one shard has to move, without an event, to show that the moves will not end.
	maxRepeats = 8
)

// Judge watches one type through one phase.
type Judge struct {
	// Quiet is the number of rounds without a change after which the placement counts as settled.
	Quiet int
	// Allowed findings are not reported.
	Allowed []finding.Name
	// Balances names the measures that the strategy is known to balance. Equal shard counts then excuse no overload.
	Balances []string
	// IgnoresCapacity is what the strategy says of itself. All nodes then have equal shares.
	IgnoresCapacity bool
	// Replaces says that another strategy made the first placement, so this one may rearrange all of it once.
	Replaces bool

	findings       []finding.Finding
	ended          bool // further rounds would show nothing more
	placesStandbys bool

	// These are since the last event.
	input    *pluginapi.Snapshot // of the last call
	moves    []model.Move        // whose targets the strategy has chosen
	repeats  map[uint32]int      // optional moves, by shard
	declined map[uint32]string   // shards for which the strategy has named no owner, and its reason
}

// Findings returns the first finding of each name.
func (j *Judge) Findings() []finding.Finding { return j.findings }

func (j *Judge) wants(name finding.Name) bool {
	return !slices.Contains(j.Allowed, name) &&
		!slices.ContainsFunc(j.findings, func(f finding.Finding) bool { return f.Name == name })
}

func (j *Judge) report(name finding.Name, detail string) {
	if detail != "" && j.wants(name) {
		j.findings = append(j.findings, finding.Finding{Name: name, Detail: detail})
	}
}

// Event precedes a change to the cluster. Moves after it may rightly undo those before.
func (j *Judge) Event() {
	j.report(finding.NeedlessMoves, repeatedMoves(j.moves))
	j.input, j.moves, j.repeats, j.declined = nil, nil, nil, nil
}

// Called follows a call of the strategy.
func (j *Judge) Called(ask *coordinator.AskStrategy, reply *coordinator.StrategyAnswered) {
	j.input = ask.Input
	if j.IgnoresCapacity {
		j.input = new(*ask.Input)
		j.input.Nodes = slices.Clone(j.input.Nodes)
		for n := range j.input.Nodes {
			j.input.Nodes[n].Weight = 100
		}
	}
	if reply.Failure != nil {
		j.ended = true // the host's fallback decides from here on
		j.report(finding.FailedCall, fmt.Sprintf("%s failed with %s and %s: %s", ask.Op,
			count(len(j.input.Nodes), "node"), count(len(j.input.Owners), "shard"), reply.Failure.Detail))
		return
	}
	if ask.Op == pluginapi.OpRebalance {
		j.placesStandbys = reply.Plan.Standbys != nil
	}
	if j.declined == nil {
		j.declined = map[uint32]string{}
	}
	for k, shard := range ask.Shards {
		delete(j.declined, shard)
		if reply.Homes.Nodes[k] == pluginapi.NoTarget && len(j.input.Candidates) > 0 {
			j.declined[shard] = reply.Homes.Reason
		}
	}
}

// Moved follows the start of a move.
func (j *Judge) Moved(mv model.Move) {
	if mv.Chosen {
		j.moves = append(j.moves, mv)
	}
	if !mv.Optional {
		return
	}
	if j.repeats == nil {
		j.repeats = map[uint32]int{}
	}
	j.repeats[mv.Shard]++
	if j.repeats[mv.Shard] == maxRepeats {
		j.ended = true
		j.report(finding.NeverSettles, fmt.Sprintf("shard %d moved %d times while nodes and load stayed the same: %s",
			mv.Shard, maxRepeats, pathOf(j.moves, mv.Shard)))
	}
}

// Done follows each round from the last event on, and reports whether the phase is over.
func (j *Judge) Done(m *model.Model) bool {
	idle := m.IdleRounds()
	switch {
	case j.ended:
		return true
	case idle < j.Quiet || m.Waits():
		return false
	case j.input == nil: // there is no candidate
		return true
	}
	found := j.judgePlacement()
	if idle < graceRounds && slices.ContainsFunc(found, func(f finding.Finding) bool { return j.wants(f.Name) }) {
		return false
	}
	for _, f := range found {
		j.report(f.Name, f.Detail)
	}
	j.report(finding.NeedlessMoves, repeatedMoves(j.moves))
	if len(found) == 0 && !j.Replaces { // an uneven placement is the cause of its moves
		j.report(finding.NeedlessMoves, cmp.Or(crossingMoves(j.input, j.moves), uselessMoves(j.input, j.moves)))
	}
	return true
}

// Expired ends a phase that has run out of rounds.
func (j *Judge) Expired() { j.Event() }

// judgePlacement returns what is wrong with the placement of the last call.
func (j *Judge) judgePlacement() (found []finding.Finding) {
	if detail := j.unallocated(); detail != "" {
		return []finding.Finding{{Name: finding.Unallocated, Detail: detail}}
	}
	if j.input.MixedVersions() { // a strategy may wait for the end of an upgrade
		return nil
	}
	found = owners(j.input).judge(j.Balances)
	if !j.placesStandbys || j.input.Standby == nil {
		return found
	}
	for _, zone := range replicasByZone(j.input) {
		found = append(found, zone.judge(nil)...)
	}
	if detail := oneZone(j.input); detail != "" {
		found = append(found, finding.Finding{Name: finding.OneZone, Detail: detail})
	}
	return found
}

func (j *Judge) unallocated() string {
	in := j.input
	shards := slices.DeleteFunc(slices.Sorted(maps.Keys(j.declined)), func(shard uint32) bool {
		owner := in.OwnerOf(shard)
		return owner != pluginapi.NoTarget && in.Nodes[owner].State != pluginapi.StateDraining
	})
	if len(shards) == 0 {
		return ""
	}
	where := "without an owner"
	if owner := in.OwnerOf(shards[0]); owner != pluginapi.NoTarget {
		where = "on the draining node " + in.Nodes[owner].Name
	}
	return fmt.Sprintf("allocate leaves %s %s, although it has %s%s", count(len(shards), "shard"), where,
		count(len(in.Candidates), "candidate"), reasonText(j.declined[shards[0]]))
}

func reasonText(reason string) string {
	if reason == "" {
		return ""
	}
	return fmt.Sprintf(" (its reason: %.200q)", reason)
}

func count(n int, noun string) string { return scheduler.Count(n, noun) }
