//go:build unix

package node

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A leader whose log is blocked still hands off the shards of a node that shuts down, and can shut down itself.
func TestBlockedLogStopsNoNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		for _, name := range []string{"a", "b", "c"} {
			f.start(f.config(name))
		}
		f.settled()
		leader, blocked := f.leader(), make(chan struct{})
		defer close(blocked)
		leader.log.blocked.Store(&blocked)
		for range 20_000 {
			leader.Node.log.Log(t.Context(), slog.LevelWarn, "a line")
		}
		for _, m := range f.all() {
			if m != leader {
				require.NoError(t, f.stop(m))
				break
			}
		}
		for s := range sharding.ShardID(numShards) {
			leader.add(t, accountOn(s), 1)
		}
		assert.Regexp(t, `\ndrover_log_lines_dropped_total [1-9]`, scrape(t, leader.addr.HTTP))
		require.NoError(t, f.stop(leader))
	})
}
