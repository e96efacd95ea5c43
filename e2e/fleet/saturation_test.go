//go:build linux

package fleet

import (
	"flag"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

var (
	saturate = flag.Duration("fleet.saturate", time.Minute, "how long the processors are saturated")
	spinners = flag.Int("fleet.spinners", 2*runtime.NumCPU(),
		"how many busy loops saturate the processors; 0 leaves that to other programs")
	pauseFor  = flag.Duration("fleet.pause", time.Second, "how long each node is paused in turn during saturation")
	linkDelay = flag.Duration("fleet.delay", 50*time.Millisecond, "one-way delay between nodes during saturation")
)

// pauseInterval is the time from the end of one pause to the next.
const pauseInterval = 3 * time.Second

// Saturated processors, a slow network and short pauses of every node, including the leader, are no reason for a
// failover: no node is unhealthy, no shard changes its epoch, and no request fails.
func TestLongSaturation(t *testing.T) {
	needLong(t)
	runOnThreeNodes(t, func(c *serviceCluster) {
		var from, resumed time.Time
		var pauses, ofLeader int
		var longest time.Duration
		defer func() {
			t.Logf("%d pauses, %d of the leader; the longest: %s", pauses, ofLeader, longest.Round(time.Millisecond))
		}()
		c.requireStable(*saturate, func() {
			c.load.extraTimeout.Store(int64(3 * *pauseFor)) // a request may wait for a pause and an election
			if *linkDelay > 0 {
				c.delayLinks(*linkDelay)
			}
			for range *spinners {
				c.spawn(c.nodes[0].command("sh", "-c", "while :; do :; done"))
			}
			from = time.Now()
		}, func() error {
			if *pauseFor > 0 && time.Since(resumed) >= pauseInterval {
				m := c.nodes[pauses%len(c.nodes)]
				if pauses++; m == c.leading(c.nodes) {
					ofLeader++
				}
				paused := time.Now()
				m.signal(syscall.SIGSTOP)
				<-time.After(*pauseFor)
				m.signal(syscall.SIGCONT)
				resumed = time.Now()
				longest = max(longest, resumed.Sub(paused))
			}
			return c.allHealthy()
		})
		assert.False(t, c.logged(unhealthyMessage), "a node logged %q", unhealthyMessage)
		all := c.load.since(from)
		t.Logf("%d of %d requests failed; median latency %s", len(all.failed()), len(all), all.median())
		assert.NoError(t, all.check())
		assert.GreaterOrEqual(t, all.median(), 2**linkDelay, "a replicated write takes a delayed round trip")
	})
}
