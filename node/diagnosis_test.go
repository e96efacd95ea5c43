package node

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Nodes of different versions hold up all rebalancing. The list of members, the leader's log and a metric say so, and
// who runs what.
func TestMixedVersionsAreTold(t *testing.T) { bubble.Test(t, testMixedVersionsAreTold) }

func testMixedVersionsAreTold(t *testing.T) {
	f := newFleet(t)
	f.version = "v1.0.0"
	a := f.start(f.config("a"))
	f.settled()
	members, err := a.admin.Members(t.Context())
	require.NoError(t, err)
	assert.Empty(t, members.Warnings)

	f.version = "v2.0.0"
	b := f.start(f.config("b"))
	f.settled()
	const told = "the nodes run different versions (a: v1.0.0; b: v2.0.0): the built-in strategies move nothing until " +
		"all run one"
	members, err = b.admin.Members(t.Context())
	require.NoError(t, err)
	assert.Equal(t, []string{told}, members.Warnings)
	require.Eventually(t, func() bool { return len(f.leader().log.lines(told)) == 1 }, patience, poll)
	assert.Len(t, a.membership.Monitor.Releases(), 2)

	require.NoError(t, f.stop(b))
	require.Eventually(t, func() bool { return a.log.contains("all nodes run one version again") }, patience, poll)
}

// Where nobody leads although the voters are up, nobody is told to start them.
func TestNoLeaderAmongLiveVoters(t *testing.T) { bubble.Test(t, testNoLeaderAmongLiveVoters) }

func testNoLeaderAmongLiveVoters(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	for _, n := range []string{"a", "b", "c"} {
		f.start(f.config(n))
	}
	f.settled()
	a := f.all()[0]
	require.Eventually(t, func() bool { return len(a.membership.Voters.Get(t.Context()).Voters) == 3 }, patience, poll)
	for _, m := range f.all() { // the transport, which carries raft, breaks between all; gossip goes on
		m.faults.Partition(transport.Where{})
	}
	var p *problem.Error
	require.Eventually(t, func() bool {
		_, err := a.admin.Leader(t.Context())
		return errors.As(err, &p)
	}, patience, poll)
	assert.Contains(t, p.Hint, "3 of 3 voters are up")
	// After longer than an election takes nobody is told to wait for one.
	require.Eventually(t, func() bool {
		_, err := a.admin.Leader(t.Context())
		return errors.As(err, &p) && !strings.Contains(p.Hint, "within seconds")
	}, patience, 100*time.Millisecond)
	assert.Contains(t, p.Hint, "GET /readyz of each of them (a, b, c), and its log")
	for _, m := range f.all() {
		m.faults.Heal()
	}
}
