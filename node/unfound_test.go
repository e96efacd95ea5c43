package node

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// whyNoLeader is what `drover cluster leader` says.
func whyNoLeader(t *testing.T, m *member) string {
	_, err := m.admin.Leader(t.Context())
	var p *problem.Error
	require.ErrorAs(t, err, &p)
	return p.Detail + "; " + p.Hint
}

// Nodes that wait for one another, none of which looks for any, say so.
func TestNobodyIsLookedFor(t *testing.T) { bubble.Test(t, testNobodyIsLookedFor) }

func testNobodyIsLookedFor(t *testing.T) {
	f := newFleet(t)
	f.alone = true
	cfg := f.config("a")
	cfg.Raft.BootstrapExpect = 3
	a := f.start(cfg)
	const why = "1 of 3 are here (\"a\"), and gossip.join is empty"
	require.Eventually(t, func() bool { return a.log.contains("and gossip.join is empty") }, patience, poll)
	assert.Contains(t, whyNoLeader(t, a), why)
	assert.Contains(t, a.admin.Ready().Conditions[0].Why, why)
}

// Nodes of one name, as those of one host have without any, never see each other.
func TestNodesOfOneName(t *testing.T) { bubble.Test(t, testNodesOfOneName) }

func testNodesOfOneName(t *testing.T) {
	f := newFleet(t)
	both := f.template(2, "vm", "vm")
	a := f.start(both[0])
	f.mu.Lock()
	f.nodes["the first one"] = a
	f.mu.Unlock()
	b := f.start(both[1])
	for m, other := range map[*member]*member{a: b, b: a} {
		require.Eventually(t, func() bool { return m.log.contains("have the same name") }, patience, poll)
		assert.Contains(t, whyNoLeader(t, m), "the one at "+other.addr.Gossip+" have the same name, \"vm\"")
		assert.Contains(t, m.admin.Ready().Conditions[0].Why, "give each node a name of its own")
	}
}

// Voters that have all moved cannot find each other by an old join list. That they are down is not the only reason.
func TestVotersHaveMoved(t *testing.T) { bubble.Test(t, testVotersHaveMoved) }

func testVotersHaveMoved(t *testing.T) {
	f := newFleet(t)
	a, b, c := threeVoters(f)
	for _, m := range []*member{a, b, c} {
		require.NoError(t, f.stop(m))
	}
	f.alone = true
	a.cfg.Gossip.Join = []string{b.addr.Gossip, c.addr.Gossip}
	for _, m := range []*member{a, b, c} {
		f.start(m.cfg) // at other ports
	}
	back := f.nodes[a.cfg.Name]
	const unfound = "2 have not been found since this node's start, neither at the addresses of gossip.join " +
		"nor where they were last"
	assert.Contains(t, whyNoLeader(t, back), unfound)
	require.Eventually(t, func() bool { return back.log.contains(unfound) }, patience, poll)
}
