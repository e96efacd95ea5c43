package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// No permitted host is left for another replica, so a new node has nothing to wait for. A node that lacks the role
// knows that.
func TestReadinessDoesNotWaitForAReplicaOnAForbiddenNode(t *testing.T) {
	restrictions := map[string]func(*Config){
		"role":    func(c *Config) { c.Types[0].Role = "eu" },
		"require": func(c *Config) { c.Types[0].Require = "region=eu" },
	}
	for name, restrict := range restrictions {
		for _, state := range []string{"at the minimum", "last replica"} {
			bubble.Run(t, name+"/"+state, func(t *testing.T) {
				f := newFleet(t)
				start := func(name, region string) *member {
					c := f.replicating(name)
					c.Tags, c.Roles = map[string]string{"region": region}, append(c.Roles, region)
					if restrict(c); state == "last replica" {
						c.Types[0].Standby, c.Types[0].MinReplicas = 1, 1
					}
					return f.start(c)
				}
				a, b := start("a", "eu"), start("b", "eu")
				f.settled()
				a.put(t, "first", 10)
				if a.awaitStandbys(t, 1); state == "last replica" {
					require.NoError(t, f.stop(b))
					a.put(t, "second", 10)
				}

				u, began := start("u", "us"), time.Now()
				if !assert.Eventually(t, func() bool { return u.admin.Ready().Ready }, 3*patience, 10*poll) {
					t.Fatalf("%+v", u.admin.Ready())
				}
				assert.Less(t, time.Since(began), 10*time.Second)
			})
		}
	}
}

// A node that could only hand its shards to a forbidden one stops as promptly as one whose peer lacks the role.
func TestShutdownDoesNotWaitForAForbiddenNode(t *testing.T) {
	restrictions := map[string]func(*Config){
		"role":    func(c *Config) { c.Types[0].Role = "eu" },
		"require": func(c *Config) { c.Types[0].Require = "region=eu" },
	}
	for name, restrict := range restrictions {
		bubble.Run(t, name, func(t *testing.T) {
			f := newFleet(t)
			start := func(name, region string) *member {
				c := f.config(name)
				c.Tags, c.Roles = map[string]string{"region": region}, append(c.Roles, region)
				restrict(c)
				return f.start(c)
			}
			start("u", "us")
			a := start("a", "eu")
			f.settled()
			a.add(t, accountOn(0), 1)

			began := time.Now()
			require.NoError(t, f.stop(a))
			assert.Less(t, time.Since(began), a.cfg.ShutdownTimeout/2)
		})
	}
}

// A rolling restart that waits for readiness must stop at the first node that has lost its replicas to a mistyped tag.
func TestANodeWithAMistypedTagIsNotReady(t *testing.T) {
	tagged := func(c *Config) { c.Tags, c.Types[0].Require = map[string]string{"region": "eu"}, "region=eu" }
	remedies := map[string]func(*testing.T, *fleet, *member){
		"drain": func(t *testing.T, _ *fleet, m *member) { require.NoError(t, m.admin.Drain(t.Context(), "", true)) },
		"reload": func(t *testing.T, _ *fleet, m *member) {
			m.reloadTags(t, map[string]string{"region": "eu"})
			m.awaitStandbys(t, 2)
		},
		"another host": func(_ *testing.T, f *fleet, _ *member) {
			c := f.replicating("d")
			tagged(c)
			f.start(c)
		},
	}
	for name, remedy := range remedies {
		bubble.Run(t, name, func(t *testing.T) {
			f, owner, m, _ := replicatedThree(t, tagged)
			require.NoError(t, f.stop(m))
			owner.put(t, "second", 10) // this evicts the standby
			m.cfg.Tags = map[string]string{"region": "EU"}
			m = f.start(m.cfg)
			polls := 30
			if name == "drain" {
				polls = 400 // longer than the wait for replicas that make no progress
			}
			for range polls {
				bubble.Sleep(100 * time.Millisecond)
				require.False(t, m.admin.Ready().Ready)
			}
			assert.Contains(t, m.Waiting(), "require")
			remedy(t, f, m)
			f.settled()
		})
	}
}

func (m *member) reloadTags(t *testing.T, tags map[string]string) {
	c := *m.cfg
	c.Tags = tags
	require.NoError(t, m.Reload(&c))
}

func TestATagThatIsRemovedByAReloadMovesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, nodes := inRegions(t, func(c *Config) { c.Types[0].Require = "region=eu" }, "eu", "eu")
		a, b := nodes[0], nodes[1]
		a.put(t, "x", 10)
		before := a.awaitStandbys(t, 1)
		b.reloadTags(t, nil)
		bubble.Sleep(3 * time.Second)
		a.put(t, "y", 10)
		assert.Equal(t, before.Standbys, a.awaitStandbys(t, 1).Standbys)

		rules, err := client.Get(t.Context(), a.api(t), spec.Rules)
		require.NoError(t, err)
		require.Len(t, rules.Types[0].Violations, 1)
		assert.EqualValues(t, "b", rules.Types[0].Violations[0].Node)
		assert.Eventually(t, func() bool {
			seen, known := a.peers.Named("b")
			return known && len(seen.Tags) == 0
		}, patience, poll)
		assert.False(t, b.log.contains("need a restart"))
	})
}

// The replicas of a stopped node were replaced long before the rule is set, but are still on its disk.
func TestStaleReplicasViolateRequire(t *testing.T) {
	for _, remedy := range []string{"start", "forget"} {
		bubble.Run(t, remedy, func(t *testing.T) {
			f, nodes := inRegions(t, func(*Config) {}, "eu", "us")
			a, abroad := nodes[0], nodes[1]
			a.put(t, "x", 10)
			a.awaitStandbys(t, 1)
			c := f.replicating("c")
			c.Tags, c.Types = a.cfg.Tags, a.cfg.Types
			f.start(c)
			f.settled()
			require.NoError(t, f.stop(abroad))
			a.put(t, "y", 10)
			a.awaitStandbys(t, 1)
			bubble.Sleep(20 * time.Second)

			a.clusterSet(t, "type.kv.require", "region=eu")
			violations := func() []spec.ViolationView {
				rules, err := client.Get(t.Context(), a.api(t), spec.Rules)
				require.NoError(t, err)
				return rules.Types[0].Violations
			}
			require.Equal(t, []spec.ViolationView{{Node: "b", Stale: 1}}, violations())
			assert.EqualValues(t, 1, f.leader().gaugeSum(t, "drover_rule_violations"))
			if remedy == "forget" {
				require.NoError(t, a.admin.Forget(t.Context(), "b"))
			} else {
				abroad = f.start(abroad.cfg)
				f.settled()
				bubble.Sleep(16 * time.Second)
				require.NoError(t, f.stop(abroad))
			}
			assert.Empty(t, violations())
		})
	}
}

func (m *member) gaugeSum(t *testing.T, name string) (sum float64) {
	families, err := m.metrics.Gatherer().Gather()
	require.NoError(t, err)
	for _, family := range families {
		for _, series := range family.GetMetric() {
			if family.GetName() == name {
				sum += series.GetGauge().GetValue()
			}
		}
	}
	return sum
}
