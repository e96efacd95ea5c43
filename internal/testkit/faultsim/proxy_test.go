package faultsim

import (
	"flag"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
)

var simProxied = flag.Bool("sim.proxied", false, "with sim.seed: the first type is a proxy")

// proxied takes turns: plain, with an activation, with splits beside a type in a database, with partial faults and
// short leases, and with rules and a follower.
func proxied(seed uint64) Options {
	k := seed % 5
	return Options{
		Seed: seed, proxied: true, activates: k == 1, reshard: k == 2, failover: k == 3,
		rules: k == 4, colocated: k == 4,
	}
}

// TestProxyMoves lets moves wait, return and be kept under all faults (I35 to I37).
func TestProxyMoves(t *testing.T) {
	seeds := *simSeeds
	if testing.Short() {
		seeds = 5
	}
	var mu sync.Mutex
	var all proxyCounts
	parallel(seeds, func(i int) bool {
		o := proxied(*simFrom + uint64(i))
		r := Run(o)
		mu.Lock()
		defer mu.Unlock()
		c := r.proxies
		all = proxyCounts{
			all.idle + c.idle, all.overdue + c.overdue, all.silent + c.silent, all.returned + c.returned,
			all.kept + c.kept, all.unreleased + c.unreleased, all.extended + c.extended,
		}
		if r.Violation != nil && !t.Failed() {
			t.Error(report(o, r))
		} else if r.Violation != nil {
			t.Errorf("seed %d: %v", r.Seed, r.Violation)
		}
		return true
	})
	t.Logf("%+v", all)
	if seeds >= 50 {
		rarest := min(all.idle, all.overdue, all.silent, all.returned, all.kept, all.unreleased, all.extended)
		assert.Positive(t, rarest, "coverage")
	}
}
