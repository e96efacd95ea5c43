package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Once all nodes have read it for activate_after, a version is active everywhere without a request; what an
// operator sees of it says so.
func TestVersionIsActivatedByItself(t *testing.T) {
	bubble.Test(t, testVersionIsActivatedByItself)
}

func testVersionIsActivatedByItself(t *testing.T) {
	f := newFleet(t)
	f.firstVersion = protocol.OldestPeer
	for _, n := range []string{"a", "b"} {
		c := f.config(n)
		c.Raft.ActivateAfter = time.Second
		f.start(c)
	}
	f.settled()
	for _, m := range f.all() {
		require.Eventually(t, func() bool { return m.data.Authority().Active == protocol.Version }, patience, poll)
		v, err := m.admin.Upgrade(t.Context())
		require.NoError(t, err)
		assert.Equal(t, uint32(protocol.Version), v.Active)
		assert.NotNil(t, v.Activated)
		assert.Nil(t, v.Next)
		assert.Len(t, v.Nodes, 2)
		again, err := m.admin.Activate(t.Context())
		require.NoError(t, err, "it is so already")
		assert.Equal(t, v, again)
	}
}

// A new cluster has the newest version, also if all its types are in memory.
func TestNewClusterHasTheNewestVersion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a := f.start(f.config("a"))
		f.settled()
		assert.EqualValues(t, protocol.Version, a.data.Authority().Active)
	})
}

// A setting of the whole cluster takes what a file would take.
func TestSettingsAreJudged(t *testing.T) { bubble.Test(t, testSettingsAreJudged) }

func testSettingsAreJudged(t *testing.T) {
	f := newFleet(t)
	a := f.start(f.config("a"))
	f.settled()
	for _, c := range []struct{ name, value, detail string }{
		{"settle", "1s", `there is no cluster-wide setting "settle"`},
		{"lease_ttl", "soon", "is not a duration"},
		{"lease_ttl", "500ms", "must be longer than raft.heartbeat_timeout"},
		{"lease_ttl", "24h", "lease_ttl"},
	} {
		err := a.admin.Set(t.Context(), c.name, c.value)
		var p *problem.Error
		require.ErrorAs(t, err, &p, "%+v", c)
		assert.Equal(t, problem.BadRequest, p.Kind)
		assert.Contains(t, p.Detail, c.detail)
	}
	require.NoError(t, a.admin.Set(t.Context(), "lease_ttl", "7s"))
	v, err := a.admin.Settings(t.Context())
	require.NoError(t, err)
	assert.Equal(t, "7s", v.Settings[0].Value)
	assert.Len(t, v.Settings[0].Drift, 1)
	a.awaitLog(t, "drover cluster set lease_ttl 6s")

	// A file that is read again counts no more than before, and a restart would change nothing.
	cfg := *a.cfg
	cfg.Sharding.LeaseTTL = 9 * time.Second
	require.NoError(t, a.Reload(&cfg))
	a.awaitLog(t, "drover cluster set lease_ttl 9s")
	assert.False(t, a.log.contains("need a restart"))
	assert.Equal(t, 7*time.Second, a.data.Authority().TTL)
}

// says holds every place that speaks of the next version against each other: who holds it up, as node names. The
// activation is asked for only where somebody does.
func (m *member) says(t *testing.T, leader *member, names ...sharding.NodeID) bool {
	t.Helper()
	up, err := m.admin.Upgrade(t.Context())
	if err != nil || up.Next == nil || len(up.WaitsFor) != len(names) {
		return false
	}
	members, err := m.admin.Members(t.Context())
	if err != nil || !assert.ObjectsAreEqual(up.WaitsFor, members.WaitsFor) || members.Next == nil {
		return false
	}
	if !strings.Contains(scrape(t, leader.addr.HTTP), fmt.Sprintf("drover_members_behind %d\n", len(names))) {
		return false
	}
	for i, name := range names {
		why := up.WaitsFor[i].Why
		if up.WaitsFor[i].Node != name || !leader.log.contains(why) {
			return false
		}
		_, err := m.admin.Activate(t.Context())
		var p *problem.Error
		if !errors.As(err, &p) || p.Kind != problem.Conflict || !strings.Contains(p.Detail, why) {
			return false
		}
	}
	return true
}

// activated has an operator activate the next version.
func (m *member) activated(t *testing.T) {
	t.Helper()
	v, err := m.admin.Activate(t.Context())
	require.NoError(t, err)
	assert.Equal(t, uint32(protocol.Version), v.Active)
}

// Nodes that were replaced in order hold up no activation, though raft's configuration still has their servers: those
// are taken out first.
func TestReplacedNodesHoldUpNothing(t *testing.T) {
	bubble.Test(t, testReplacedNodesHoldUpNothing)
}

func testReplacedNodesHoldUpNothing(t *testing.T) {
	f := newFleet(t)
	f.firstVersion = protocol.OldestPeer
	leader, follower, third := threeVoters(f)
	for i, old := range []*member{third, follower, leader} {
		m := f.start(f.config(fmt.Sprint("new-", i)))
		require.Eventually(t, func() bool { return m.raft.Applied() > 0 }, patience, poll, "it is taken in")
		require.NoError(t, f.stop(old))
	}
	f.settled()
	now := f.leader()
	for _, m := range f.all() {
		require.Eventually(t, func() bool { return m.says(t, now) }, patience, poll)
	}
	f.all()[0].activated(t)
	servers, err := now.raft.Servers()
	require.NoError(t, err)
	assert.Len(t, servers, 3, "no server is left that nobody could vouch for")
}

// A node that is gone without a word holds up the next version from the first moment on, before and after its lease
// has lapsed, and everywhere in the same words. So does one that has ended in order and keeps its vote. The way out
// that every place names is one.
func TestLostNodeHoldsUpTheVersion(t *testing.T) { bubble.Test(t, testLostNodeHoldsUpTheVersion) }

func testLostNodeHoldsUpTheVersion(t *testing.T) {
	f := newFleet(t)
	f.firstVersion = protocol.OldestPeer
	leader, follower, lost := threeVoters(f)
	name := lost.self.Node
	require.Eventually(t, func() bool { return follower.says(t, leader) }, patience, poll)
	lost.faults.Partition(transport.Where{})
	require.Eventually(t, func() bool { return follower.says(t, leader, name) }, patience, poll)
	require.Eventually(t, func() bool { return len(leader.data.Members()) == 2 }, patience, poll, "its lease lapses")
	require.Eventually(t, func() bool { return follower.says(t, leader, name) }, patience, poll)

	lost.faults.Heal() // the leader may yield now, if the follower hears the node first
	f.settled()
	require.Eventually(t, func() bool { return follower.says(t, f.leader()) }, patience, poll)
	require.NoError(t, f.stop(lost))
	require.Eventually(t, func() bool { return follower.says(t, f.leader(), name) }, patience, poll)
	v, err := follower.admin.Upgrade(t.Context())
	require.NoError(t, err)
	assert.Contains(t, v.WaitsFor[0].Why, "start it again, or drover cluster forget "+string(name))
	require.Eventually(t, func() bool { return follower.admin.Forget(t.Context(), name) == nil }, patience, poll,
		"once its lease has lapsed")
	require.Eventually(t, func() bool { return follower.says(t, f.leader()) }, patience, poll)
	follower.activated(t)
}
