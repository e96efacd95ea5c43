package httpapitest

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/entitydata"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/sharding"
)

func (n *Node) registerData(s *httpapi.Server) {
	service := entitydata.Service{Cluster: dataCluster{n}, Lists: n, Now: time.Now}
	service.Register(s)
	s.HandleData(fixedExport{service, n})
}

type fixedExport struct {
	entitydata.Service
	n *Node
}

// Export writes Archive, also if it then fails with Err.
func (d fixedExport) Export(ctx context.Context, _ spec.ExportRequest, to io.Writer) error {
	return d.n.Backup(ctx, to, false)
}

// dataCluster has entities that accept every request, except "busy", which reports a conflict unless it is forced.
type dataCluster struct{ n *Node }

func (c dataCluster) CheckData(t sharding.TypeName) error {
	if c.n.Err == nil && !slices.Contains(c.n.types(), t) {
		return fmt.Errorf("%w: %s", sharding.ErrNoType, t)
	}
	return c.n.Err
}

func (dataCluster) Convert(context.Context, sharding.TypeName, []keeper.Stored) ([]keeper.Exported, error) {
	return nil, sharding.ErrUnavailable
}

func (dataCluster) AskBatch(
	_ sharding.TypeName, requests []dataplane.Request, _ time.Duration, deliver dataplane.Deliver,
) (func(), error) {
	for i, request := range requests {
		r, err := keeper.DecodeData[keeper.DataRequest](request.Payload)
		if err != nil {
			return nil, err
		}
		deliver(i, keeper.EncodeData(keeper.FormatData, dataReply(request.Entity, r)), nil)
	}
	return func() {}, nil
}

func dataReply(id string, r keeper.DataRequest) keeper.DataReply {
	earlier := keeper.PastState{
		Number: 1, Release: "1", Written: 1772366400000, Replaced: 1772366460000, ETag: keeper.ETag(nil), Version: 1,
		State: []byte("41"), OtherEntries: true,
	}
	switch {
	case r.Op == keeper.ListEntries:
		return keeper.DataReply{Entries: []keeper.Entry{{Key: "c1", Value: []byte("1")}}, More: true}
	case r.Op == keeper.History:
		deleted := keeper.PastState{Release: "2", Written: earlier.Replaced}
		return keeper.DataReply{States: []keeper.PastState{deleted, earlier}, Retention: time.Hour}
	case r.Op == keeper.Revert && r.Release == "3":
		return keeper.DataReply{Outcome: keeper.Unchanged, Releases: []string{"1", "2"}}
	case r.Op == keeper.Revert:
		return keeper.DataReply{Outcome: keeper.Reverted, States: []keeper.PastState{earlier}, Releases: []string{"2"}}
	case r.Op == keeper.Upgrade && id == "busy":
		return keeper.DataReply{Outcome: keeper.Rejected, Detail: "the turn has failed", OldVersion: 1, Version: 1}
	case r.Op == keeper.Upgrade:
		return keeper.DataReply{Outcome: keeper.Upgraded, OldVersion: 1, Version: 2, Changed: 3}
	case id == "busy" && !r.Force:
		return keeper.DataReply{Outcome: keeper.Conflict, Detail: "the entity has changed"}
	case r.Op == keeper.Purge:
		return keeper.DataReply{Outcome: keeper.Purged}
	case id == "busy":
		return keeper.DataReply{Outcome: keeper.Replaced, ETag: keeper.ETag(r.State)}
	}
	return keeper.DataReply{Outcome: keeper.Created, ETag: keeper.ETag(r.State)}
}
