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
	"github.com/droverhq/drover/sharding"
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
	// Balances names the measures that the strategy is known to balance. It is held to those more strictly.
	Balances []string
	// IgnoresCapacity is what the strategy says of itself. All nodes then have equal shares.
	IgnoresCapacity bool
	// Replaces says that another strategy made the first placement, so this one may rearrange all of it once.
	Replaces bool

	findings       []finding.Finding
	ended          bool // further rounds would show nothing more
	placesStandbys bool
	proposes       bool // the last plan has moves; once nothing changes, that means that the host refuses them
	hostMoved      bool // for a pin, a rule or a return; moves that react to that are not needless
	sinceMove      int  // rounds

	// These are since the last event.
	input    *pluginapi.Snapshot // of the last call
	moves    []model.Move        // whose targets the strategy has chosen
	repeats  map[place]int       // optional moves, by shard
	released map[uint32]string   // shards that the last plan has moved without a target, and their owners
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
	if !j.hostMoved {
		j.report(finding.NeedlessMoves, repeatedMoves(j.input, j.moves))
	}
	j.input, j.moves, j.repeats, j.released, j.declined = nil, nil, nil, nil, nil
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
		j.placesStandbys, j.released = reply.Plan.Standbys != nil, map[uint32]string{}
		j.proposes = len(reply.Plan.Moves)+len(reply.Plan.Standbys) > 0
		for _, mv := range reply.Plan.Moves {
			if mv.Target == pluginapi.NoTarget {
				j.released[mv.Shard] = j.input.Nodes[j.input.OwnerOf(mv.Shard)].Name
			}
		}
	}
	if j.declined == nil {
		j.declined = map[uint32]string{}
	}
	for k, shard := range ask.Shards {
		delete(j.declined, shard)
		if reply.Homes.Nodes[k] == pluginapi.NoTarget && len(j.input.Candidates) > 0 {
			j.declined[shard] = reply.Homes.Reason
		}
		// The host skips such a move of stored state, but it would restart a shard that is in memory.
		if to := reply.Homes.Nodes[k]; to != pluginapi.NoTarget && j.input.Nodes[to].Name == j.released[shard] {
			owner := sharding.NodeID(j.released[shard])
			j.Moved(model.Move{Shard: shard, From: owner, To: owner, Chosen: true, Optional: true})
		}
	}
}

// Moved follows the start of a move.
func (j *Judge) Moved(mv model.Move) {
	if mv.Chosen {
		j.moves = append(j.moves, mv)
	} else if !mv.Standby {
		j.hostMoved = true
	}
	if !mv.Optional {
		return
	}
	if j.repeats == nil {
		j.repeats = map[place]int{}
	}
	key := place{shard: mv.Shard}
	if mv.Standby { // a shard has several, so only returns to one node tell
		key.node, key.standby = mv.To, true
	}
	j.repeats[key]++
	j.sinceMove = 0
	if j.repeats[key] == maxRepeats {
		j.ended = true
		path := pathOf(j.moves, mv.Shard)
		if j.released[mv.Shard] != "" {
			path += "; rebalance names no target, so allocate has chosen them"
		}
		j.report(finding.NeverSettles, fmt.Sprintf("shard %d keeps moving while nodes and load stay the same: %s",
			mv.Shard, path))
	}
}

// Done follows each round from the last event on, and reports whether the phase is over.
func (j *Judge) Done(m *model.Model) bool {
	idle := min(m.IdleRounds(), j.sinceMove)
	j.sinceMove++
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
	if j.hostMoved {
		return true
	}
	j.report(finding.NeedlessMoves, repeatedMoves(j.input, j.moves))
	if len(found) == 0 && slices.Equal(j.Balances, []string{Shards}) {
		j.report(finding.NeedlessMoves, surplusCopies(j.moves))
	}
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
	if j.proposes || isTemporary(j.input) {
		return nil
	}
	found = owners(j.input).judge(j.Balances)
	if !j.placesStandbys || j.input.Standby == nil {
		return found
	}
	if len(j.input.Pinned) == 0 { // a strategy need not make up for pins with standbys
		for _, zone := range replicasByZone(j.input) {
			found = append(found, zone.judge(nil)...)
		}
	}
	if detail := oneZone(j.input); detail != "" {
		found = append(found, finding.Finding{Name: finding.OneZone, Detail: detail})
	}
	return found
}

// isTemporary reports whether a strategy may rightly wait: for the end of an upgrade, or for the shards of a node that
// is no candidate.
func isTemporary(in *pluginapi.Snapshot) bool {
	return in.MixedVersions() || slices.ContainsFunc(in.Owners, func(owner uint32) bool {
		return owner != pluginapi.NoOwner && !in.IsCandidate(int(owner))
	})
}

func (j *Judge) unallocated() string {
	in := j.input
	shards := slices.DeleteFunc(slices.Sorted(maps.Keys(j.declined)), func(shard uint32) bool {
		owner := in.OwnerOf(shard)
		return owner != pluginapi.NoTarget && in.Nodes[owner].State != pluginapi.StateDraining &&
			in.Nodes[owner].State != pluginapi.StateLeaving
	})
	if len(shards) == 0 {
		return ""
	}
	where := "without an owner"
	if owner := in.OwnerOf(shards[0]); owner != pluginapi.NoTarget {
		where = fmt.Sprintf("on the %s node %s", in.Nodes[owner].State, in.Nodes[owner].Name)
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
