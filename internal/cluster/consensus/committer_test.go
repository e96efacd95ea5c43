package consensus

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
)

// committer has entries committed one by one, and holds each log against what was committed before.
//
// On a busy machine the leader may change at any moment. What it was asked for is lost then, or the next one commits
// it. So whoever leads is asked for another entry.
type committer struct {
	t         *testing.T
	seq       uint64   // of the last entry that somebody was asked for
	committed []uint64 // in the order of the log
}

// commit has n entries committed by whoever of the servers leads, and gives the server that has committed the last one.
func (c *committer) commit(n int, servers ...*server) (leader *server) {
	c.t.Helper()
	for range n {
		var asked leadership
		eventually(c.t, "an entry", func() bool {
			if leader = leaderOf(servers); leader == nil {
				return false
			}
			if now := leader.leadership(); now != asked {
				asked = now
				c.seq++
				leader.Post(coordinator.Requested{ID: c.seq})
			}
			log := leader.rec.log()
			return len(log) > 0 && log[len(log)-1] == c.seq
		})
		log := leader.rec.log()
		require.Greater(c.t, len(log), len(c.committed))
		require.True(c.t, slices.Equal(c.committed, log[:len(c.committed)]), "what was committed is lost: %v, now %v",
			c.committed, log)
		c.committed = log
	}
	return leader
}

// on says that a server has applied all that was committed, and nothing else.
func (c *committer) on(s *server) bool { return slices.Equal(c.committed, s.rec.log()) }

// leadership is one server's as long as it commits what it is asked for.
type leadership struct {
	of     *server
	term   uint64
	failed int
}

func (s *server) leadership() leadership {
	s.rec.mu.Lock()
	defer s.rec.mu.Unlock()
	return leadership{s, s.rec.term, s.rec.failed}
}

// without gives the servers but for one.
func without(servers []*server, one *server) []*server {
	return slices.DeleteFunc(slices.Clone(servers), func(s *server) bool { return s == one })
}
