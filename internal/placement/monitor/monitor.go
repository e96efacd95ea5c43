// Package monitor finds harm in the decisions of a running strategy: moves that never end, and shards that get no
// owner. It sees only what the strategy was shown and what it decided.
//
// It is part of the coordinator's state machine, so it starts no goroutine and reads no clock.
package monitor

import (
	"fmt"
	"maps"
	"time"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Moves are counted within a period in which the nodes and the load are steady. A strategy may need many plans to
// converge, and may take a move back. But a plan that mostly moves replicas for the third time makes no progress.

const (
	// excessMoves is the number of the first move of one replica that is too many for a period.
	excessMoves = 3
	// futilePlans is how many plans without progress make a finding. Each plan with other moves cancels one, since a
	// strategy that follows a slow drift of the load also uses the same shard now and then.
	futilePlans = 4
	// periodPlans bounds a period, so that rare corrections never add up to a finding.
	periodPlans = 150
	// quietPlans is how many plans after the last futile one the finding ends.
	quietPlans = 60

	// MaxWait is how long a strategy may decline a shard although there are candidates.
	MaxWait = 30 * time.Second
)

// Monitor follows one strategy of one type. The zero value has seen nothing.
type Monitor struct {
	period    *period // nil until a plan moves something
	unsettled string  // the detail of the finding, or ""
	quiet     int     // plans since the last futile one

	declined map[uint32]sharding.Instant // since when each shard has been refused an owner
	overdue  map[uint32]struct{}         // those of them that were refused again after MaxWait
}

// period is a run of plans under the same conditions.
type period struct {
	conditions
	began         sharding.Instant
	plans, futile int
	owners        map[uint32]ownerMoves
	standbys      map[standby]int // the number of moves that have led, or are planned to lead, to each
}

type ownerMoves struct {
	count int
	from  uint32 // the node that the last one leaves
}

type standby struct {
	shard uint32
	node  int
}

// Findings returns what is wrong at present.
func (m *Monitor) Findings() (list []finding.Finding) {
	if n := len(m.overdue); n > 0 {
		list = append(list, finding.Finding{Name: finding.Unallocated, Detail: fmt.Sprintf(
			"for %s it has chosen no owner for %d of the shards, although there are candidates", MaxWait, n)})
	}
	if m.unsettled != "" {
		list = append(list, finding.Finding{Name: finding.NeverSettles, Detail: m.unsettled})
	}
	return list
}

// Allocated follows a valid decision about shards that have no owner.
func (m *Monitor) Allocated(now sharding.Instant, in *pluginapi.Snapshot, shards []uint32, homes pluginapi.Homes) {
	if m.declined == nil {
		m.declined, m.overdue = map[uint32]sharding.Instant{}, map[uint32]struct{}{}
	}
	for k, i := range shards {
		switch since, was := m.declined[i]; {
		case homes.Nodes[k] != pluginapi.NoTarget || len(in.Candidates) == 0 || in.PinnedTo(i) != pluginapi.NoTarget:
			delete(m.declined, i)
			delete(m.overdue, i)
		case !was:
			m.declined[i] = now
		case now.Sub(since) >= MaxWait:
			m.overdue[i] = struct{}{}
		}
	}
}

// Excuse says that the strategy was right to decline a shard, as when its rules permit no candidate.
func (m *Monitor) Excuse(shard uint32) {
	delete(m.declined, shard)
	delete(m.overdue, shard)
}

// Rebalanced follows a valid plan. The input must not be changed afterwards.
func (m *Monitor) Rebalanced(now sharding.Instant, in *pluginapi.Snapshot, plan pluginapi.Plan) {
	// An operator, or the fallback after a failed call, may have allocated a shard.
	maps.DeleteFunc(m.declined, func(i uint32, _ sharding.Instant) bool { return in.Owners[i] != pluginapi.NoOwner })
	maps.DeleteFunc(m.overdue, func(i uint32, _ struct{}) bool { return in.Owners[i] != pluginapi.NoOwner })

	m.quiet++
	if m.quiet >= quietPlans {
		m.unsettled = ""
	}
	if p := m.period; p != nil && (p.plans >= periodPlans || !p.holdIn(in)) {
		m.period = nil
	}
	if m.period == nil {
		if len(plan.Moves)+len(plan.Standbys) == 0 {
			return
		}
		m.period = &period{
			conditions: conditionsOf(in), began: now, owners: map[uint32]ownerMoves{}, standbys: map[standby]int{},
		}
	}
	p := m.period
	p.plans++
	t := p.count(in, plan)
	if t.moves == 0 {
		return
	}
	if 2*t.excess < t.moves {
		p.futile = max(p.futile-1, 0)
		return
	}
	p.futile, m.quiet = p.futile+1, 0
	if p.futile >= futilePlans {
		m.unsettled = fmt.Sprintf("it keeps moving shards while the nodes and the load are steady: %s %d has moved %d "+
			"times in %s", t.role, t.shard, t.most, now.Sub(p.began).Round(time.Second))
	}
}

// tally sums up the new moves of one plan.
type tally struct {
	moves, excess int
	// The replica that has moved most often.
	role  string
	shard uint32
	most  int
}

func (t *tally) add(role string, shard uint32, count int) {
	t.moves++
	if count >= excessMoves {
		t.excess++
	}
	if count > t.most {
		t.role, t.shard, t.most = role, shard, count
	}
}

// count enters a plan's moves. One that is proposed again, because the host has deferred or aborted it, counts once.
func (p *period) count(in *pluginapi.Snapshot, plan pluginapi.Plan) (t tally) {
	for _, mv := range plan.Moves {
		if last, from := p.owners[mv.Shard], in.Owners[mv.Shard]; last.count == 0 || last.from != from {
			p.owners[mv.Shard] = ownerMoves{last.count + 1, from}
			t.add("shard", mv.Shard, last.count+1)
		}
	}
	for _, mv := range plan.Standbys {
		if to, count := (standby{mv.Shard, mv.To}), p.standbys[standby{mv.Shard, mv.From}]+1; p.standbys[to] != count {
			p.standbys[to] = count
			t.add("a standby of shard", mv.Shard, count)
		}
	}
	return t
}
