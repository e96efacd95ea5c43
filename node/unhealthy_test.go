package node

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node that is cut off from the only coordinator loses its registration. Its peers still show the cause.
func TestACutOffNodeStaysUnhealthyWithoutItsLease(t *testing.T) {
	bubble.Test(t, testACutOffNodeStaysUnhealthyWithoutItsLease)
}

func testACutOffNodeStaysUnhealthyWithoutItsLease(t *testing.T) {
	f := newFleet(t)
	worker := func(name string) *member {
		c := f.config(name)
		c.Roles = []string{"compute"}
		return f.start(c)
	}
	c := f.config("a")
	c.Raft.ActivateAfter = time.Second
	c.Sharding.LeaseTTL = 8 * time.Second // the fault is detected first, even on a busy machine
	leader, cut, witness := f.start(c), worker("b"), worker("c")
	f.settled()
	shows := func(state spec.MemberState, unhealthy bool) func() bool {
		return func() bool {
			const series = `drover_member_unhealthy{cause="partition",node="b",type=""} 1`
			v, err := witness.admin.Members(t.Context())
			return err == nil && len(v.Members) == 3 && v.Members[1].State == state &&
				(len(v.Members[1].Conditions) > 0) == unhealthy &&
				strings.Contains(scrape(t, witness.addr.HTTP), series) == unhealthy
		}
	}
	require.Eventually(t, func() bool { // until its first answer, a link has a longer timeout
		return answeredProbes.MatchString(scrape(t, cut.addr.HTTP)) &&
			answeredProbes.MatchString(scrape(t, leader.addr.HTTP))
	}, patience, poll)

	leader.faults.Partition(transport.Where{Peer: cut.self.Node})
	cut.faults.Partition(transport.Where{Peer: leader.self.Node})
	require.Eventually(t, shows(spec.MemberJoining, true), patience, poll)

	leader.faults.Heal()
	cut.faults.Heal()
	require.Eventually(t, shows(spec.MemberUp, false), patience, poll)
}

// The counter covers all peers, and their probes as well as their answers, so a small value proves little.
var answeredProbes = regexp.MustCompile(`drover_transport_frames_received_total\{class="probes"\} \d{3}`)
