package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// world describes a cluster whose nodes have names of one letter. Node a leads.
type world struct {
	cut, lossy, jittery  string // pairs of nodes, such as "ab bc"
	stopped, slow, noLog string
	failing, idleService string
}

func hasPair(pairs, x, y string) bool {
	return slices.ContainsFunc(strings.Fields(pairs), func(p string) bool { return p == x+y || p == y+x })
}

func (w world) reportOf(x string, names []string) *protocol.HealthReport {
	r := &protocol.HealthReport{SyncMicros: 2000}
	for _, y := range names {
		l := protocol.LinkReport{Peer: member(y), Silent: hasPair(w.cut, x, y) || strings.Contains(w.stopped, y)}
		if hasPair(w.lossy, x, y) {
			l.Lossy, l.Late = true, 15
		} else if hasPair(w.jittery, x, y) {
			l.Late = 8
		}
		if x != y {
			r.Links = append(r.Links, l)
		}
	}
	if strings.Contains(w.slow, x) {
		r.SyncMicros = 300_000
	}
	if strings.Contains(w.noLog, x) {
		r.LogFault = "input/output error"
	}
	service := protocol.DependencyReport{Type: "cart", Fault: protocol.FaultService}
	if strings.Contains(w.failing, x) {
		service.Error = "refused"
	} else if strings.Contains(w.idleService, x) {
		service.IdleMillis = 3_600_000
	}
	r.Dependencies = append(r.Dependencies, service)
	return r
}

type rig struct {
	*Detector
	names      []string
	at         sharding.Instant
	late       bool              // the leader commits too slowly
	successors []sharding.Member // of the first offer that names any
}

func newRig(names string) *rig {
	r := &rig{Detector: NewDetector(member("a"), Mutations{}), names: strings.Split(names, ""), at: 1e12}
	r.run(world{}, time.Second)
	return r
}

// run returns the conditions at its end.
func (r *rig) run(w world, d time.Duration) string {
	var members []sharding.Member
	for _, x := range r.names {
		members = append(members, member(x))
	}
	for end := r.at.Add(d); r.at < end; r.at = r.at.Add(Interval) {
		for _, x := range r.names {
			if !strings.Contains(w.stopped, x) && !hasPair(w.cut, x, "a") {
				r.Observe(r.at, member(x), w.reportOf(x, r.names))
			}
		}
		r.Evaluate(r.at, members)
		if y := r.Yields(func(sharding.Member) bool { return true }, r.late); y != nil && r.successors == nil {
			r.successors = y.To
		}
	}
	var all []string
	for _, m := range members {
		for _, c := range r.Conditions(m) {
			all = append(all, string(m.Node)+":"+string(c.Fault))
		}
	}
	return strings.Join(all, " ")
}

func TestVerdicts(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes            string
		world            world
		want, successors string
	}{
		"one cut blames one end":            {"abc", world{cut: "bc"}, "c:partition", ""},
		"several blame their common end":    {"abcde", world{cut: "bc bd"}, "b:partition", ""},
		"a cut from the leader":             {"abc", world{cut: "ab"}, "b:partition", "c"},
		"an isolated leader":                {"abc", world{cut: "ab ac"}, "", "bc"},
		"a stopped node has a lease":        {"abc", world{stopped: "b"}, "", ""},
		"most nodes are cut":                {"abcde", world{cut: "bc bd be cd ce de"}, "", ""},
		"a lossy node":                      {"abc", world{lossy: "ba bc"}, "b:packet_loss", ""},
		"a lossy leader":                    {"abc", world{lossy: "ab ac"}, "a:packet_loss", "bc"},
		"a lossy network":                   {"abc", world{lossy: "ab ac bc"}, "", ""},
		"shared loss near the threshold":    {"abc", world{lossy: "bc", jittery: "ab ac"}, "", ""},
		"a cut in a lossy network":          {"abc", world{lossy: "ab ac", cut: "bc"}, "c:partition", ""},
		"a slow disk":                       {"abc", world{slow: "b"}, "b:slow_disk", ""},
		"a slow leader":                     {"abc", world{slow: "a"}, "a:slow_disk", "bc"},
		"but the only one that reaches all": {"abc", world{slow: "a", cut: "bc"}, "a:slow_disk c:partition", ""},
		"most disks are slow":               {"abc", world{slow: "ab"}, "", ""},
		"two dead services":                 {"abc", world{failing: "ab"}, "a:service b:service", ""},
		"one node cannot carry five":        {"abcde", world{failing: "abcd"}, "", ""},
		"idle peers prove nothing":          {"abc", world{failing: "a", idleService: "bc"}, "", ""},
	} {
		r := newRig(tc.nodes)
		assert.Equal(t, tc.want, r.run(tc.world, 8*time.Second), name)
		var successors string
		for _, m := range r.successors {
			successors += string(m.Node)
		}
		assert.Equal(t, tc.successors, successors, name)
	}
}

func TestAFailingRaftLogIsADiskFault(t *testing.T) {
	r := newRig("abc")
	assert.Equal(t, "b:disk_fault", r.run(world{noLog: "b"}, time.Second))
	assert.True(t, r.Conditions(member("b"))[0].OfLog)
	assert.Empty(t, r.run(world{}, time.Second))
}

func TestHysteresis(t *testing.T) {
	r, slow := newRig("abc"), world{slow: "b"}
	assert.Empty(t, r.run(slow, 2*time.Second), "a brief fault")
	assert.Empty(t, r.run(world{}, time.Second))
	episode := func(hold time.Duration) {
		t.Helper()
		r.run(slow, 4*time.Second)
		assert.Equal(t, "b:slow_disk", r.run(world{}, hold-time.Second))
		assert.Empty(t, r.run(world{}, 2*time.Second))
	}
	episode(minHold)
	episode(2 * minHold)
	episode(4 * minHold)
	r.run(world{}, relapseWithin)
	episode(minHold)
}

func TestSharedOutageEndsUnevenly(t *testing.T) {
	r := newRig("abc")
	assert.Empty(t, r.run(world{failing: "abc"}, time.Minute))
	assert.Empty(t, r.run(world{failing: "c"}, 6*time.Second))
	assert.Equal(t, "c:service", r.run(world{failing: "c"}, 6*time.Second))
}

func TestNewLeaderKeepsAConditionUntilItsNodeReports(t *testing.T) {
	r := newRig("abc")
	r.Adopt(r.at, member("b"), protocol.Conditions{{Fault: protocol.FaultSlowDisk}})
	assert.Equal(t, "b:slow_disk", r.run(world{stopped: "b"}, time.Minute))
	assert.Empty(t, r.run(world{}, minHold+time.Second))
}

func TestIsolatedLeaderYieldsUnlessAllAreIsolated(t *testing.T) {
	yields := func(registered ...string) (y *Yield) {
		r, w := newRig("abc"), world{cut: "ab ac bc"}
		for end := r.at.Add(10 * time.Second); r.at < end && y == nil; r.at = r.at.Add(Interval) {
			var members []sharding.Member
			for _, x := range registered {
				members = append(members, member(x))
				r.Observe(r.at, member(x), w.reportOf(x, r.names))
			}
			r.Evaluate(r.at, members)
			y = r.Yields(func(sharding.Member) bool { return true }, false)
		}
		return y
	}
	assert.NotNil(t, yields("a"), "the leases of the others have expired")
	assert.Nil(t, yields("a", "b", "c"), "only probes fail")
}

func TestLeaderWhoseCommitsAreLateYieldsBeforeItsSlowDiskIsConfirmed(t *testing.T) {
	successors := func(late bool, slow string) []sharding.Member {
		r := newRig("abcde")
		r.run(world{}, warmUp)
		r.late = late
		assert.Empty(t, r.run(world{slow: slow}, time.Second))
		return r.successors
	}
	assert.Equal(t, []sharding.Member{member("c"), member("d"), member("e")}, successors(true, "ab"))
	assert.Empty(t, successors(false, "a"))
	assert.Empty(t, successors(true, "b"), "another leader would commit no faster")
}

func TestRetransmissionsAreNoPartition(t *testing.T) {
	r, lossy, cut := newRig("abcde"), world{lossy: "ba bc bd"}, world{lossy: "ba bc bd", cut: "be"}
	assert.Equal(t, "b:packet_loss", r.run(lossy, 3*time.Second))
	assert.Equal(t, "b:packet_loss", r.run(cut, 3*time.Second))
	assert.Equal(t, "b:partition", r.run(cut, 3*time.Second))
	assert.Equal(t, "b:partition", r.run(lossy, minHold-time.Second))
	assert.Equal(t, "b:packet_loss", r.run(lossy, 2*time.Second))
}
