package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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
