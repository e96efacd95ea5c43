package fleet

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The scheduler counts what the log gives a worker, but the process may hold more: a shard that it has lost, or whose
// stop has timed out, or an aborted preparation. A name with new data also returns to its owner whatever its new load.
//
// A call lists all that its worker holds, and only the reply to it can add to that. So a reply leaves out each start
// and preparation that would take those lists over a hard limit. It follows when there is room. Otherwise the shard
// is tried on another worker after worker.timeout. A shard without any figure counts as nothing here.
//
// A new leader does not know the sizes of names that were edited before its term, and may not have read the limits
// yet. Then it starts nothing beside a shard that is ending, for at most unknownUsageTimeout.

const (
	unknownUsageTimeout = time.Minute

	capacityDetail = "some shards wait for room under a hard limit"
	capacityReason = "the worker has had no room for it under a hard limit"
)

// formerSize is the most that a shard's grants up to an epoch may hold, by metric. Its name has since been deleted or
// got new data, so the present figures are not about them.
type formerSize struct {
	epoch   sharding.Epoch
	figures map[string]protocol.Figure
}

// KeepFormerSize must precede ShardChanged, which forgets the figures of an edited name.
func (f *Fleet) KeepFormerSize(i uint32) {
	old, it, metrics := f.shards.items[i], f.t.Item(i), f.t.WorkerSettings().Metrics
	if old == nil || old.Deleted || len(metrics) == 0 {
		return
	}
	if it != nil && !it.Deleted && it.Name == old.Name && bytes.Equal(it.Data, old.Data) {
		return
	}
	figures, earlier := map[string]protocol.Figure{}, f.formerSizes[i]
	if earlier.epoch != f.t.Epoch(i) { // it is about an older grant, perhaps of another name
		earlier = formerSize{}
	}
	for _, metric := range metrics {
		declared, _ := old.Load.Of(metric)
		measured := f.loads.Figure(f.t, metric, i)
		figures[metric] = max(earlier.figures[metric], orZero(declared), orZero(measured))
	}
	f.formerSizes[i] = formerSize{f.t.Epoch(i), figures}
}

func orZero(figure protocol.Figure) protocol.Figure {
	if figure == protocol.NoFigure {
		return 0
	}
	return figure
}

// sizeOf returns what a grant counts against a limit.
func (f *Fleet) sizeOf(g workerapi.Grant, limit *pluginapi.Term) protocol.Figure {
	i := g.Shard()
	switch {
	case i >= f.t.NumShards() || !limit.Selects(i):
		return 0
	case limit.Of == "#shards":
		return protocol.FigureOne
	}
	size := orZero(f.loads.Size(f.t, limit.Of, i))
	if former := f.formerSizes[i]; g.Epoch() <= former.epoch {
		return max(size, former.figures[limit.Of])
	}
	return size
}

// usage is what one worker holds against one hard limit.
type usage struct {
	limit       *pluginapi.Term
	total, most protocol.Figure
	sizes       map[uint32]protocol.Figure // by shard, because one of its grants starts only after the other has ended
}

func (u *usage) totalWith(shard uint32, size protocol.Figure) protocol.Figure {
	return u.total.Plus(size - min(size, u.sizes[shard]))
}

// capacity is what one worker holds against all hard limits.
type capacity struct {
	fleet  *Fleet
	usages []*usage
}

func (f *Fleet) capacityOf(who sharding.Member, held []workerapi.Grant) capacity {
	r := capacity{fleet: f}
	for limit, most := range f.Constraints().HardLimitsOf(who) {
		u := &usage{limit: limit, most: protocol.FigureOf(float64(most)), sizes: map[uint32]protocol.Figure{}}
		r.usages = append(r.usages, u)
	}
	for _, g := range held {
		r.add(g)
	}
	return r
}

func (r capacity) add(g workerapi.Grant) {
	for _, u := range r.usages {
		i, size := g.Shard(), r.fleet.sizeOf(g, u.limit)
		u.total = u.totalWith(i, size)
		u.sizes[i] = max(u.sizes[i], size)
	}
}

func (r capacity) fits(g workerapi.Grant) bool {
	return !slices.ContainsFunc(r.usages, func(u *usage) bool {
		return u.limit.Selects(g.Shard()) && u.totalWith(g.Shard(), r.fleet.sizeOf(g, u.limit)) > u.most
	})
}

// withholdExcess removes the starts and preparations for which a worker has no room from its reply.
func (f *Fleet) withholdExcess(now sharding.Instant, s *session, c *workerapi.Call, r *workerapi.Reply) {
	unsureSince := cmp.Or(s.unsureSince, now)
	s.unsureSince, s.lacksCapacity = 0, nil
	addsNothing := len(r.Prepare) == 0 && slices.Equal(r.Run, c.Running)
	if addsNothing || f.off.Capacity || f.Constraints().Policy.PermitsAll() {
		return
	}
	held := slices.Concat(c.Running, c.Busy, c.Preparing, c.Prepared)
	isListed, prepared := setOf(held, c.Failed), map[uint32]sharding.Epoch{}
	for _, g := range slices.Concat(c.Preparing, c.Prepared) {
		prepared[g.Shard()] = g.Epoch()
	}
	if f.isUsageUnknown(now, c, r) {
		s.unsureSince = unsureSince
	}
	waits := s.unsureSince != 0 && now.Sub(unsureSince) < unknownUsageTimeout
	capacity, declares := f.capacityOf(s.member, held), metadata.DeclarationsOf(f.t).Names > 0
	isWithheld := func(g workerapi.Grant) bool {
		epoch, isPrepared := prepared[g.Shard()]
		hasSameData := !waits && epoch > f.formerSizes[g.Shard()].epoch
		switch {
		case isListed[g]:
		case isPrepared && (hasSameData || !declares): // it is loaded already, and nothing says that it will be larger
		case waits && !isPrepared:
			return true
		case !capacity.fits(g):
			s.lacksCapacity.Add(g.Shard())
			return true
		default:
			capacity.add(g)
		}
		return false
	}
	all := len(r.Run) + len(r.Prepare)
	r.Run = slices.DeleteFunc(r.Run, isWithheld)
	r.Prepare = slices.DeleteFunc(r.Prepare, isWithheld)
	if len(r.Run)+len(r.Prepare) == all {
		return
	}
	s.preparing = nil
	for _, g := range r.Prepare {
		s.preparing = append(s.preparing, g.Shard())
	}
	s.withheld, r.Detail = s.withheld || waits, cmp.Or(r.Detail, capacityDetail)
	if waits && r.State == workerapi.Up { // nothing would end its wait, so it has to call again
		r.State = workerapi.Joining
	}
}

// isUsageUnknown reports whether a worker may hold more than the leader can count.
func (f *Fleet) isUsageUnknown(now sharding.Instant, c *workerapi.Call, r *workerapi.Reply) bool {
	goesOn := setOf(r.Run, r.Prepare)
	ending := slices.DeleteFunc(slices.Concat(c.Running, c.Busy, c.Preparing, c.Prepared),
		func(g workerapi.Grant) bool { return goesOn[g] })
	constraints := f.Constraints()
	if !constraints.Policy.Binds() {
		return len(ending) > 0 || metadata.DeclarationsOf(f.t).Names > 0
	}
	isNew := now.Sub(f.began) < unknownUsageTimeout
	return isNew && constraints.HasLimits() && f.t.Named() && slices.ContainsFunc(ending, f.mayHaveOldData)
}

// mayHaveOldData reports whether the name of a grant that is ending may have been edited before this term.
func (f *Fleet) mayHaveOldData(g workerapi.Grant) bool {
	i := g.Shard()
	if !f.t.Owns(i, g.Epoch()) {
		return true
	}
	return f.t.LastCause(i) == protocol.CauseEdited && f.t.ShardChangedAt(i) <= f.firstIndex
}

// giveUpWithheld takes a shard from a worker that has had no room for it. That is no fault of the worker, but the
// shard is to try another.
func (f *Fleet) giveUpWithheld(now sharding.Instant, s *session, i uint32) {
	if f.shards.failures[i].epoch != f.t.Epoch(i) {
		next := f.recentFailure(now, i).next(now, s.member.Node, capacityReason)
		next.epoch = f.t.Epoch(i)
		f.shards.failures[i] = next
	}
	f.pending.decide(i, f.t.Epoch(i), shardTimedOut)
}

func setOf(lists ...[]workerapi.Grant) map[workerapi.Grant]bool {
	set := map[workerapi.Grant]bool{}
	for _, g := range slices.Concat(lists...) {
		set[g] = true
	}
	return set
}
