package admin

import (
	"cmp"
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/drop"
	"github.com/droverhq/drover/sharding"
)

type dropAPI struct{ drops *drop.Service }

// DropType implements httpapi.TypeDropper.
func (a *dropAPI) DropType(ctx context.Context, t sharding.TypeName, confirm bool) (httpapi.DropView, error) {
	s, err := a.drops.DropType(ctx, t, confirm)
	v := httpapi.DropView{Type: t, State: httpapi.DropRemoved, Shards: s.Shards, Nodes: s.Nodes}
	if s.Shards > 0 {
		v.Persistence = cmp.Or(s.Persistence, string(config.PersistMemory))
	}
	if s.Pending {
		v.State = httpapi.DropDeleting
	} else if s.Dropped {
		v.State = httpapi.DropDone
	}
	return v, err
}
