// Package entitydata carries out an operator's requests on the stored states of durable entities: export, put, import,
// history, revert, upgrade and purge. Each entity decides about its own change, in order with its other messages, so
// an operation can be repeated at any point. The package reaches the cluster only through Cluster.
//
// Goroutines: an export has one that takes the backup, and which ends before Export returns.
package entitydata

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

// Cluster is what a Service needs from a node. Its methods are called concurrently, and return when their context ends.
type Cluster interface {
	// CheckData returns why the states of a type are not accessible.
	CheckData(t sharding.TypeName) error
	// AskBatch is that of dataplane.Plane.
	AskBatch(sharding.TypeName, []dataplane.Request, time.Duration, dataplane.Deliver) (abandon func(), err error)
	// Convert converts stored rows on a node that has the kind of a type.
	Convert(ctx context.Context, t sharding.TypeName, rows []keeper.Stored) ([]keeper.Exported, error)
}

// Service runs the requests. It has no state of its own.
type Service struct {
	Cluster Cluster
	Backups backup.Cluster
	Lists   httpapi.EntityLister
	Now     func() time.Time // the cluster's time
	// RecordPurges returns once all backup locations have the purges. It may be nil.
	RecordPurges func(context.Context, []backup.Purge) error
}

// Register serves the routes.
func (s Service) Register(server *httpapi.Server) {
	server.HandleData(s)
	httpapi.Handle(server, spec.PutState, s.Put)
	httpapi.Handle(server, spec.Entries, s.Entries)
	httpapi.Handle(server, spec.History, s.History)
	httpapi.Handle(server, spec.Revert, s.Revert)
	httpapi.Handle(server, spec.RevertAll, s.RevertAll)
	httpapi.Handle(server, spec.UpgradeEntity, s.Upgrade)
	httpapi.Handle(server, spec.UpgradeEntities, s.UpgradeAll)
	httpapi.Handle(server, spec.StateVersions, s.Versions)
	httpapi.Handle(server, spec.Purge, s.Purge)
	httpapi.Handle(server, spec.PurgeAll, s.PurgeAll)
}
