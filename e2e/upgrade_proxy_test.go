//go:build linux

package e2e

import (
	"net/http"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// roomType has only keys that v0.7.0 knows.
const roomType = `
[[type]]
name = "room"
entity = "proxy"
shards = 12
strategy = "builtin:leastshard"

[type.proxy]
key = "path:/rooms/{key}"
release = "/release"
`

// roomServerForgets completes roomType. Older releases refuse an unknown key, but not an unknown variable.
const roomServerForgets = "DROVER_TYPE_ROOM_PROXY_SERVER_FORGETS=true"

// A cluster with a proxy type and replicated types is upgraded node by node under load, rolled back, upgraded again
// and activated. No acknowledged write is lost, no room is on two servers at once, and few requests fail.
func TestLongUpgradeWithProxy(t *testing.T) {
	older, config := olderReplicator(t)
	text, err := os.ReadFile(config)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(config, append(text, roomType...), 0o600))
	servers := newRoomServers(t)
	var addresses []string
	c := keepers(t, slices.Concat(production, []string{"raft.activate_after=0s"}), func(n *node) {
		listen := freeAddress(t)
		addresses = append(addresses, listen)
		n.binary, n.config = older, config
		n.set = []string{"type.room.url=" + servers.start(n.name), "type.room.proxy.listen=" + listen}
		n.env = append(n.env, roomServerForgets)
	})
	a := c.nodes[0]
	kept, rooms := impatient.start(t, c.nodes...), startRoomLoad(t, addresses)
	checkStep := func(step string) {
		kept.awaitWrites()
		a.awaitReplicas()
		rooms.checkStep(step)
	}
	rollOut := func(step, binary string) {
		for _, n := range c.nodes {
			n.install(binary)
			checkStep(step + " of " + n.name)
		}
	}
	activeVersion := func() int {
		var v upgradeView
		a.must(http.MethodGet, "/cluster/upgrade", nil, &v)
		return v.Active
	}

	checkStep("start")
	rollOut("upgrade", drover)
	rollOut("rollback", older)
	rollOut("second upgrade", drover)
	require.Less(t, activeVersion(), int(protocol.Newest))
	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	require.EqualValues(t, protocol.Newest, activeVersion())
	checkStep("activation")
	rollOut("restart", drover) // moves now wait for idle shards, and shards return

	rooms.stop()
	servers.check(rooms.clients)
	kept.end()
}
