package admission

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/sharding"
)

// Whatever is pushed and promoted, each item leaves exactly once, in its class.
func TestQueueLosesAndRepeatsNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q Queue[int]
		var flows [3]Flow[int]
		var tickets [12]Ticket
		waiting := map[int]Class{}
		pop := func() {
			g, ok := q.Pop()
			require.Equal(t, len(waiting) > 0, ok)
			if ok {
				require.Equal(t, waiting[g.Item], g.Class)
				require.Same(t, &flows[g.Item%3], g.Flow)
				delete(waiting, g.Item)
			}
		}
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			i, class := rapid.IntRange(0, 11).Draw(t, "item"), Class(rapid.IntRange(0, 3).Draw(t, "class"))
			switch was := waiting[i]; {
			case class == 0:
				pop()
			case was == 0:
				require.False(t, q.Promote(&flows[i%3], i, &tickets[i], class))
				q.Push(&flows[i%3], i, &tickets[i], class)
				waiting[i] = class
			default:
				require.Equal(t, class > was, q.Promote(&flows[i%3], i, &tickets[i], class))
				waiting[i] = max(was, class)
			}
			require.Equal(t, len(waiting), q.Len())
		}
		for len(waiting) > 0 {
			pop()
		}
		_, again := q.Tick(10 * ms)
		require.False(t, again)
	})
}

func TestTypesShareTheWorkersByTime(t *testing.T) {
	var q Queue[int]
	var flows [2]Flow[int]
	var tickets [2]Ticket
	var used [2]time.Duration
	cost := [2]time.Duration{ms / 10, 5 * ms}
	for i := range flows {
		q.Push(&flows[i], i, &tickets[i], Caller)
	}
	for range 10_000 {
		g, _ := q.Pop()
		g.Flow.Charge(cost[g.Item])
		used[g.Item] += cost[g.Item]
		q.Push(g.Flow, g.Item, &tickets[g.Item], Caller)
	}
	assert.InEpsilon(t, used[0], used[1], 0.01)
}

func TestSuspendedProcessIsNotCongested(t *testing.T) {
	var q Queue[int]
	var f Flow[int]
	var tickets [10]Ticket
	for i := range tickets {
		q.Push(&f, i, &tickets[i], Caller)
	}
	q.Pop()
	q.Tick(2 * time.Second)
	assert.Zero(t, q.Wait(&f, Caller))
	q.Pop()
	q.Tick(time.Second)
	assert.Equal(t, 8*time.Second, q.Wait(&f, Caller), "ticks that keep coming late are a sign of overload")
}

func TestPlacesThatHangExpire(t *testing.T) {
	l := NewServiceLimit(4, 256)
	hung := l.Take(Background, 4)
	assert.False(t, l.admits(Background))
	assert.True(t, l.admits(Caller), "background work cannot keep callers out")
	l.tick(minServiceHold)
	l.tick(minServiceHold)
	assert.True(t, l.admits(Background))
	l.Release(hung)
	assert.Zero(t, l.Held())
}

func TestPlacesOutlastTheTarget(t *testing.T) {
	l := NewServiceLimit(4, 256)
	l.Expect(0)
	l.trial.target = 1600 * time.Millisecond
	l.Observe(1, Place{units: 1, load: 1}, 0, 100*time.Millisecond)
	l.Take(Caller, 64)
	for range l.target / (10 * time.Millisecond) {
		l.tick(10 * time.Millisecond)
	}
	assert.Equal(t, 64, l.Held(), "the limit would admit as much again")
}

// Calls with few turns return first. Their latency says little while most of the turns are still in a large call.
func TestSmallCallsAloneDoNotSetTheSize(t *testing.T) {
	l := NewServiceLimit(4, 256)
	l.Expect(0)
	start := sharding.Instant(time.Hour)
	l.Observe(start, Place{units: 1, load: 1}, 0, 100*time.Millisecond)
	l.Observe(start.Add(windowLength), Place{units: 1, load: 1}, 0, 100*time.Millisecond)
	l.completed += 100
	size := l.Size()
	for i := range 3 {
		l.Observe(start.Add(time.Duration(2+i)*windowLength), Place{units: 1, load: 20}, 0, 200*time.Millisecond)
	}
	assert.Equal(t, 100*time.Millisecond, l.latency)
	assert.Equal(t, size, l.Size())
	l.Observe(start.Add(5*windowLength), Place{units: 17, load: 20}, 0, 500*time.Millisecond)
	assert.Greater(t, l.latency, 400*time.Millisecond)
}

func TestStoreThatCommitsNothingLetsReadersIn(t *testing.T) {
	l := NewStoreLimit()
	for waited := time.Duration(0); waited < storeOutage; waited += minHold {
		l.Take(Caller, l.Size())
		require.False(t, l.admits(Caller))
		l.tick(minHold)
	}
	l.Take(Caller, l.Size())
	assert.True(t, l.admits(Caller))
}

func TestBacklogPredictsFromTheMessagesThatLeave(t *testing.T) {
	for _, start := range []Millis{1, math.MaxUint32 - 3000} {
		var b Backlog
		first := uint32(math.MaxUint32 - 5)
		assert.Zero(t, b.Wait(start, 1, first))
		assert.Zero(t, b.Wait(start+2000, 500, first), "a turn that hangs")
		assert.Zero(t, b.Wait(start+2100, 490, first+10), "too early to tell")
		for n := uint32(30); n < 1000; n += 10 {
			assert.InEpsilon(t, 5*time.Second, b.Wait(start+2000+Millis(10*n), 500, first+n), 0.05)
		}
	}
}

func TestProcessorsAdmitConnectionsGradually(t *testing.T) {
	var p Processors
	now := sharding.Instant(time.Hour)
	admitted := func(delay time.Duration) (n int) {
		now = now.Add(20*ms + delay)
		for p.Observe(now, delay); n < 1000 && p.Admit(now); {
			n++
		}
		return n
	}
	for _, step := range []struct {
		delay time.Duration
		want  int
	}{
		{200 * ms, 1000}, {0, 1000}, {200 * ms, 1000}, {100 * ms, 0}, {0, 1}, {0, 2}, {0, 4}, {60 * ms, 0}, {0, 1},
	} {
		require.Equal(t, step.want, admitted(step.delay))
	}
	now = now.Add(congestedFor)
	assert.Equal(t, 1000, admitted(0))
	assert.Equal(t, 1000, admitted(100*ms), "a new peak")
}

func TestRefusalTexts(t *testing.T) {
	assert.Equal(t, 1043*ms, TypeWait(TypeRefusal(1043*ms)))
	for _, text := range []string{EntityRefusal(time.Second, 3), Expired, typeWait + "x", typeWait + "-1s"} {
		assert.True(t, IsRefusal(text))
		assert.Zero(t, TypeWait(text))
	}
	assert.False(t, IsRefusal("deadline"))
}
