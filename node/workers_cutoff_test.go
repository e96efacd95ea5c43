package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node that is cut off refuses a worker's call at once, while its peers hold theirs through an election.
func TestWorkerCallsDuringAPartition(t *testing.T) {
	for _, role := range []string{"leader", "follower", "follower from the leader's requests"} {
		bubble.Run(t, role, func(t *testing.T) {
			f := newFleetWithBuiltins(t)
			for _, name := range []string{"a", "b", "c"} {
				c := f.withPoller(name)
				c.Raft.HeartbeatTimeout, c.Sharding.LeaseTTL = 500*time.Millisecond, 5*time.Second
				f.start(c)
			}
			f.settled()
			leader, followers := f.leader(), []*member{}
			for _, m := range f.all() {
				awaitVoters(f, m, 3)
				if m != leader {
					followers = append(followers, m)
				}
			}
			bubble.Sleep(5 * time.Second) // until its first answer, a link has a longer timeout
			cut, healthy, known := followers[0], followers[1], time.Second
			switch role {
			case "leader":
				cut, known = leader, 2*time.Second
				fallthrough
			case "follower":
				cut.faults.Partition(transport.Where{})
				for _, m := range f.all() {
					m.faults.Partition(transport.Where{Peer: cut.self.Node})
				}
			default: // probes still pass
				known = 6 * time.Second
				for _, class := range []transport.Class{transport.Control, transport.Call} {
					cut.faults.Partition(transport.Where{Peer: leader.self.Node, Class: class})
				}
			}
			at, call := time.Now(), &workerapi.Call{Name: "w1", ID: "process-00000001"}
			_, err := healthy.relay.Call(t.Context(), "poller", call)
			require.NoError(t, err)

			bubble.Sleep(time.Until(at.Add(known)))
			at = time.Now()
			_, err = cut.relay.Call(t.Context(), "poller", call)
			assert.True(t, rpc.HasKind(err, problem.Unavailable), err)
			assert.Less(t, time.Since(at), 100*time.Millisecond)
			for _, m := range f.all() {
				m.faults.Heal()
			}
		})
	}
}
