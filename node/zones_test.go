//go:build unix

package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A zone with two of three voters is reported, and gives up a vote once a third zone has a coordinator.
func TestVoteMovesToANewZone(t *testing.T) { bubble.Test(t, testVoteMovesToANewZone) }

func testVoteMovesToANewZone(t *testing.T) {
	f := newFleet(t)
	start := func(name, zone string) {
		cfg := f.config(name)
		cfg.Zone = zone
		f.start(cfg)
		f.settled()
	}
	await := func(warns bool, want ...string) {
		require.Eventually(t, func() bool {
			v, err := f.all()[0].admin.Members(t.Context())
			var zones []string
			for _, m := range v.Members {
				if m.Voter {
					zones = append(zones, m.Zone)
				}
			}
			slices.Sort(zones)
			return err == nil && slices.Equal(zones, want) &&
				strings.Contains(strings.Join(v.Warnings, ""), "zone z1") == warns
		}, patience, poll)
	}
	start("a", "z1")
	start("b", "z1")
	await(false, "z1")
	start("c", "z2")
	await(true, "z1", "z1", "z2")
	require.Eventually(t, func() bool { return f.leader().log.contains("zone z1 has 2 of 3 voters") }, patience, poll)
	start("d", "z3")
	await(false, "z1", "z2", "z3")
}
