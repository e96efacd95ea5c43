package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Whoever is told that a change is done sees it at once on the node that told him: the leader, a follower, or a node
// without a raft server.
func TestDoneIsSeen(t *testing.T) { bubble.Test(t, testDoneIsSeen) }

func testDoneIsSeen(t *testing.T) {
	f := newFleet(t)
	threeVoters(f)
	w := f.config("w")
	w.Roles = []string{"worker"}
	f.start(w)
	f.settled()
	for i := range 5 {
		for j, m := range f.all() {
			ttl := (time.Duration(5+i)*time.Second + time.Duration(j)*100*time.Millisecond).String()
			require.NoError(t, m.admin.Set(t.Context(), "lease_ttl", ttl))
			v, err := m.admin.Settings(t.Context())
			require.NoError(t, err)
			assert.Equal(t, ttl, v.Settings[0].Value, "as %s tells it", m.self.Node)

			require.NoError(t, m.admin.Pause(t.Context(), j%2 == 0))
			members, err := m.admin.Members(t.Context())
			require.NoError(t, err)
			assert.Equal(t, j%2 == 0, members.Paused, "as %s tells it", m.self.Node)
		}
	}
}
