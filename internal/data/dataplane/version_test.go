package dataplane

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
	"github.com/droverhq/drover/sharding/protocol"
)

// versionSpy records the cluster version that the replicas are told apart from the shard map.
type versionSpy struct{ version atomic.Uint32 }

func (*versionSpy) MapChanged(copies.MapChanged)   {}
func (*versionSpy) MapAdvanced(copies.MapAdvanced) {}
func (*versionSpy) Measure(*protocol.NodeLoad)     {}
func (s *versionSpy) SetVersion(v uint8)           { s.version.Store(uint32(v)) }

// The version comes with a lease, which follows the first shard map. In a quiet cluster, no further map follows.
func TestReplicasLearnTheVersionWithTheLease(t *testing.T) {
	var spy versionSpy
	self := sharding.Member{Node: "b", Incarnation: sharding.NewIncarnation()}
	n := newWorld(t, "a").start(self, true, func(c *Config) { c.Copies = &spy })
	require.Eventually(t, func() bool { return n.active.Load() > 0 }, patience, poll)
	require.EqualValues(t, n.Authority().Active, spy.version.Load())
}
