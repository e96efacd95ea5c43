package entity

import (
	"time"

	"github.com/droverhq/drover/internal/data/admission"
)

// AdmissionStats is the state of admission for one type.
type AdmissionStats struct {
	// The messages that were refused, since the runtime was created.
	TypeWait, EntityWait, Expired, Full uint64

	Queued        int           // entities that wait for their turn
	PredictedWait time.Duration // of a caller's entity for its turn; 0 unless the type is congested
	Service       *LimitStats   // in turns; nil unless the type is a service
}

// LimitStats is the state of an adaptive limit.
type LimitStats struct{ Size, Held int }

// AdmissionStats returns the state of admission. It visits no entity.
func (r *Runtime) AdmissionStats() AdmissionStats {
	p, refused := r.cfg.Pool, &r.refusals
	s := AdmissionStats{
		TypeWait: refused.typeWait.Load(), EntityWait: refused.entityWait.Load(),
		Expired: refused.expired.Load(), Full: refused.full.Load(),
		PredictedWait: p.wait(r, admission.Caller),
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.Queued = r.flow.Waiting(admission.Caller) + r.flow.Waiting(admission.Background)
	if l := r.flow.Service; l != nil {
		s.Service = &LimitStats{l.Size(), l.Held()}
	}
	return s
}

// StoreLimit returns the state of the limits on uncommitted writes, summed over the node's stores.
func (p *Pool) StoreLimit() (sum LimitStats) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.stores { // unordered: only counts
		sum.Size, sum.Held = sum.Size+l.Size(), sum.Held+l.Held()
	}
	return sum
}
