package metrics

import (
	"sync"

	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/sharding"
)

// workerCounts has the counters of worker types. No metric has a series for each worker.
type workerCounts struct {
	mu     sync.Mutex
	byType map[sharding.TypeName]workerCount
}

type workerCount struct{ expiries, failedShards uint64 }

func (w *workerCounts) add(note coordinator.Note) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.byType[note.Type]
	switch note.Kind {
	case coordinator.NoteWorkersExpired:
		c.expiries += uint64(note.Count)
	case coordinator.NoteShardsFailed, coordinator.NoteShardsTimedOut:
		c.failedShards += uint64(note.Count)
	default:
		return
	}
	if w.byType == nil {
		w.byType = map[sharding.TypeName]workerCount{}
	}
	w.byType[note.Type] = c
}

func (w *workerCounts) of(t sharding.TypeName) workerCount {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byType[t]
}

func (s scrape) workers(counts *workerCounts) {
	for _, t := range s.Types() {
		if !s.Data.IsWorkerType(t) {
			continue
		}
		c := counts.of(t)
		s.count("drover_worker_expiries_total", c.expiries, string(t))
		s.count("drover_worker_failed_shards_total", c.failedShards, string(t))
		if !s.Raft.Leads() {
			continue
		}
		v, err := admin.DescribeWorkers(s.Raft, t)
		if err != nil { // no sample is better than a wrong one
			continue
		}
		for state, n := range v.States {
			s.gauge("drover_workers", float64(n), string(t), state)
		}
		s.gauge("drover_workers_unhealthy", float64(v.Unhealthy), string(t))
		s.gauge("drover_workers_overdue", float64(v.Overdue), string(t))
	}
}
