package node

import (
	"context"

	"github.com/droverhq/drover/internal/httpapi"
)

// Migrations implements httpapi.Migrator.
func (a api) Migrations(context.Context) (view httpapi.MigrationsView, _ error) {
	for _, t := range a.n.data.Types() {
		shards, _ := a.n.data.Records(t)
		for s := range homes(shards) {
			if s.Target.IsZero() {
				continue
			}
			view.Migrations = append(view.Migrations, httpapi.MigrationView{
				Type:    t,
				Shard:   s.Shard,
				From:    s.Owner.Node,
				To:      s.Target.Node,
				Purpose: httpapi.PurposeMove,
				Phase:   httpapi.PhaseSwitching,
			})
		}
	}
	return view, nil
}
