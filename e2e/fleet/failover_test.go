//go:build linux

package fleet

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

var (
	failovers = flag.Int("fleet.failovers", len(ownerFaults), "rounds of TestFailover")
	clusters  = flag.Int("fleet.clusters", 1, "how many parallel clusters share the rounds of TestFailover")
)

const (
	// earliestExpiry is the least time that the long lease has left: it lasts 5 s, and is renewed after a third.
	earliestExpiry = 5 * time.Second * 2 / 3
	// armingTime lets a node that has returned take part in fast failover again.
	armingTime = 500 * time.Millisecond
	// deposedTime is how long a fault lasts after the failover, so that reads follow the new owners' writes.
	deposedTime = 500 * time.Millisecond
)

// ownerFault is a fault of a node that owns shards. The test can always reach a live one.
type ownerFault struct {
	name    string
	atLeast time.Duration
	partial bool // the owner still reaches its peers, so it need not lose its shards
	inject  func(c *serviceCluster, owner *machine) (heal func())
}

var ownerFaults = []ownerFault{
	{name: "kill", inject: func(_ *serviceCluster, owner *machine) func() {
		owner.signal(syscall.SIGKILL)
		owner.awaitEnd()
		return owner.start
	}},
	{name: "pause", atLeast: 2500 * time.Millisecond, inject: func(_ *serviceCluster, owner *machine) func() {
		owner.signal(syscall.SIGSTOP)
		return func() { owner.signal(syscall.SIGCONT) }
	}},
	{name: "drop", inject: func(c *serviceCluster, owner *machine) func() {
		return c.drop("", between(owner, c.except(owner)...))
	}},
	// To its peers, the live owner looks like a crashed one.
	{name: "reject", inject: func(c *serviceCluster, owner *machine) func() {
		return c.reject("", between(owner, c.except(owner)...))
	}},
	// The same, but the owner can soon connect again, and asks for leases while its shards are being fenced.
	{name: "reject-inbound", atLeast: 2 * time.Second, partial: true,
		inject: func(c *serviceCluster, owner *machine) func() {
			defer c.reject("", between(owner, c.except(owner)...))()
			heal := c.reject("tcp dport 7947", links{owner: c.except(owner)})
			<-time.After(100*time.Millisecond + seeded.N(200*time.Millisecond))
			return heal
		}},
}

// With default timers and two standbys, owners are killed, paused and partitioned. Reads go to the deposed owner
// throughout, and all reads and writes are linearizable. That says something about the short lease only if shards fail
// over while the long one is still valid, so most must.
func TestFailover(t *testing.T) {
	needPrograms(t, "nft")
	require.Positive(t, *clusters, "-fleet.clusters")
	var mu sync.Mutex
	gaps := map[string][]time.Duration{}
	var running sync.WaitGroup
	for i := range *clusters {
		running.Go(func() {
			t.Run(fmt.Sprint(i+1), func(t *testing.T) {
				c := newReplicatedCluster(t, 3, nil)
				c.startNodes()
				l := startCounterLoad(c)
				for round := i * *failovers / *clusters; round < (i+1)**failovers / *clusters && !t.Failed(); round++ {
					f := ownerFaults[round%len(ownerFaults)]
					if gap := l.playFailover(round+1, f); !f.partial {
						mu.Lock()
						gaps[f.name] = append(gaps[f.name], gap)
						mu.Unlock()
					}
				}
			})
		})
	}
	running.Wait()
	early, all := 0, 0
	for _, name := range slices.Sorted(maps.Keys(gaps)) {
		sorted := slices.Sorted(slices.Values(gaps[name]))
		n, _ := slices.BinarySearch(sorted, earliestExpiry)
		early, all = early+n, all+len(sorted)
		t.Logf("%s: %d of %d before the long lease could expire; median %s, worst %s",
			name, n, len(sorted), sorted[len(sorted)/2], sorted[len(sorted)-1])
	}
	assert.Greater(t, 2*early, all, "only %d of %d failovers came before the long lease could expire", early, all)
}

// playFailover returns the time from the fault until every shard has acknowledged a new write.
func (l *counterLoad) playFailover(round int, f ownerFault) (gap time.Duration) {
	c, t := l.c, l.c.t
	diagnose := c.diagnostics()
	defer func() {
		if t.Failed() {
			diagnose()
		}
	}()
	l.awaitReplicated()
	<-time.After(armingTime)
	leader, target := c.leading(c.nodes), l.chooseOwner()
	answered := l.answeredReads.Load()
	l.target.Store(target)
	c.eventually("the owner answers reads", patience, func() error {
		if l.answeredReads.Load() < answered+3 {
			return errors.New("not yet")
		}
		return nil
	})

	began, reads := time.Now(), l.reads.Load()
	heal := f.inject(c, target.machine)
	if !f.partial {
		l.awaitWrites()
		gap = time.Since(began).Round(time.Millisecond)
	}
	<-time.After(max(deposedTime, f.atLeast-time.Since(began)))
	reads = l.reads.Load() - reads
	heal()
	healed := time.Now()
	l.awaitReplicated()
	t.Logf("round %d: %s of %s (leader: %t, shards: %d): gap %s, %d reads sent to it; healthy %.1f s later", round,
		f.name, target.name, target.machine == leader, len(target.shards), gap, reads, time.Since(healed).Seconds())
	return gap
}

// awaitReplicated waits until no fault has any effect left. The writes verify all earlier ones.
func (l *counterLoad) awaitReplicated() {
	c := l.c
	l.awaitWrites()
	pace := time.Tick(100 * time.Millisecond)
	c.eventually("the cluster is healthy", healingPatience, func() error {
		<-pace
		if err := c.allReady(); err != nil {
			return err
		}
		return errors.Join(c.allHealthy(), c.replicated(0))
	})
}

// chooseOwner returns the owner of a random shard.
func (l *counterLoad) chooseOwner() *readTarget {
	c := l.c
	var target readTarget
	c.eventually("a shard has an owner", patience, func() error {
		shards, err := c.leading(c.nodes).placements()
		if err != nil {
			return err
		}
		chosen := shards[seeded.N(len(shards))]
		i := slices.IndexFunc(c.nodes, func(m *machine) bool { return m.name == chosen.Node })
		if i < 0 {
			return fmt.Errorf("%+v has none", chosen)
		}
		target.machine = c.nodes[i]
		for _, s := range shards {
			if s.Node == chosen.Node {
				target.shards = append(target.shards, s.Shard)
			}
		}
		return nil
	})
	return &target
}
