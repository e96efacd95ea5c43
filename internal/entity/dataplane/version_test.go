package dataplane

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// versionSpy records whether the replicas were told to upgrade.
type versionSpy struct{ upgraded atomic.Bool }

func (*versionSpy) MapChanged(replication.MapChanged)   {}
func (*versionSpy) MapAdvanced(replication.MapAdvanced) {}
func (*versionSpy) Measure(*protocol.NodeLoad)          {}
func (s *versionSpy) Upgrade()                          { s.upgraded.Store(true) }

// The version comes with a lease, which follows the first shard map. In a quiet cluster, no further map follows.
func TestReplicasUpgradeWithTheLease(t *testing.T) {
	var spy versionSpy
	self := sharding.Member{Node: "b", Incarnation: sharding.NewIncarnation()}
	newWorld(t, "a").start(self, true, func(c *Config) { c.Replication = &spy })
	require.Eventually(t, spy.upgraded.Load, patience, poll)
}
