package admin

import (
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// CheckReleases implements entitydata.Cluster.
func (d *dataCluster) CheckReleases(t sharding.TypeName, operation string) error {
	err, active := d.CheckData(t, operation), d.cluster.session.Authority().Active
	if err != nil || active >= protocol.VersionOfReleases {
		return err
	}
	return &problem.Error{
		Kind: problem.Conflict, Hint: "drover cluster upgrade shows what the next version waits for",
		Detail: fmt.Sprintf("%s needs cluster version %d, and version %d is active",
			operation, protocol.VersionOfReleases, active),
	}
}
