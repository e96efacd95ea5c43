package faultsim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// I48: once faults have ended, a shard waits only if no member may take it. The check tries each waiting shard on each
// running process, by the true terms and sizes. From the log it reads only owners, labels and what operators have set.
//
// A backoff, keep_for, start_rate and missing figures only delay a shard, so the check polls for some time.

const (
	pollInterval = 500 * time.Millisecond
	// pollFor is how long it may take until no shard is due at one moment.
	pollFor = 5 * time.Minute
	// nodesSettle is how long a shard of entities may wait.
	nodesSettle = drainBound
	// lostFigures is how much longer an allocation may wait under a hard limit on a metric.
	lostFigures = 2 * time.Minute
)

// taker is a running process that hosts a type, and does not drain it.
type taker struct {
	member sharding.Member
	info   *protocol.NodeInfo
	shards []uint32 // that it owns
}

// onceNoShardWaits runs f when I48 holds for all types.
func (w *world) onceNoShardWaits(f func()) {
	began, dueSince := w.now, map[ShardKey]int64{}
	var poll func()
	poll = func() {
		if w.now > began+int64(pollFor) {
			w.fail("I48", "there is no leader, the restore does not end, or shards keep waiting in turn")
		}
		if w.isAnyShardDue(dueSince) || w.isAnyWorkerOverLimit(began+int64(workersSettle)) {
			w.schedule(w.now+int64(pollInterval), nil, poll)
		} else {
			f()
		}
	}
	poll()
}

// isAnyShardDue reports whether a shard waits that should not. It fails the run if one has done so for too long.
func (w *world) isAnyShardDue(dueSince map[ShardKey]int64) (due bool) {
	p := w.leaderProc()
	if p == nil || w.mix.restore.active {
		return true
	}
	for _, k := range w.workers.all {
		k.post(0, holder.HealthChecked{}) // a pause may have put the recovery before the fault
	}
	s, waiting := p.machine.State(), []sharding.TypeName{}
	for _, t := range s.AllTypes() {
		for i := range t.NumShards() {
			why, rightly := w.judgeWait(s, t, i)
			if rightly {
				waiting = append(waiting, t.Name())
			}
			key := ShardKey{t.Name(), sharding.ShardID(i)}
			why = cmp.Or(why, w.judgeStoredSize(t, i))
			if why == "" {
				delete(dueSince, key)
				continue
			}
			due = true
			dueSince[key] = cmp.Or(dueSince[key], w.now)
			w.demand(t, i)
			if w.now > dueSince[key]+int64(settleBound(t)) {
				w.fail("I48", "%v %s, under %s; the leader says %+v", key, why, t.StrategySpec().Source,
					p.machine.Obstacles(key.Type, key.Shard))
			}
		}
	}
	if due {
		return true
	}
	for _, t := range waiting {
		w.noteFeature(t, featureWaiting)
	}
	return false
}

// judgeStoredSize says what is wrong with the log's size of a shard under a hard limit. It must be the true one, and
// may be missing only if the shard has no owner.
func (w *world) judgeStoredSize(t *metadata.Type, shard uint32) (why string) {
	if !t.HasWorkers() || termsInForce(t).size == 0 {
		return ""
	}
	stored, size := metadata.StoredFigures(t, sizeMetric).Of(shard), protocol.FigureOf(loadOf(w.sizeOf(shard)))
	if stored == size || stored == protocol.NoFigure && t.Owner(shard) == 0 {
		return ""
	}
	return "has the size " + size.String() + ", and the log says " + stored.String()
}

func settleBound(t *metadata.Type) time.Duration {
	switch {
	case !t.HasWorkers():
		return nodesSettle
	case termsInForce(t).size > 0:
		return workersSettle + lostFigures
	}
	return workersSettle
}

// demand asks for the owner of a shard that is placed on demand, as a message would.
func (w *world) demand(t *metadata.Type, shard uint32) {
	if !t.HasWorkers() && w.typeOf(t.Name()).place == "on_demand" {
		w.anyNode().proc.host(t.Name()).step(region.HomeWanted{Shard: sharding.ShardID(shard)})
	}
}

// judgeWait says why a shard should not wait as it does, or else whether it waits because nobody may take it.
func (w *world) judgeWait(s *metadata.State, t *metadata.Type, shard uint32) (why string, rightly bool) {
	name, owner := t.Item(shard), s.MemberAt(t.Owner(shard))
	switch {
	case t.Named() && (name == nil || name.Paused || name.Deleted), t.Reason(shard) == metadata.ReasonQuarantined:
		return "", false
	case !owner.IsZero() && !w.runs(t, shard, owner):
		return fmt.Sprintf("does not run on its owner %v", owner), false
	case !owner.IsZero():
		return "", false
	}
	takers := slices.DeleteFunc(w.takers(s, t), func(k taker) bool { return !permitted(s, t, shard, k) })
	// A shard waits for room under a policy's limit where it is pinned, but not for room under worker.max_shards.
	if t.HasWorkers() {
		takers = slices.DeleteFunc(takers, func(k taker) bool {
			return len(k.shards) >= int(w.workers.settings.MaxShards)
		})
	}
	pinned := slices.IndexFunc(takers, func(k taker) bool { return k.member.Node == t.RequestedPin(shard) })
	if pinned >= 0 {
		takers = takers[pinned : pinned+1]
	}
	for _, k := range takers {
		if w.withinLimits(t, shard, k) {
			return fmt.Sprintf("has no owner, and %v may take it beside %v", k.member, k.shards), false
		}
	}
	return "", true
}

// runs reports whether the owner of a shard serves it.
func (w *world) runs(t *metadata.Type, shard uint32, owner sharding.Member) bool {
	if !t.HasWorkers() {
		p := w.byMember[owner]
		return p.alive && len(p.host(t.Name()).shards[sharding.ShardID(shard)]) > 0
	}
	for _, k := range w.workers.all {
		for _, g := range k.holder.Holds(k.now()) {
			if k.member == owner && g.Shard() == shard {
				return true
			}
		}
	}
	return false
}

func (w *world) takers(s *metadata.State, t *metadata.Type) (takers []taker) {
	var running []sharding.Member
	for _, n := range w.nodes {
		if !t.HasWorkers() && n.proc != nil && n.proc.host(t.Name()).conf.Hosts {
			running = append(running, n.proc.self)
		}
	}
	for _, k := range w.workers.all {
		if t.HasWorkers() {
			running = append(running, k.member)
		}
	}
	for _, who := range running {
		_, reg := s.Registered(who)
		if reg == nil || t.NodeOf(who).Drains {
			continue
		}
		k := taker{member: who, info: &reg.Info}
		for i := range t.NumShards() {
			if s.MemberAt(t.Owner(i)) == who {
				k.shards = append(k.shards, i)
			}
		}
		takers = append(takers, k)
	}
	return takers
}

// permitted reports whether the rules of a shard's policy, type and name permit a member.
func permitted(s *metadata.State, t *metadata.Type, shard uint32, k taker) bool {
	switch {
	case !termsInForce(t).permits(shard, k.member.Node, k.info):
		return false
	case !t.HasWorkers():
		return !nodesUnder(s, t.Name()).named(k.member.Node).forbidden
	case t.Named() && !zonePermitted(t.Item(shard).Require, k.info.Zone):
		return false
	}
	return zonePermitted(s.Rules(t.Name()).Require, k.info.Zone)
}

// withinLimits reports whether the policy's hard limits let a member have one more shard.
func (w *world) withinLimits(t *metadata.Type, shard uint32, k taker) bool {
	terms := termsInForce(t)
	if !terms.allowsCount(k.member.Node, len(k.shards)+1) {
		return false
	}
	return terms.size == 0 || terms.allowsSize(k.member.Node, w.totalSize(k.shards)+w.assumedSize(t, shard))
}

func (w *world) totalSize(shards []uint32) (total int) {
	for _, i := range shards {
		total += w.sizeOf(i)
	}
	return total
}

// assumedSize returns the most that a leader may take a waiting shard for. Only an owner reports a size, so the log
// may lack it. The leader then uses the mean of those that it has: of all running shards, and of any others.
func (w *world) assumedSize(t *metadata.Type, shard uint32) int {
	if w.declares() || metadata.StoredFigures(t, sizeMetric).Of(shard) != protocol.NoFigure {
		return w.sizeOf(shard)
	}
	var known []uint32
	var others []int
	for i := range t.NumShards() {
		if t.Owner(i) != 0 {
			known = append(known, i)
		} else if i != shard {
			others = append(others, w.sizeOf(i))
		}
	}
	slices.Sort(others)
	most, total, count := w.sizeOf(shard), w.totalSize(known), len(known)
	for _, size := range slices.Backward(others) {
		if count > 0 {
			most = max(most, (total+count-1)/count)
		}
		total, count = total+size, count+1
	}
	return max(most, (total+count-1)/max(count, 1))
}
