package admission

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

var (
	workloads = flag.Int("admission.workloads", defaultWorkloads,
		"the number of workloads that the property tests draw; those of overload use the first quarter")
	firstSeed = flag.Uint64("admission.seed", 0, "the seed of the first workload")
)

const defaultWorkloads = 100

// isDefaultSample reports whether stricter bounds apply, which these few workloads are known to meet.
//
// The general bounds are for -admission.workloads=6000, taken together. A few workloads cause most of the losses, so a
// part of that sample can miss them.
func isDefaultSample() bool { return *firstSeed == 0 && *workloads == defaultWorkloads }

// workload is a resource, and the shape of the load that it gets.
type workload struct {
	seed                 uint64
	resource             resource
	isStore              bool
	nodes, calls         int
	timeout, callTimeout time.Duration
	hot                  float64       // the share of the jobs that go to the hot entities
	state                time.Duration // see source.state; of those entities
	hotEntities          int           // on each node
	keys                 int           // shard keys
	skewed               bool          // one tenant has most of the load
	utilization          float64
	shape                string
	step                 time.Duration // by which the delay rises in the shape "step"
}

func (w workload) String() string { type fields workload; return fmt.Sprintf("%+v", fields(w)) }

// latency returns the time that a slow job takes without load.
func (w workload) latency() time.Duration {
	r := w.resource
	return time.Duration((1+r.jitter)*float64(r.cost+r.wait)) + r.overhead + r.delay + w.state + w.step
}

func drawWorkload(seed uint64) workload {
	random := rand.New(rand.NewPCG(seed, 1))
	between := func(low, high time.Duration) time.Duration { // evenly on a logarithmic scale
		return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), random.Float64()))
	}
	sometimes := func(low, high time.Duration) time.Duration { return oneOf(random, 0, between(low, high)) }
	w := workload{
		seed: seed, isStore: random.IntN(4) == 0, nodes: oneOf(random, 1, 1, 1, 3, 5),
		calls:       oneOf(random, 4, 4, 4, 1, 32),
		utilization: 0.1 + 0.85*random.Float64(), shape: oneOf(random, "steady", "bursts", "idle", "ramp", "step"),
	}
	r := &w.resource
	r.servers, r.jitter = oneOf(random, 1, 1, 4, 16, 64), oneOf(random, 0, 0.2, 0.9)
	r.cost = time.Duration(r.servers) * between(ms/2, 20*ms)
	r.overhead, r.delay = sometimes(ms/10, 20*ms), sometimes(ms, 300*ms)
	if w.isStore {
		w.calls = oneOf(random, 0, 1, 4)
		r.delay, r.cost = sometimes(ms, 3*time.Second), min(r.cost, 20*ms)/4
	} else {
		r.slow, r.sequential = oneOf(random, 0, 0, 0.1), random.IntN(5) == 0
		if !r.sequential && random.IntN(3) > 0 {
			r.wait, r.waiters = between(ms, 10*time.Second), oneOf(random, 0, 0, 0.01, 0.2)
		}
		if r.wait < 10*ms && random.IntN(3) == 0 {
			w.hot, w.state = oneOf(random, 0.2, 0.5, 1), sometimes(10*ms, 500*ms)
		}
	}
	if w.shape == "step" {
		w.step = between(20*ms, 2*time.Second)
	}
	w.timeout = max(oneOf(random, time.Second, 2*time.Second, 5*time.Second, 30*time.Second), w.latency()*5/2)
	w.callTimeout = max(5*time.Second, w.latency()*3/2)
	w.keys = oneOf(random, 0, 0, 1, 5, 100)
	w.skewed, w.hotEntities = random.IntN(3) == 0, oneOf(random, 1, 1, 3, 8)
	return w
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// start returns a model of the workload, and a function that sets the total rate of its sources.
func (w workload) start(unlimited bool) (m *model, r *resource, setRate func(float64)) {
	m, r = newModel(w.seed), &w.resource
	m.unlimited = unlimited
	for range w.nodes {
		n, f := m.node(r), stored()
		n.calls, n.callTimeout = w.calls, w.callTimeout
		if !w.isStore {
			f.Service = NewServiceLimit(w.calls, callTurns, w.callTimeout)
		}
		spread, hot := m.source(n, f, Caller, 0), m.source(n, f, Caller, 0)
		spread.timeout, hot.timeout = w.timeout, w.timeout
		spread.keys, spread.skewed = w.keys, w.skewed
		hot.state = w.state
		for range w.hotEntities {
			hot.hot = append(hot.hot, &entity{from: hot})
		}
	}
	return m, r, func(rate float64) {
		for i, s := range m.sources {
			s.rate = rate / float64(w.nodes) * [...]float64{1 - w.hot, w.hot}[i%2]
		}
	}
}

// period is long enough for a queue to form, or a limit to adapt.
func (w workload) period() time.Duration { return max(3*time.Second, 5*w.latency(), w.timeout/3) }

// play offers the workload in its shape, and waits for all answers. Without admission, it only has to tell whether
// all jobs are in time.
func (w workload) play(rate float64, unlimited bool) tally {
	m, r, setRate := w.start(unlimited)
	m.stopIfLate = unlimited
	for i := 0; i < 4 && !m.stopped; i++ {
		switch setRate(rate); w.shape {
		case "bursts":
			setRate(rate / 20)
			for k := range int(rate * min(w.timeout, w.period()).Seconds() / 2) {
				m.offer(m.sources[2*(k%w.nodes)+int(math.Floor(w.hot))])
			}
		case "idle":
			setRate(rate * float64(1-i%2))
		case "ramp":
			setRate(rate * [...]float64{0.02, 1, 0.3, 1}[i])
		case "step":
			r.delay += w.step * time.Duration([...]int{0, 1, 0, -1}[i])
		}
		m.pass(w.period())
	}
	setRate(0)
	m.pass(w.timeout)
	return m.total()
}

// upperBound returns a rate that the workload's resource cannot exceed.
func (w workload) upperBound() float64 {
	r := w.resource
	if r.slow > 0 {
		r.cost = time.Duration(float64(r.cost) * (r.slow + (1-r.slow)/100))
	}
	rate := r.capacity()
	if !w.isStore {
		rate = min(rate, float64(w.nodes*w.calls*callTurns)/max(r.wait/2+r.delay, ms).Seconds())
	}
	return min(rate, 20_000/w.period().Seconds())
}

// rateBelowCapacity returns a rate that is served in time without admission, with 15 % to spare.
func (w workload) rateBelowCapacity() float64 {
	rate := w.utilization * w.upperBound()
	for without := w.play(rate, true); without.inTime < without.offered; without = w.play(rate, true) {
		rate *= 0.7
	}
	return rate / 1.15
}

// A workload that is served in time without admission, with 15 % of its rate to spare, is served with it. A few lose
// more than 1 %: before a limit has seen its first slow commands, it cannot tell them from a queue.
func TestAdmissionRefusesNothingBelowCapacity(t *testing.T) {
	var all tally
	missed, n := 0, 0
	for seed := *firstSeed; seed < *firstSeed+uint64(*workloads); seed++ {
		w := drawWorkload(seed)
		rate := w.rateBelowCapacity()
		with := w.play(rate, false)
		if with.inTime < with.offered && w.play(rate, true).inTime < with.offered {
			continue
		}
		all.offered, all.inTime, n = all.offered+with.offered, all.inTime+with.inTime, n+1
		if float64(with.inTime) < 0.99*float64(with.offered) {
			missed++
			t.Logf("%.0f/s of %v: %+v", rate, w, with)
		}
	}
	t.Logf("%d of %d jobs were in time; %d of %d workloads lost more than 1 %%", all.inTime, all.offered, missed, n)
	assert.GreaterOrEqual(t, float64(all.inTime), 0.998*float64(all.offered))
	assert.GreaterOrEqual(t, float64(n-missed), 0.985*float64(n))
	if isDefaultSample() {
		assert.GreaterOrEqual(t, float64(all.inTime), 0.999*float64(all.offered))
		assert.Zero(t, missed)
	}
}

// capacity returns the highest steady rate that is served in time without admission, within 5 %. ok is false if that
// rate is too high to simulate.
func (w workload) capacity() (rate float64, ok bool) {
	serves := func(rate float64) bool {
		m, _, setRate := w.start(true)
		setRate(rate)
		m.pass(2 * w.period())
		m.stopIfLate = true
		m.run(max(4*w.period(), time.Duration(300/rate*1e9)))
		t := m.total()
		return t.late == 0 && float64(t.inTime) > 0.97*float64(t.offered)
	}
	for rate = w.upperBound(); !serves(rate); {
		rate *= 0.95
	}
	return rate, rate < 19_000/w.period().Seconds()
}

// overload offers three times the capacity, and returns the share of the capacity that is served in time. ok is as for
// capacity.
func (w workload) overload() (goodput float64, jobs tally, ok bool) {
	w.step = 0
	capacity, ok := w.capacity()
	if !ok {
		return 0, tally{}, false
	}
	m, _, setRate := w.start(false)
	setRate(3 * capacity)
	m.pass(6*w.period() + w.timeout)
	measured := max(4*w.period(), time.Duration(1000/capacity*1e9))
	m.run(measured)
	return float64(m.total().inTime) / measured.Seconds() / capacity, m.total(), true
}

// Each of these workloads needs a rule of the law that the default sample does not.
func TestGoodputOfRareWorkloads(t *testing.T) {
	for seed, rule := range map[uint64]string{
		405:  "a backlog that lasts for two timeouts shows saturation",
		1453: "a saturated resource's own latency is at most twice the unloaded one",
	} {
		goodput, _, _ := drawWorkload(seed).overload()
		assert.GreaterOrEqual(t, goodput, 0.85, rule)
	}
}

// 95 % of the workloads keep 85 % of their capacity. Most of the others have a timeout hardly above their latency.
func TestGoodputAtThreeTimesTheCapacity(t *testing.T) {
	worst, sum, missed, n := math.Inf(1), 0.0, 0, 0
	for seed := *firstSeed; seed < *firstSeed+uint64(*workloads/4); seed++ {
		w := drawWorkload(seed)
		goodput, jobs, ok := w.overload()
		if !ok {
			continue
		}
		worst, sum, n = min(worst, goodput), sum+min(goodput, 1), n+1
		if goodput < 0.85 {
			missed++
			t.Logf("%.2f of %v: %+v", goodput, w, jobs)
		}
	}
	t.Logf("goodput of %d workloads: mean %.3f, lowest %.2f, %d below 0.85", n, sum/float64(n), worst, missed)
	assert.GreaterOrEqual(t, float64(n-missed), 0.95*float64(n))
	assert.GreaterOrEqual(t, sum/float64(n), 0.93)
}

// A loud tenant offers three times the capacity, either steadily or as one batch with a long timeout. The
// count includes the first seconds, in which the limit tries more concurrency and the quiet tenant can be late.
func TestQuietTenantIsServedBesideALoudOne(t *testing.T) {
	var all, lasting tally
	for seed := *firstSeed; seed < *firstSeed+uint64(*workloads/4); seed++ {
		w := drawWorkload(seed)
		w.step, w.hot, w.state = 0, 0, 0
		w.timeout = max(w.timeout, 2*time.Second, 10*w.latency())
		capacity, ok := w.capacity()
		if !ok {
			continue
		}
		served, later := w.playTenants(capacity)
		lasting.inTime, lasting.late = lasting.inTime+later.inTime, lasting.late+later.failed()
		all.offered, all.inTime = all.offered+served.inTime+served.failed(), all.inTime+served.inTime
		if served.failed() > served.inTime/100 {
			t.Logf("%.0f/s of %v: %+v", capacity, w, served)
		}
	}
	t.Logf("%d of %d quiet jobs were served in time", all.inTime, all.offered)
	assert.GreaterOrEqual(t, float64(all.inTime), 0.98*float64(all.offered))
	t.Logf("in the second half, %d were and %d were not", lasting.inTime, lasting.late)
	assert.GreaterOrEqual(t, float64(lasting.inTime), 0.98*float64(lasting.inTime+lasting.late))
	if isDefaultSample() {
		assert.LessOrEqual(t, lasting.late, lasting.inTime/100)
	}
}

// playTenants returns how the quiet tenants fare beside loud ones, in all and in the second half of the time.
func (w workload) playTenants(capacity float64) (all, later tally) {
	m, _, _ := w.start(false)
	var quiet []*source
	for i := range w.nodes {
		loud, q := m.sources[2*i], m.sources[2*i+1]
		loud.tenant, q.tenant, q.hot, q.rate = 1, 2, nil, capacity/20/float64(w.nodes)
		loud.keys = 0
		quiet = append(quiet, q)
	}
	m.pass(w.period())
	for i := range w.nodes {
		loud := m.sources[2*i]
		if w.seed%2 == 0 {
			loud.rate = 3 * capacity / float64(w.nodes)
			continue
		}
		loud.timeout = 30 * w.period()
		for range int(capacity*10*w.period().Seconds()) / w.nodes {
			m.offer(loud)
		}
	}
	m.sources = quiet
	m.pass(5 * w.period())
	first := m.total()
	m.pass(5 * w.period())
	all = m.total()
	return all, tally{inTime: all.inTime - first.inTime, late: all.failed() - first.failed()}
}
