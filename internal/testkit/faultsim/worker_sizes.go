package faultsim

import (
	"hash/crc32"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// With featureDeclared, each name declares its true size, which changes with its data. I49 is then judged by the
// processes: a shard takes its room from when its code is called until that returns, whatever the log says.
//
// A swap may find a worker above the new limit, or a reply on its way. So a start is judged by the loosest limit since
// the log chose that worker for the shard. After the faults, each worker must come within the limit in force.

const (
	// sizeParts is how many units of size make a load of 1 in a mixed run, so most loads have fractions.
	sizeParts = 5
	// tolerance is the default percentage by which a policy lets a worker stay over a limit.
	tolerance = 6
)

// worldLimits is the history of the worker type's hard limit on sizes.
type worldLimits struct {
	history []int          // each limit that has been in force; 0 stands for none
	since   map[heldBy]int // the index of that under which the worker was chosen

	// As of the newest entry, under a limit:
	isMeasured   bool // some shard has a stored figure
	isUnmeasured bool // some shard waits for an owner, with neither a stored nor a declared figure
}

// heldBy is a grant or a preparation of one worker.
type heldBy struct {
	worker sharding.Member
	grant  workerapi.Grant
}

func (w *world) declares() bool { return w.opts.mixed.has(featureDeclared) }

// sizeOf returns the true size of a worker's shard, as the log describes it.
func (w *world) sizeOf(shard uint32) int {
	var it metadata.Item
	if int(shard) < len(w.names.items) && w.names.items[shard] != nil {
		it = *w.names.items[shard]
	}
	return w.sizeOfStart(holder.Start{Grant: workerapi.Grant{uint64(shard)}, Name: it.Name, Data: string(it.Data)})
}

func (w *world) sizeOfStart(c holder.Start) int {
	switch {
	case w.declares():
		return w.mix.sizes[crc32.ChecksumIEEE([]byte(c.Name+c.Data))%simNames]
	case w.opts.mixed != 0:
		return w.mix.sizes[c.Grant.Shard()%simNames]
	}
	return int(c.Grant.Shard()) * sizeParts
}

func loadOf(size int) float64 { return float64(size) / sizeParts }

// declaredLoad returns what a name declares.
func (w *world) declaredLoad(name, data string) protocol.DeclaredLoad {
	if !w.declares() {
		return nil
	}
	size := w.sizeOfStart(holder.Start{Name: name, Data: data})
	return protocol.DeclaredLoad{{Metric: sizeMetric, Value: protocol.FigureOf(loadOf(size))}}
}

// followLimits notes the limit in force for each worker that an entry has chosen.
func (w *world) followLimits(t *metadata.Type, before []protocol.ShardRecord) {
	if t == nil || w.opts.mixed == 0 {
		return
	}
	x, limit := &w.mix.limits, termsInForce(t).size
	x.isMeasured, x.isUnmeasured = false, false
	for i := uint32(0); limit > 0 && i < t.NumShards(); i++ {
		isStored := metadata.StoredFigures(t, sizeMetric).Of(i) != protocol.NoFigure
		waits := t.Wanted(i) && t.Owner(i) == 0
		x.isMeasured = x.isMeasured || isStored
		x.isUnmeasured = x.isUnmeasured || (waits && !isStored && !w.declares())
	}
	if x.since == nil {
		x.since = map[heldBy]int{}
	}
	if len(x.history) == 0 || x.history[len(x.history)-1] != limit {
		x.history = append(x.history, limit)
	}
	for i, r := range w.workers.owners {
		for _, who := range []sharding.Member{r.Owner, r.Target} {
			key := heldBy{who, workerapi.Grant{uint64(i), uint64(r.Epoch)}}
			if _, known := x.since[key]; known || who.IsZero() {
				continue
			}
			x.since[key] = len(x.history) - 1
			if i < len(before) && before[i].Target == who {
				x.since[key] = x.since[heldBy{who, workerapi.Grant{uint64(i), uint64(before[i].Epoch)}}]
			}
		}
	}
}

// noteElection notes what a new leader takes over under a hard limit: stored figures, or shards that start slowly.
func (w *world) noteElection(p *process) {
	x := &w.mix.limits
	if x.isMeasured {
		w.workers.counts.recalled++
	}
	if x.isMeasured && p.node.starts > 1 {
		w.workers.counts.recalledAfterRestart++
	}
	if x.isUnmeasured {
		w.workers.counts.slowStarts++
	}
}

// heldSize returns the size of all that the process runs, starts, stops or prepares.
func (k *worker) heldSize() (total int) {
	for g := range k.shards { // unordered: only sums
		total += k.sizes[g.Shard()]
	}
	return total
}

// load has the process take the room for a shard, and checks I49.
func (k *worker) load(c holder.Start) {
	w := k.w
	k.shards[c.Grant], k.sizes[c.Grant.Shard()] = false, w.sizeOfStart(c)
	if !w.declares() {
		return
	}
	limits := w.mix.limits.history[w.mix.limits.since[heldBy{k.member, c.Grant}]:]
	if slices.Contains(limits, 0) {
		return
	}
	w.noteFeature(workerType, featureDeclared)
	if held, most := k.heldSize(), slices.Max(limits); held > most {
		w.fail("I49", "%v loads %v, and then holds %d under a limit of %d: the grants %v, with the sizes %v",
			k.member, c.Grant, held, most, k.shards, k.sizes)
	}
}

// isAnyWorkerOverLimit reports whether a worker has yet to come within the limit. It fails the run after a deadline.
func (w *world) isAnyWorkerOverLimit(deadline int64) bool {
	if !w.declares() {
		return false
	}
	most := w.mix.limits.history[len(w.mix.limits.history)-1]
	if most == 0 {
		return false
	}
	i := slices.IndexFunc(w.workers.all, func(k *worker) bool { return 100*k.heldSize() > (100+tolerance)*most })
	if i >= 0 && w.now > deadline {
		k := w.workers.all[i]
		w.fail("I49", "%v still holds %d under a limit of %d: %v", k.member, k.heldSize(), most, k.shards)
	}
	return i >= 0
}
