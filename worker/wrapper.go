package worker

import "github.com/droverhq/drover/internal/worker/holder"

func init() {
	holder.LeaseOf = func(shard any) (holder.Lease, bool) { return shard.(*Shard).lease() }
	holder.StartOf = func(shard any) holder.Start {
		s := shard.(*Shard)
		return holder.Start{Shards: s.count, Name: s.name, Data: s.data}
	}
	holder.ForgetLoad = func(worker any) { worker.(*Worker).forgetLoad() }
}

func (s *Shard) lease() (holder.Lease, bool) {
	w := s.worker
	w.mu.RLock()
	defer w.mu.RUnlock()
	lease, held := w.holder.Lease(s.grant, w.now())
	return lease, held && w.shards[s.ID()] == s
}

func (w *Worker) forgetLoad() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.metrics = nil
	for _, s := range w.shards {
		clear(s.measured[:])
	}
}
