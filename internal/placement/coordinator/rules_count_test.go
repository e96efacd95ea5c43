package coordinator

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// fewestIn returns the lowest number of in-sync replicas that any shard has on some nodes.
func (k *ruled) fewestIn(nodes ...sharding.NodeID) int {
	fewest := protocol.MaxStandbys + 1
	for _, s := range k.shards() {
		n := 0
		for _, node := range nodes {
			if s.Copies.Has(diskOf(node)) {
				n++
			}
		}
		fewest = min(fewest, n)
	}
	return fewest
}

func TestACountIsReachedAndKept(t *testing.T) {
	for _, strategy := range []string{"leastshard", "hash", "last"} {
		for _, c := range []struct{ least, standby int }{{1, 1}, {1, 2}, {2, 2}} {
			t.Run(fmt.Sprint(strategy, c), func(t *testing.T) {
				k := newRuled(t, uint8(c.standby), "", nil, "ua", "ub", "uc")
				rounds := func(check func()) {
					for range 60 {
						k.work(check)
					}
				}
				rule := fmt.Sprintf("atleast %d (region=eu)", c.least)
				require.Equal(t, CodeConflict, k.set(protocol.RuleRequire, false, rule).Code, "no host counts")
				require.Empty(t, k.set(protocol.RuleRequire, true, rule).Code)
				assert.Equal(t, 12, k.m.State().Rules("t").BelowCount)
				assert.NotEmpty(t, k.m.Obstacles("t", 0).Violation)
				requireSurvivesASnapshot(t, k.m.State())

				for _, node := range []string{"aa", "ab", "ac"} {
					k.register(who(node), "us")
				}
				rounds(nil)
				for _, node := range []string{"aa", "ab", "ac"} { // as after a reload
					k.register(who(node), "eu")
				}
				rounds(func() { require.Greater(t, k.fewestIn("aa", "ab", "ac", "ua", "ub", "uc"), c.standby) })
				require.Zero(t, k.m.State().Rules("t").BelowCount)

				k.register(who("v"), "us") // another zone attracts standbys
				require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf(strategy)}).Code)
				rounds(func() { require.GreaterOrEqual(t, k.fewestIn("aa", "ab", "ac"), c.least) })

				require.Empty(t, k.ask(DrainNode{Node: "aa", On: true}).Code)
				rounds(nil)
				k.requireHolds("aa", 0, 0)
				assert.GreaterOrEqual(t, k.fewestIn("ab", "ac"), c.least)
				k.passes(8)
				before := k.shards()
				k.passes(8)
				assert.Equal(t, before, k.shards(), "the replicas come to rest")
			})
		}
	}
}

func TestACountLooksBeyondTheNeighbors(t *testing.T) {
	nodes := []string{"aa", "ab"}
	for i := range 30 {
		nodes = append(nodes, fmt.Sprint("u", i))
	}
	assert.Equal(t, 2, newRuled(t, 2, "atleast 2 (region=eu)", nil, nodes...).fewestIn("aa", "ab"))
}

func TestAFollowerInheritsACount(t *testing.T) {
	g := newGroup(t, 2, nil, "a", "b", "c", "d", "e", "f")
	require.Empty(t, g.require("t", "atleast 2 (name in (a,b,c))").Code)
	g.settle()
	g.requireTogether()
	assert.Zero(t, g.m.State().Rules("t").BelowCount+g.m.State().Rules("f").BelowCount)
}

func TestACountIsRefused(t *testing.T) {
	k := newRuled(t, 1, "", nil, "a", "b", "u")
	assert.Equal(t, CodeConflict, k.set(protocol.RuleRequire, false, "atleast 2 (region=eu)").Code)
}

func TestStandbysFollowZonesWhileACountCannotBeMet(t *testing.T) {
	k := newRuled(t, 1, "atleast 1 (region=eu)", nil, "ua", "ub")
	k.ask(Pause{On: true})
	k.restart("v", "us")
	assert.Equal(t, 1, k.fewestIn("v"))
}
