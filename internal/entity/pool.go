package entity

import (
	"cmp"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/executor"
	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// Pool is what the types of a node share: the workers, and the limit on the scans of splits.
type Pool struct {
	workers *executor.Pool[*cell]
	scans   splitter.ScanLimit

	mu    sync.Mutex
	loads []protocol.TypeLoad // see TakeSaturation
}

type (
	grant      = admission.Grant[*cell]
	submission = executor.Submission[*cell]
)

// NewPool starts an empty pool.
func NewPool() *Pool {
	workers := executor.New(executor.Tasks[*cell]{Group: (*cell).group, Ticket: (*cell).queued, Run: (*cell).run})
	return &Pool{workers: workers, scans: splitter.NewScanLimit()}
}

// Close waits until no worker runs. Queued entities are not run.
func (p *Pool) Close() { p.workers.Close() }

func (c *cell) group() *executor.Group[*cell] { return c.shard.rt.group }

func (c *cell) queued() (*admission.Ticket, admission.Class) {
	return &c.ticket, admission.Class(c.class.Load())
}

func (r *Runtime) newGroup() *executor.Group[*cell] {
	var store journal.Store
	if r.cfg.Kind.Keeps() {
		store = r.cfg.Store
	}
	var service *admission.Limit
	if r.cfg.Service != nil {
		calls, timeout := cmp.Or(r.cfg.ServiceCalls, 4), cmp.Or(r.cfg.ServiceTimeout, 5*time.Second)
		service = admission.NewServiceLimit(calls, contract.MaxCallTurns, timeout)
	}
	return r.cfg.Pool.workers.NewGroup(r.cfg.Now, store, service)
}
