//go:build linux

package fleet

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

// rounds gives how often a story repeats its change.
func rounds(short, all int) int {
	if *long {
		return all
	}
	return short
}

// found starts machines at once, and waits until they are a cluster that serves.
func (f *fleet) found(names ...string) (out []*machine) {
	f.t.Helper()
	for _, name := range names {
		out = append(out, f.add(name))
	}
	f.startAll("the founding", out)
	return out
}

// startAll starts machines that have no process, each at a new address, and waits until they serve.
func (f *fleet) startAll(what string, machines []*machine) {
	f.t.Helper()
	for _, m := range machines {
		m.plug()
		m.publish() // first: the name has all addresses before the first process asks
	}
	for _, m := range machines {
		m.start()
	}
	f.awaitServing(what, time.Now(), arrival+election+lapse, machines...)
}

// All machines end and come back at once, with their names and disks, at addresses that nobody has heard of: pods that
// are scheduled anew, a site whose power was gone.
func TestAllAtNewAddresses(t *testing.T) {
	f := newFleet(t)
	machines := f.found([]string{"a", "b", "c", "d", "e"}[:rounds(3, 5)]...)
	l := f.startLoad()
	var ends []span
	for round := range rounds(2, 10) {
		l.progress(200)
		how := []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[round%2]
		from := time.Now()
		logged := map[*machine]int{}
		for _, m := range machines {
			logged[m] = len(m.log())
			m.signal(how)
		}
		for _, m := range machines {
			code, want := m.awaitEnd(), 0
			// No node is left to take a tell that was accepted at the last moment, and the exit code must say so.
			if strings.Contains(m.log()[logged[m]:], "drover: the shutdown lost ") {
				want = 1
			}
			if how == syscall.SIGTERM {
				assert.Equal(t, want, code, "exit code of %s after SIGTERM", m.name)
			}
			m.unplug()
		}
		t.Logf("round %d: all ended after %s (%s)", round+1, time.Since(from).Round(10*time.Millisecond), how)
		f.startAll(fmt.Sprintf("round %d: all are back at new addresses", round+1), machines)
		// What was taken just before may have waited for a node that ended as well.
		ends = append(ends, span{from.Add(-time.Second), time.Now()})
	}
	l.progress(200)
	l.judge(ends...)
}

// Machines are replaced one by one, in order, until none of the first is left, as an autoscaler does it, or an update
// of their image. A new one has another name, another address and an empty disk. Nobody waits for more than that it is
// ready.
func TestOneByOne(t *testing.T) {
	for _, order := range []struct {
		name       string
		startFirst bool
	}{{"EndThenStart", false}, {"StartThenEnd", true}} {
		t.Run(order.name, func(t *testing.T) {
			f := newFleet(t)
			machines := f.found([]string{"a0", "b0", "c0", "d0", "e0"}[:rounds(3, 5)]...)
			l := f.startLoad()
			l.progress(200)
			for i, old := range machines {
				next := f.add(strings.Replace(old.name, "0", "1", 1))
				if order.startFirst {
					f.join(next, append(slices.Clone(machines), next))
				}
				f.retire(old)
				rest := slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return m == old })
				if order.startFirst {
					rest = append(rest, next)
				}
				f.awaitServing(old.name+" has ended", time.Now(), election+lapse, rest...)
				if !order.startFirst {
					f.join(next, append(rest, next))
				}
				machines[i] = next
				l.progress(100)
			}
			l.judge()
		})
	}
}

// join starts a new machine beside those that are there.
func (f *fleet) join(m *machine, all []*machine) {
	f.t.Helper()
	m.plug()
	m.publish()
	m.start()
	f.awaitServing(m.name+" has started", time.Now(), arrival+election+lapse, all...)
}

// retire ends a machine in order, and takes it away.
func (f *fleet) retire(m *machine) {
	f.t.Helper()
	from := time.Now()
	m.signal(syscall.SIGTERM)
	assert.Equal(f.t, 0, m.awaitEnd(), "exit code of %s after SIGTERM", m.name)
	f.t.Logf("%s ended after %s", m.name, time.Since(from).Round(10*time.Millisecond))
	m.unplug()
}

// One coordinator more than raft.bootstrap_expect starts at any moment of the founding. Whatever it finds, there is
// one cluster, all are in it, and it has one leader.
func TestOneMoreAtTheFounding(t *testing.T) {
	need(t)
	s := *seed
	if s == 0 {
		s = seeded.N[uint64](1 << 32)
	}
	t.Logf("moments of -fleet.seed=%d", s)
	r := rand.New(rand.NewPCG(s, 0))
	failed := 0
	for round := range rounds(5, 100) {
		plan := drawFounding(r, round%2 == 0)
		if t.Run(fmt.Sprint("Round", round+1), func(t *testing.T) { oneMore(t, plan) }) {
			continue
		}
		if failed++; failed == 5 {
			t.Fatalf("5 of %d rounds have failed: the others would say no more", round+1)
		}
	}
}

// arriving is a machine of a founding: when its process starts, and how much later the name has its address. Where a
// service finds its pods by looking, each of them sees others for a while.
type arriving struct {
	name       string
	start, lag time.Duration
}

// foundingTakes is about how long the first three need; the moments lie within it.
const foundingTakes = 2 * time.Second

// drawFounding lets three machines start together, or nearly so, and the fourth at any time. Names decide where
// nothing else does, so that of the fourth is the first one, or any.
func drawFounding(r *rand.Rand, first bool) []arriving {
	names := []string{"d", "c", "b", "a"}
	if !first {
		r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	}
	apart, lag := time.Duration(r.IntN(3))*300*time.Millisecond, time.Duration(r.IntN(3))*500*time.Millisecond
	var plan []arriving
	for _, name := range names {
		plan = append(plan, arriving{
			name:  name,
			start: time.Duration(r.Int64N(int64(apart) + 1)),
			lag:   time.Duration(r.Int64N(int64(lag) + 1)),
		})
	}
	plan[3].start = time.Duration(r.Int64N(int64(foundingTakes)))
	return plan
}

func oneMore(t *testing.T, plan []arriving) {
	f := newFleet(t)
	type step struct {
		at time.Duration
		do func()
	}
	var machines []*machine
	var steps []step
	for _, a := range plan {
		m := f.add(a.name)
		m.plug()
		machines = append(machines, m)
		steps = append(steps, step{a.start, m.start}, step{a.start + a.lag, m.publish})
		t.Logf("%s starts at %s, and the name has its address %s later", a.name,
			a.start.Round(time.Millisecond), a.lag.Round(time.Millisecond))
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })

	clusters := map[string][]string{} // that there have ever been, and who was in them
	look := func() {
		for _, m := range machines {
			if id := m.clusterID(); id != "" && !slices.Contains(clusters[id], m.name) {
				clusters[id] = append(clusters[id], m.name)
			}
		}
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for begin := time.Now(); len(steps) > 0; <-tick.C {
		for len(steps) > 0 && time.Since(begin) >= steps[0].at {
			steps[0].do()
			steps = steps[1:]
		}
		look()
	}
	complete := time.Now()
	bound := time.Duration(float64(arrival+election+lapse) * *slow)
	err := serving(machines)
	for ; err != nil && !errors.Is(err, errEnded) && time.Since(complete) < bound; <-tick.C {
		look()
		err = serving(machines)
	}
	took := time.Since(complete).Round(10 * time.Millisecond)
	look()
	require.NoError(t, err, "the four are no cluster after %s; clusters, and who was in them: %v", took, clusters)
	require.Len(t, clusters, 1, "clusters, and who was in them")
	for id, members := range clusters {
		require.Len(t, members, len(machines), "who remembers cluster %s", id)
	}
	t.Logf("they are one cluster %s after the last step", took)
	f.requireOneFounding(machines)
}

// requireOneFounding compares the first entries of the logs, which hold the first voters. raft tells entries apart by
// index and term alone. So a server that founded a cluster of its own, and was taken into another one before it led,
// goes on with its own log, and nothing else shows it.
func (f *fleet) requireOneFounding(machines []*machine) {
	f.t.Helper()
	foundings := map[string][]string{}
	for _, m := range machines {
		f.eventually(m.name+" has a log", patience, func() error { // which it may get after the others serve
			first, err := m.firstEntry()
			if err == nil {
				foundings[string(first)] = append(foundings[string(first)], m.name)
			}
			return err
		})
	}
	require.Len(f.t, foundings, 1, "first entries of the logs, and who has them")
}

// The disk of each node in turn fills up, and hangs, and is mended. The others go on, and so does the node itself once
// it can write: without a restart, and without a hand. The leader comes first, as long as its turn has not been.
func TestDisks(t *testing.T) {
	f := newFleet(t)
	var machines []*machine
	for _, name := range []string{"a", "b", "c"} {
		machines = append(machines, f.addWithDisk(name))
	}
	f.startAll("the founding", machines)
	l := f.startLoad()
	var faults []span
	for _, trouble := range []struct {
		name        string
		begin, mend func(*disk) error
	}{
		{"full", (*disk).fill, (*disk).room},
		{"hanging", (*disk).hang, (*disk).thaw},
	} {
		left := slices.Clone(machines)
		for range rounds(1, len(machines)) {
			l.progress(200)
			struck := f.leading(machines)
			if !slices.Contains(left, struck) {
				struck = left[0]
			}
			left = slices.DeleteFunc(left, func(m *machine) bool { return m == struck })
			others := slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return m == struck })

			what := fmt.Sprintf("the disk of %s is %s", struck.name, trouble.name)
			from := time.Now()
			require.NoError(t, trouble.begin(struck.disk))
			f.endure(what, time.Now(), election+lapse, others...)
			require.NoError(t, trouble.mend(struck.disk))
			f.awaitServing("the disk of "+struck.name+" is mended", time.Now(), election+lapse, machines...)
			faults = append(faults, span{from.Add(-time.Second), time.Now()})
			require.NotContains(t, struck.log(), "panic")
			require.Equal(t, 1, struck.starts)
		}
	}
	l.progress(200)
	l.judge(faults...)
}
