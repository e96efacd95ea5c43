package faultsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// In a run that reshards, an operator doubles both types repeatedly, and pauses and resumes that. Splits are short, so
// each one attracts messages for its departing entities, and some attract a fault. A steady run has the operators'
// requests but no faults. check_splits.go judges both.

// reshardBound is how long a reshard may take after the faults. A failed split is retried after up to 30 s.
const reshardBound = 2 * time.Minute

// worldSplits is what the world knows of splits.
type worldSplits struct {
	database map[sharding.ShardID]*sharedShard
	entities map[string]*entityHistory
	writes   uint32
}

// useFewShards makes the types small enough to be doubled several times.
func (w *world) useFewShards() {
	w.splits = worldSplits{database: map[sharding.ShardID]*sharedShard{}, entities: map[string]*entityHistory{}}
	for i, t := range w.types {
		t.shards = 1 + w.rng.Uint32N(uint32(3-i))
		t.most = t.shards * 4
		if !w.opts.Copy {
			t.most *= 2
		}
	}
	w.types[1].entities = append(w.types[1].entities, "user-7", "user-8", "user-9", "user-10", "user-11")
	if w.opts.steady {
		w.calm, w.maxMessages, w.maxBytes = true, 100_000, 64<<20
	}
}

// shardOf returns the shard that serves an entity, by the newest entry.
func (t *simType) shardOf(entity string) sharding.ShardID { return t.layout.ShardOf(entity) }

// lineage lists the shards that may serve an entity in the course of a run. It is nil unless the run reshards.
func (t *simType) lineage(entity string) (keys []ShardKey) {
	for count := t.layout.Initial(); count <= t.most; count *= 2 {
		keys = append(keys, ShardKey{t.name, sharding.ShardOfEntity(entity, t.separator, count)})
	}
	return slices.Compact(keys)
}

// configured is the number of shards in the file of a node that starts. Some operators update their files.
func (t *simType) configured(n *node) uint32 {
	if n.slot%3 == 1 {
		return t.shards
	}
	return t.layout.Initial()
}

// followSplits follows an entry.
func (w *world) followSplits(s *metadata.State, changes []Change) {
	for _, t := range w.types {
		if layout := s.Layout(t.name); layout != nil {
			t.layout, t.shards = layout, layout.Count()
		}
	}
	for _, ch := range changes {
		switch {
		case ch.switches():
			w.result.splits++
		case ch.aborts():
			w.result.aborts++
			if h := &w.history; ch.Key.Type == w.keeps() { // the child begins anew
				delete(h.sure, ch.Key.Shard)
				delete(h.placed, ch.Key.Shard)
				h.givenUp[ch.Key.Shard] = ch.Before.Epoch
			}
		}
	}
}

func (w *world) planReshards() {
	for range 12 {
		w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, func() {
			t := w.types[1-w.pick(2)]
			q := coordinator.Reshard{Type: t.name, Shards: min(t.shards<<(1+w.rng.IntN(2)), t.most)}
			w.logf("FAULT", nil, "%v", q)
			w.ask(q, nil)
			if w.rng.IntN(4) == 0 {
				w.soon(w.upTo(time.Second), func() { w.ask(coordinator.PauseReshard{Type: t.name}, nil) })
				w.soon(time.Second+w.upTo(8*time.Second), func() { w.ask(q, nil) })
			}
		})
	}
}

// resumeReshards takes back the operator's pauses.
func (w *world) resumeReshards(m *coordinator.Machine) {
	for _, t := range w.types {
		if status, _ := m.ReshardStatus(t.name); status.Paused {
			w.ask(coordinator.Reshard{Type: t.name, Shards: status.Goal}, nil)
		}
	}
}

// onceResharded runs f when no reshard is in progress. Each must complete without an operator (I32).
func (w *world) onceResharded(deadline int64, f func()) {
	if !w.opts.reshard {
		f()
		return
	}
	waits := "there is no leader"
	if p := w.leaderProc(); p != nil && p.machine.Leading() {
		waits = ""
		for _, t := range w.types {
			if status, _ := p.machine.ReshardStatus(t.name); status.Splits > 0 {
				waits = fmt.Sprintf("%s: %+v", t.name, status)
			}
		}
	}
	switch {
	case waits == "":
		f()
	case w.now > deadline:
		w.fail("I32", "a reshard is not complete %v after the faults: %s", reshardBound, waits)
	default:
		w.schedule(w.now+int64(500*time.Millisecond), nil, func() { w.onceResharded(deadline, f) })
	}
}

// loadDeparting has two clients send to an entity that departs, for about as long as an attempt takes.
func (w *world) loadDeparting(a *attempt) {
	t := w.typeOf(a.parent.key.Type)
	departing := slices.DeleteFunc(slices.Clone(t.entities), func(id string) bool { return !a.child.Takes(id) })
	for range min(len(departing), 2) {
		p, entity := w.anyNode().proc, departing[w.rng.IntN(len(departing))]
		for i := 0; i < 25 && p != nil; i++ {
			p.later(600*time.Millisecond, func() {
				if !w.quiet && !p.leaving {
					p.client.send(t, entity, []protocol.Mode{protocol.Tell, protocol.Ask}[i%2], time.Second, nil)
				}
			})
		}
	}
}

func (w *world) typeOf(name sharding.TypeName) *simType {
	return w.types[slices.IndexFunc(w.types, func(t *simType) bool { return t.name == name })]
}

// disturbSplit may let a fault follow a command of an attempt.
func (w *world) disturbSplit(a *attempt, c split.Command) {
	odds := 40
	if _, requests := c.(split.Request); requests && !a.requested {
		odds = 4
	}
	if w.now >= int64(faultsTill) || w.rng.IntN(odds) > 0 {
		return
	}
	p, kind, drain := a.h.p, w.rng.IntN(8), 20*time.Millisecond
	if w.opts.steady {
		kind, drain = []int{0, 6}[kind%2], 2*time.Second // only operators' requests
	} else if kind < 2 {
		p.muteSplitsUntil = min(w.now+int64(w.upTo(time.Second)), int64(faultsTill))
	}
	w.soon(w.upTo(10*time.Millisecond), func() {
		if !p.alive || p.paused {
			return
		}
		w.logf("FAULT", p, "fault %d during the split of %v", kind, a.parent.key)
		switch kind {
		case 0:
			w.drainFor(p.node, w.upTo(drain))
		case 1, 2:
			a.parent.loseLog()
		case 3:
			a.heir.loseLog()
		case 4:
			w.crashFor(p.node, w.upTo(time.Second))
		case 5:
			w.isolate(p.node, w.upTo(2*w.ttl), true, w.rng.IntN(2) == 0)
		case 6:
			w.transfer()
		case 7:
			w.slowLinks(w.upTo(time.Second))
		}
	})
}

func (r *shardRun) loseLog() {
	if r.shared != nil {
		r.shared.lose()
	} else if r.isCopied() {
		r.h.p.replica.fail()
	}
}
