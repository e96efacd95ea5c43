package loadmeter

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
)

// busiest gives a server 25 responses a second, and returns the figures of the window in which it seemed busiest.
func busiest(seconds int, check time.Duration, took func() time.Duration) (most protocol.TypeLoad) {
	var r Responses
	var s Saturation
	now := time.Unix(0, 0)
	for second := range seconds {
		r.AddCheck(check)
		for range 25 {
			now = now.Add(40 * time.Millisecond)
			r.Add(now.Add(-took()), now, false)
		}
		s.Add(r.Take(time.Second))
		if l := s.Load(); second > 2*saturationWindow && l.Busy >= most.Busy {
			most = l
		}
	}
	return most
}

func TestOnlyAQueueIsSaturation(t *testing.T) {
	const ms = time.Millisecond
	random := rand.New(rand.NewPCG(1, 2))
	fixed := func(d time.Duration) func() time.Duration { return func() time.Duration { return d } }
	either := func(a, b time.Duration) func() time.Duration {
		return func() time.Duration { return []time.Duration{a, b}[random.IntN(2)] }
	}
	for name, took := range map[string]func() time.Duration{
		"until their timeout": fixed(25 * time.Second),
		"until a rare event":  func() time.Duration { return time.Duration(random.ExpFloat64() * 10e9) },
		"until a common one":  func() time.Duration { return time.Duration(random.ExpFloat64() * 0.5e9) },
		"among other calls":   either(ms, time.Second),
	} {
		assert.Less(t, busiest(1800, ms, took).Busy, uint32(100_000), "long polls %s", name)
	}
	for name, l := range map[string]protocol.TypeLoad{
		"the health check waits too":        busiest(30, 3*time.Second, fixed(3*time.Second)),
		"the health check bypasses it":      busiest(30, ms, fixed(time.Second)),
		"it has long polls and a check":     busiest(30, time.Second, either(time.Second, 25*time.Second)),
		"its requests differ in their cost": busiest(30, time.Second, either(time.Second, 4*time.Second)),
	} {
		assert.InDelta(t, 1e6, l.Busy, 5e4, "a queue: %s", name)
		assert.InDelta(t, 2e6, l.Service+l.Delay, 1e6, "a queue: %s", name)
	}
}

func TestAServerThatHangsFails(t *testing.T) {
	// failsAfter returns after how many seconds of silence the requests count as failures.
	failsAfter := func(age time.Duration, responses ...time.Duration) (seconds int) {
		var r Responses
		for _, took := range responses {
			r.Begin()
			r.End(took, true)
		}
		r.Take(age)
		for range hungCount {
			r.Begin()
		}
		for p := (Period{}); p.Failed == 0 && seconds < 1000; seconds++ {
			p, _ = r.Take(time.Second)
		}
		r.End(time.Second, false)
		p, _ := r.Take(time.Second)
		assert.Zero(t, p.Failed, "too few are waiting")
		return seconds
	}
	assert.Equal(t, 3, failsAfter(time.Hour, time.Millisecond))
	assert.Equal(t, 181, failsAfter(time.Hour, 90*time.Second, time.Millisecond), "it has long polls")
	assert.Equal(t, 60, failsAfter(0, time.Millisecond), "it may have long polls")
	assert.Equal(t, 60, failsAfter(time.Hour), "it has had no request")
}
