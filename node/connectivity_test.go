package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A voter and the leader do not reach each other, and the third node reaches both. Each of them says so: the voter
// does not take the cluster for leaderless, and the others do not take the voter for one that is about to join.
func TestCutOffFromTheLeaderAlone(t *testing.T) { bubble.Test(t, testCutOffFromTheLeaderAlone) }

func testCutOffFromTheLeaderAlone(t *testing.T) {
	f := newFleet(t)
	leader, cut, third := threeVoters(f)
	warned := func(m *member, text string) bool {
		v, err := m.admin.Members(t.Context())
		return err == nil && strings.Contains(strings.Join(v.Warnings, "\n"), text)
	}
	follows := "node " + leader.cfg.Name + " leads, and node " + third.cfg.Name + " follows it"
	unheard := "the coordinator, node " + leader.cfg.Name + ", has not heard from it"
	// Probes still pass. Otherwise the leader would resign.
	for _, class := range []transport.Class{transport.Raft, transport.Control, transport.Call} {
		leader.faults.Partition(transport.Where{Peer: cut.self.Node, Class: class})
		cut.faults.Partition(transport.Where{Peer: leader.self.Node, Class: class})
	}

	require.Eventually(t, func() bool {
		return strings.Contains(cut.condition("leader").Why, follows)
	}, patience, poll)
	assert.True(t, warned(cut, follows))
	_, err := cut.admin.Leader(t.Context())
	var p *problem.Error
	require.True(t, errors.As(err, &p), "%v", err)
	assert.Contains(t, p.Detail, follows)
	require.Eventually(t, func() bool { return len(cut.log.lines(follows)) == 1 }, patience, poll)
	assert.False(t, cut.log.contains("no leader is elected"))
	for _, m := range []*member{leader, third} {
		require.Eventually(t, func() bool {
			return warned(m, "node "+cut.cfg.Name+" is up, and "+unheard)
		}, patience, poll)
	}
	require.Eventually(t, func() bool { return len(leader.log.lines(unheard)) == 1 }, patience, poll)

	leader.faults.Heal()
	cut.faults.Heal()
	f.settled()
	for _, m := range f.all() {
		require.Eventually(t, func() bool { return !warned(m, "node") }, patience, poll)
	}
}
