package consensus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A server whose vote is the only one leads without a wait for heartbeats that nobody could send: where it founds a
// cluster, and after each start.
func TestALoneVoterStandsAtOnce(t *testing.T) { bubble.Test(t, testALoneVoterStandsAtOnce) }

func testALoneVoterStandsAtOnce(t *testing.T) {
	s := &server{
		id:     sharding.Incarnation{1},
		dir:    t.TempDir(),
		change: func(c Config) Config { c.Heartbeat = time.Hour; return c },
	}
	start(t, s)
	require.NoError(t, s.Bootstrap(t.Context()))
	eventually(t, "it leads what it has founded", s.rec.leads)
	require.NoError(t, s.Close())

	start(t, s)
	require.False(t, s.rec.leads(), "before it is told to")
	s.Stand()
	eventually(t, "it leads again", s.rec.leads)
	require.NoError(t, s.Close())
}
