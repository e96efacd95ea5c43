package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

func TestDataDirOfAnotherClusterIsRefused(t *testing.T) {
	bubble.Test(t, testDataDirOfAnotherClusterIsRefused)
}

func testDataDirOfAnotherClusterIsRefused(t *testing.T) {
	f := newFleet(t)
	c := f.config("a")
	a := f.start(c)
	f.settled()
	require.Eventually(t, func() bool { return !a.dir.Cluster().IsZero() }, patience, poll)
	require.NoError(t, f.stop(a))

	drill := *c
	drill.Cluster, drill.Gossip.Join = "drill", []string{a.addr.Gossip}
	_, err := f.tryStart(&drill)
	require.Error(t, err)
	require.True(t, IsConfig(err))

	f.start(c) // at other addresses
	f.settled()
}
