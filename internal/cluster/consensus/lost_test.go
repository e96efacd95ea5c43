package consensus

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Of three voters one has lost what the cluster had decided, and one was away. Together they decide otherwise. The
// third one does not go on from a state that nobody else has: it ends, says why, and starts again with theirs.
func TestReplacedDecisionsEndTheServer(t *testing.T) {
	bubble.Test(t, testReplacedDecisionsEndTheServer)
}

func testReplacedDecisionsEndTheServer(t *testing.T) {
	var cut atomic.Bool
	told := make(chan error, 1)
	servers := threeVoters(t, func(i int, c Config) Config {
		c.Heartbeat = calm
		c.VoterGrace = time.Hour
		if i == 0 {
			c.Stream = cutStream{c.Stream, &cut}
			c.Fatal = func(err error) { told <- err }
		}
		return c
	})
	c := &committer{t: t}
	first, damaged, away := servers[0], servers[1], servers[2]
	c.commit(5, first)
	eventually(t, "all have them", func() bool { return c.on(damaged) && c.on(away) })
	require.NoError(t, away.Close())
	kept := damaged.raft.LastIndex()
	c.commit(5, first)
	eventually(t, "two of three have them", func() bool { return c.on(damaged) })

	cut.Store(true)
	require.NoError(t, damaged.Close())
	log, err := wal.Open(filepath.Join(damaged.dir, "wal"))
	require.NoError(t, err)
	last, err := log.LastIndex()
	require.NoError(t, err)
	require.NoError(t, log.DeleteRange(kept+1, last))
	require.NoError(t, log.Close())
	start(t, damaged)
	start(t, away)
	others := []*server{damaged, away}
	c.committed = c.committed[:5]
	c.commit(1, others...)
	cut.Store(false)

	err = <-told
	assert.ErrorContains(t, err, "the leader replaces entry")
	assert.ErrorContains(t, err, "start the node again")
	require.NoError(t, first.Close())
	start(t, first)
	eventually(t, "it has what the others have", func() bool { return c.on(first) })
	for _, s := range servers {
		require.NoError(t, s.Close())
	}
}
