package worker

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

// Shard is a shard from one start to its end. If it starts again, that is another Shard. It is safe for concurrent use.
type Shard struct {
	worker     *Worker
	id         sharding.ShardID
	count      uint32        // of the type's shards
	name, data string        // empty unless the type is named
	epoch      atomic.Uint64 // 0 until it is taken
	granted    chan struct{} // closed once it is no preparation
	done       chan struct{}
	cancel     context.CancelFunc // of Handle, or nil

	// Guarded by worker.mu. The holder hears of the end once the shard is finished and no longer acquired.
	grant    workerapi.Grant // the present owner's, while it is a preparation
	acquired int
	closed   bool                          // it takes no more requests
	stopped  bool                          // Handle is cancelled, or the next OnChange leaves it out
	finished bool                          // Handle has returned, or OnChange has without it
	err      error                         // why it has failed
	load     [workerapi.MaxMetrics]float64 // by the index in worker.metrics
	measured [workerapi.MaxMetrics]bool    // likewise: load has been set
}

// ID returns the number of the shard.
func (s *Shard) ID() sharding.ShardID { return s.id }

// Name returns the name of the shard if its type is named, and otherwise its number in decimal.
func (s *Shard) Name() string { return cmp.Or(s.name, strconv.Itoa(int(s.id))) }

// Data returns a copy of a named shard's data, or null. New data starts another Shard.
func (s *Shard) Data() json.RawMessage { return json.RawMessage(cmp.Or(s.data, "null")) }

// Epoch returns a number that is higher for each new owner of the shard. Use it as a fencing token. With
// [Config.Prepare], it is 0 until [Shard.Take] has succeeded.
func (s *Shard) Epoch() sharding.Epoch { return sharding.Epoch(s.epoch.Load()) }

// Contains reports whether a key belongs to the shard. A named shard contains only its name.
func (s *Shard) Contains(key string) bool {
	if s.name != "" {
		return key == s.name
	}
	return sharding.ShardOfEntity(key, "", s.count) == s.id
}

// Take says that the shard has loaded, and waits until its previous owner has stopped. The shard is then held, and has
// an epoch. After an error the handler should return: that is [ErrNotHeld] if the move is off, or else the error of
// ctx. Without [Config.Prepare], Take returns nil at once.
func (s *Shard) Take(ctx context.Context) error {
	w := s.worker
	if s.Epoch() != 0 {
		return nil
	}
	w.mu.Lock()
	if !s.closed {
		w.stepLocked(holder.Prepared{Grant: s.grant})
	}
	w.mu.Unlock()
	select {
	case <-s.granted:
	case <-s.done:
	case <-ctx.Done():
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !s.closed && w.holder.Held(s.grant, w.now()):
		s.epoch.Store(uint64(s.grant.Epoch()))
		return nil
	case !s.closed && ctx.Err() != nil:
		return ctx.Err()
	}
	w.stepLocked(holder.Tick{}) // if the lease has just expired, the handler's return must not count as a failure
	return ErrNotHeld
}

// Ready says that the shard has caught up after [Shard.Take]. Only then does [Worker.Acquire] accept it, and do clients
// learn of this owner. It does nothing before Take has succeeded, or without [Config.Prepare].
func (s *Shard) Ready() {
	w := s.worker
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.config.Prepare && s.Epoch() != 0 && !s.closed {
		w.stepLocked(holder.Started{Grant: s.grant})
	}
}

// Done returns a channel that is closed when the shard must stop. A long request should then release it.
func (s *Shard) Done() <-chan struct{} { return s.done }

// Held reports whether the worker may work on the shard now. It stays true during a handoff, so that a handler can save
// its work before it returns. It reads the clock, so it is false as soon as the lease has expired, even right after a
// pause of the process or the machine. It is false before [Shard.Take], if that is needed. Otherwise, once false, it
// stays false.
func (s *Shard) Held() bool {
	w := s.worker
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.shards[s.ID()] == s && s.Epoch() != 0 && w.holder.Held(s.grant, w.now())
}

// SetLoad sets the current value of one of the type's load.metrics, which every later renewal reports. Until then,
// the shard's load is unknown, so set 0 for an idle one. A worker can report four metrics, with values from 0 to 1e13.
// Anything else is ignored, and logged once.
func (s *Shard) SetLoad(metric string, value float64) {
	if !s.setLoad(metric, value) {
		s.worker.badMetric.Do(func() {
			s.worker.log.Warn("a load is ignored: want at most 4 metrics with printable names, and values from 0 to "+
				"1e13", "metric", metric, "value", value)
		})
	}
}

func (s *Shard) setLoad(metric string, value float64) bool {
	w := s.worker
	w.mu.Lock()
	defer w.mu.Unlock()
	inRange := value >= 0 && value <= workerapi.MaxLoad // false for NaN
	if !inRange {
		return false
	}
	if !slices.Contains(w.metrics, metric) {
		trial := workerapi.Call{Name: w.config.Name, ID: w.id, Load: map[string][]float64{metric: nil}}
		if metric == "" || len(w.metrics) == workerapi.MaxMetrics || trial.Validate() != nil {
			return false
		}
		w.metrics = append(w.metrics, metric)
	}
	m := slices.Index(w.metrics, metric)
	s.load[m] = value
	s.measured[m] = true
	return true
}

// The rest of this file requires worker.mu, except for release.

// addLoad adds the load of some running shards to a call.
func (w *Worker) addLoad(call *workerapi.Call, running []workerapi.Grant) {
	if len(running) == 0 {
		return
	}
	call.Load = make(map[string][]float64, len(w.metrics))
	call.Unmeasured = make(map[string][]uint32, len(w.metrics))
	for m, metric := range w.metrics {
		values, unmeasured := make([]float64, len(running)), []uint32{}
		for k, g := range running {
			s := w.shards[sharding.ShardID(g.Shard())] // nil while it waits for a restart
			if s != nil && s.measured[m] {
				values[k] = s.load[m]
			} else {
				unmeasured = append(unmeasured, uint32(k))
			}
		}
		call.Load[metric] = values
		if slices.Contains(values, 0) { // only a 0 can be either
			call.Unmeasured[metric] = unmeasured
		}
	}
}

func (w *Worker) start(c holder.Start) *Shard {
	s := &Shard{
		worker: w, id: sharding.ShardID(c.Grant.Shard()), grant: c.Grant, count: c.Shards, name: c.Name, data: c.Data,
		granted: make(chan struct{}), done: make(chan struct{}),
	}
	if !w.config.Prepare {
		s.epoch.Store(uint64(c.Grant.Epoch()))
	}
	w.shards[s.ID()] = s
	if w.config.OnChange != nil {
		w.noteChange()
		return s
	}
	ctx, cancel := context.WithCancel(w.life)
	s.cancel = cancel
	w.handle(ctx, s)
	return s
}

// promote gives the shard this worker's own grant.
func (s *Shard) promote(g workerapi.Grant) {
	s.grant = g
	close(s.granted)
	if s.name != "" {
		s.worker.byName[s.name] = s
	}
}

// close refuses further requests.
func (s *Shard) close() {
	if !s.closed {
		s.closed = true
		close(s.done)
	}
}

// stop tells the user's code to stop working on the shard.
func (s *Shard) stop() {
	s.close()
	s.stopped = true
	if s.cancel != nil {
		s.cancel()
	} else {
		s.worker.noteChange()
	}
}

// finish notes that the user's code has stopped working on the shard, apart from requests.
func (s *Shard) finish() {
	s.close()
	s.finished = true
	if s.acquired == 0 {
		delete(s.worker.shards, s.ID())
		if s.worker.byName[s.name] == s { // a name that was deleted may be back under another number
			delete(s.worker.byName, s.name)
		}
		s.worker.stepLocked(holder.Ended{Grant: s.grant, Err: s.err})
	}
}

func (s *Shard) release() {
	w := s.worker
	w.mu.Lock()
	defer w.mu.Unlock()
	s.acquired--
	switch {
	case s.acquired > 0:
	case s.finished:
		s.finish()
	case s.closed:
		w.stepLocked(holder.Tick{})
	}
}
