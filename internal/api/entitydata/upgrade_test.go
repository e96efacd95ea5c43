package entitydata_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/entitydata"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// slowUpgrade has entities that need 20 steps of a second each. Only the first two change an entry.
type slowUpgrade struct {
	entitydata.Cluster
	steps int
}

func (*slowUpgrade) CheckData(sharding.TypeName) error { return nil }

func (c *slowUpgrade) AskBatch(
	_ sharding.TypeName, requests []dataplane.Request, _ time.Duration, deliver dataplane.Deliver,
) (func(), error) {
	bubble.Sleep(time.Second)
	c.steps++
	r, err := keeper.DecodeData[keeper.DataRequest](requests[0].Payload)
	step := len(r.From)
	reply := keeper.DataReply{
		Outcome: keeper.Unchanged, OldVersion: min(step+1, 2), Version: 2,
		More: step < 19, From: []byte("/" + strings.Repeat("k", step)),
	}
	if step < 2 {
		reply.Outcome, reply.Changed = keeper.Upgraded, 1
	}
	deliver(0, keeper.EncodeData(keeper.FormatData, reply), nil)
	return func() {}, err
}

// An upgrade that spans several requests repeats no step, and counts its entity once.
func TestUpgradeInSeveralRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cluster, r := &slowUpgrade{}, spec.UpgradeEntityRequest{Type: "t", ID: "a"}
		var total spec.UpgradedView
		requests := 0
		for more := true; more; requests++ {
			v, err := entitydata.Service{Cluster: cluster}.Upgrade(t.Context(), r)
			require.NoError(t, err)
			total.Upgraded, total.Unchanged = total.Upgraded+v.Upgraded, total.Unchanged+v.Unchanged
			total.Entries, total.Versions = total.Entries+v.Entries, append(total.Versions, v.Versions...)
			more = len(v.Unfinished) > 0
			if more {
				r.From = v.Unfinished[0].From
			}
		}
		assert.Equal(t, [2]int{4, 20}, [2]int{requests, cluster.steps})
		assert.Equal(t, spec.UpgradedView{
			Upgraded: 1, Entries: 2, Versions: []spec.StateVersionView{{Version: 1, Before: 1}, {Version: 2, After: 1}},
		}, total)
	})
}

// brokenEntity has an entity that is always unavailable.
type brokenEntity struct{ slowUpgrade }

func (*brokenEntity) AskBatch(
	_ sharding.TypeName, _ []dataplane.Request, _ time.Duration, deliver dataplane.Deliver,
) (func(), error) {
	deliver(0, nil, func() error { return sharding.ErrUnavailable })
	return func() {}, nil
}

// An entity that stays unavailable is listed, so that it does not hold up those after it.
func TestUpgradeOfAnUnavailableEntity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		v, err := entitydata.Service{Cluster: &brokenEntity{}}.Upgrade(t.Context(),
			spec.UpgradeEntityRequest{Type: "t", ID: "a"})
		require.NoError(t, err)
		require.Len(t, v.Rejected, 1)
		assert.Contains(t, v.Rejected[0].Detail, "unavailable")
		assert.Zero(t, v.Upgraded+v.Unchanged)
	})
}
