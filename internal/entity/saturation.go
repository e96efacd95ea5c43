package entity

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/protocol"
)

// A type is busy while one of its entities runs or waits for a worker. The pool measures that time exactly, and reads
// the clock only when it begins or ends.

// activity has the counters of a runtime's saturation.
type activity struct {
	solo, waits loadmeter.MeanTime // of handlers that began alone, and in mailboxes
	failures    atomic.Uint64
}

// endPeriod completes a Period with the figures of the workers, and returns it with the time of uncontended handlers.
func (r *Runtime) endPeriod(p loadmeter.Period) (loadmeter.Period, time.Duration) {
	a := &r.activity
	p.Busy, p.Wait, p.Failed = r.group.TakeBusy(), a.waits.Take(), a.failures.Swap(0)
	p.Wait = max(p.Wait, r.group.Wait(admission.Caller, 0)) // for the asks that are refused
	return p, a.solo.Take()
}

// reportSaturation adds a Period, and leaves the result with the pool; the meter's lock is held.
func (r *Runtime) reportSaturation(p loadmeter.Period, uncontended time.Duration) {
	s, pool := &r.meter.saturation, r.cfg.Pool
	s.Add(p, uncontended)
	load := s.Load()
	load.Type = r.cfg.Type
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.loads = slices.DeleteFunc(pool.loads, func(l protocol.TypeLoad) bool { return l.Type == load.Type })
	pool.loads = append(pool.loads, load)
}

// TakeSaturation returns the saturation of each type that has made a Report since the last call.
func (p *Pool) TakeSaturation() (loads []protocol.TypeLoad) {
	p.mu.Lock()
	defer p.mu.Unlock()
	loads, p.loads = p.loads, nil
	return loads
}
