package httpapi

import (
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol/workerapi"
)

// redactWorkerTexts removes the texts of workers from a reply, unless the call's token may see the data that they may
// quote. Each reply that has a failure of a shard or the health of a worker must be listed here.
func (s *Server) redactWorkerTexts(c *call, reply any) {
	if s.seesAllNames(c) {
		return
	}
	switch v := reply.(type) {
	case *spec.NamesView:
		for i := range v.Shards {
			v.Shards[i].Failure = workerapi.Redact(v.Shards[i].Failure)
		}
	case *spec.ExplainView:
		v.Failure = workerapi.Redact(v.Failure)
	case *spec.WorkersView:
		redactWorkerTypes(v.Types)
	case *spec.LoadView:
		redactWorkerTypes(v.Workers)
	}
}

// seesAllNames reports whether a call's token may see the data of all names of a type. A prefix is not enough, because
// a worker gives one text for all the shards that have failed together.
func (s *Server) seesAllNames(c *call) bool {
	if s.guard.check(c, client) != nil {
		return false
	}
	return c.scope == nil || (!c.scope.ReadOnly && c.scope.Prefix == "")
}

func redactWorkerTypes(types []spec.WorkerTypeView) {
	for _, t := range types {
		for i := range t.Workers {
			t.Workers[i].Unhealthy = workerapi.Redact(t.Workers[i].Unhealthy)
		}
		for _, trouble := range t.Troubles {
			for i := range trouble.Shards {
				trouble.Shards[i].Failure = workerapi.Redact(trouble.Shards[i].Failure)
			}
		}
	}
}
