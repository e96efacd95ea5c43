package node

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node that was founded long ago starts without the file about that; whoever needs it is told what to do without it.
func TestDamagedFoundingFile(t *testing.T) { bubble.Test(t, testDamagedFoundingFile) }

func testDamagedFoundingFile(t *testing.T) {
	const damaged = "the bootstrap file is damaged"
	f := newFleet(t)
	f.alone = true
	cfg := f.config("a")
	emptyLog := f.beforeFounding(cfg)
	a := f.start(cfg)
	f.settled()
	id, file := a.dir.Cluster(), a.dir.Path(bootstrapFile)
	for _, content := range []string{"", `{"decided": tr`, "\x00\x00"} {
		require.NoError(t, f.stop(a))
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		a = f.start(a.cfg)
		f.settled()
		assert.Equal(t, id, a.dir.Cluster())
		assert.Len(t, a.log.lines(damaged), 1)
	}
	require.NoError(t, f.stop(a))
	a = f.start(a.cfg)
	f.settled()
	assert.False(t, a.log.contains(damaged), "it was written anew")
	require.NoError(t, f.stop(a))

	// Between the decision and raft's first entry nothing else has what was decided.
	emptyLog()
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err := f.tryStart(a.cfg)
	require.ErrorContains(t, err, "if other nodes of cluster "+id.String()+" serve, start with an empty data_dir")

	// Nor has anything else the promises of a node that waits for others.
	b := f.start(f.template(3, "b", "c", "d")[0])
	require.NoError(t, f.stop(b))
	require.NoError(t, os.WriteFile(b.dir.Path(bootstrapFile), nil, 0o600))
	_, err = f.tryStart(b.cfg)
	require.ErrorContains(t, err, "start with an empty data_dir: this node is not a member of a cluster yet")
}
