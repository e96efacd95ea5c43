//go:build linux

package packaging

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
)

// Every shipped type keeps its state on disk.
func TestShippedTypesPersist(t *testing.T) {
	for _, file := range []string{"node.toml", "../node.toml"} {
		set := []string{"name=a", "gossip.keys=[]", "transport.insecure_bind=true"}
		c, err := config.Load(config.Options{File: file, Set: set})
		require.NoError(t, err)
		require.NotEmpty(t, c.Types)
		for _, ty := range c.Types {
			assert.Equal(t, config.PersistEmbedded, ty.Persistence, "%s: %s", file, ty.Name)
		}
	}
}

// With the package, systemd restarts a node that has crashed, but not one whose configuration is wrong. An upgrade
// leaves the configuration alone, even if the shipped one differs.
func TestCrashAndUpgradeKeepState(t *testing.T) {
	if testing.Short() {
		t.Skip("boots a machine")
	}
	need(t)
	n := boot(t, "a")
	n.put("a", deb(t, "v1.0.0"), "")
	n.on("a", "dpkg -i drover_1.0.0_*.deb")
	assert.NotContains(t, n.on("a", "dpkg --status drover"), "Conffiles")
	n.on("a", `sed -i '/^\[gossip\]/,/^key = /d' /etc/drover/node.toml`) // one node, on loopback
	n.on("a", "systemctl start drover")
	assert.Contains(t, n.on("a", `drover entity ask counter c '{"add":2}'`), `{"value":2}`)

	pid := n.on("a", "systemctl show --value -p MainPID drover")
	n.on("a", "p="+strings.TrimSpace(pid)+"; kill -QUIT $p; while kill -0 $p; do sleep 0.1; done")
	n.on("a", "drover ready --wait 1m")
	assert.Equal(t, "1\n", n.on("a", "systemctl show --value -p NRestarts drover"))

	n.on("a", "dpkg -i drover_1.0.0_*.deb")
	assert.NotContains(t, n.on("a", "cat /etc/drover/node.toml"), "[gossip]")
	assert.Contains(t, n.on("a", `drover entity ask counter c '{"get":true}'`), `{"value":2}`)

	// An upgrade does not stop a node that could not start again.
	pid = n.on("a", "systemctl show --value -p MainPID drover")
	n.on("a", "echo wrong >>/etc/drover/node.toml")
	assert.Contains(t, n.on("a", "dpkg -i drover_1.0.0_*.deb 2>&1"), "not restarted")
	assert.Equal(t, pid, n.on("a", "systemctl show --value -p MainPID drover"))

	n.on("a", "! systemctl restart drover")
	assert.Equal(t, "failed\n", n.on("a", "systemctl show --value -p SubState drover"))
}
