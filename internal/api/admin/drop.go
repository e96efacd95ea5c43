package admin

import (
	"cmp"
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/drop"
)

type dropAPI struct{ drops *drop.Service }

func (a *dropAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.DropType, a.dropType)
}

func (a *dropAPI) dropType(ctx context.Context, r spec.DropRequest) (spec.DropView, error) {
	s, err := a.drops.DropType(ctx, r.Type, r.Confirm)
	v := spec.DropView{Type: r.Type, State: spec.DropRemoved, Shards: s.Shards, Nodes: s.Nodes}
	if s.Shards > 0 {
		v.Persistence = cmp.Or(s.Persistence, string(config.PersistMemory))
	}
	if s.Pending {
		v.State = spec.DropDeleting
	} else if s.Dropped {
		v.State = spec.DropDone
	}
	return v, err
}
