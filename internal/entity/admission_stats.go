package entity

import (
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/entity/executor"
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
type LimitStats = executor.LimitStats

// AdmissionStats returns the state of admission. It visits no entity.
func (r *Runtime) AdmissionStats() AdmissionStats {
	refused := &r.refusals
	s := AdmissionStats{
		TypeWait: refused.typeWait.Load(), EntityWait: refused.entityWait.Load(),
		Expired: refused.expired.Load(), Full: refused.full.Load(),
		PredictedWait: r.group.Wait(admission.Caller, 0),
	}
	s.Queued, s.Service = r.group.Stats()
	return s
}

// StoreLimit returns the state of the limits on uncommitted writes, summed over the node's stores.
func (p *Pool) StoreLimit() LimitStats { return p.workers.Stats().Stores }
