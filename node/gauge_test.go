package node

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// What strategies are told of a node's machine (docs/strategies/abi.md): shares in thousandths, and the disk that
// holds data_dir.
func TestGauge(t *testing.T) {
	t.Parallel()
	var load protocol.NodeLoad
	newGauge(t.TempDir(), osPlatform()).measure(&load)
	for name, v := range map[string]*uint64{"cpu": load.CPU, "mem": load.Mem, "disk": load.Disk} {
		require.NotNil(t, v, name)
		assert.LessOrEqual(t, *v, uint64(1000), name)
	}
	require.NotNil(t, load.DiskFree)
	assert.Greater(t, *load.DiskFree, uint64(os.Getpagesize()))

	load = protocol.NodeLoad{}
	newGauge("no such place", osPlatform()).measure(&load)
	assert.Nil(t, load.Disk, "not known")
	assert.Nil(t, load.DiskFree)
}
