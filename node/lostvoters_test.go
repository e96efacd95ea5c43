package node

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/cluster/bootstrap"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Two nodes have founded a cluster with one voter, which has lost its disk since. Both of them say so, and what to do,
// though neither has a log that tells of it.
func TestFounderHasLostItsDisk(t *testing.T) { bubble.Test(t, testFounderHasLostItsDisk) }

func testFounderHasLostItsDisk(t *testing.T) {
	f := newFleet(t)
	both := f.template(2, "a", "b")
	for _, c := range both {
		c.Raft.BootstrapExpect = 2
	}
	a, b := f.start(both[0]), f.start(both[1])
	f.oneCluster()
	require.NoError(t, f.stop(b))
	require.NoError(t, f.stop(a))
	saved, err := os.ReadFile(a.dir.Path(bootstrapFile))
	require.NoError(t, err)
	var state bootstrap.State
	require.NoError(t, json.Unmarshal(saved, &state))
	voter := state.Founding.Voters[0].Name
	for _, m := range []*member{a, b} {
		lost := m.dir.Path("raft") // the other one has got nothing of the log yet
		if m.self.Node == voter {
			lost = m.cfg.DataDir
		}
		require.NoError(t, os.RemoveAll(lost))
	}
	a, b = f.start(both[0]), f.start(both[1])
	for _, m := range []*member{a, b} {
		require.Eventually(t, func() bool { return m.log.contains("no leader can be elected") }, patience, poll)
		assert.Contains(t, whyNoLeader(t, m), "move each data_dir away")
		assert.Contains(t, m.admin.Ready().Conditions[1].Why, "restarted without their original data_dir")
	}
}
