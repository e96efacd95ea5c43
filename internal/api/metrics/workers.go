package metrics

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// maxWorkerSeries is how many workers of a type have a series for one metric.
const maxWorkerSeries = 100

// workerCounts has the counters of worker types.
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
		s.gauge("drover_worker_shards", float64(v.Shards), string(t))
		s.workerFigures(t, v.Workers)
	}
}

func (s scrape) workerFigures(t sharding.TypeName, workers []spec.WorkerView) {
	var v fleet.Figures
	var leads bool
	var metrics []string
	s.Raft.View(func() {
		v, leads = s.Raft.Machine.WorkerFigures(t)
		if leads {
			metrics = s.Raft.Machine.State().Type(t).WorkerSettings().Metrics
		}
	})
	if !leads {
		return
	}
	s.gauge("drover_worker_unserved_shards", float64(v.LongDown), string(t))
	s.gauge("drover_worker_preparations", float64(v.Preparing), string(t))
	s.gauge("drover_worker_stuck_preparations", float64(v.Stuck), string(t))
	s.gauge("drover_worker_quarantined_shards", float64(v.Quarantined), string(t))
	s.gauge("drover_worker_unmatched_shards", float64(v.UnmatchedByEdit), string(t), "edit")
	s.gauge("drover_worker_unmatched_shards", float64(v.UnmatchedByLoss), string(t), "loss")
	s.flag("drover_load_report_failing", v.LosesLoad, string(t))
	for _, metric := range metrics {
		if total, known := v.Load[metric]; known {
			s.gauge("drover_worker_type_load", protocol.RoundSum(total), string(t), metric)
		}
		for _, l := range busiest(workers, metric) {
			s.gauge("drover_worker_load", l.value, string(t), l.worker, metric)
		}
	}
}

type workerLoad struct {
	worker string
	value  float64
}

// busiest returns the highest known values of a metric. Processes with the same name count together.
func busiest(workers []spec.WorkerView, metric string) (loads []workerLoad) {
	byName := map[string]float64{}
	for _, w := range workers {
		if value, known := w.Measured[metric]; known {
			byName[strings.ToValidUTF8(string(w.Name), "\ufffd")] += value // a label that is not UTF-8 panics
		}
	}
	for name, value := range byName {
		loads = append(loads, workerLoad{name, value})
	}
	slices.SortFunc(loads, func(a, b workerLoad) int {
		return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.worker, b.worker))
	})
	return loads[:min(len(loads), maxWorkerSeries)]
}
