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
			w := Work{Tenant: Tenant(i % 4)}
			switch was := waiting[i]; {
			case class == 0:
				pop()
			case was == 0:
				require.False(t, q.Promote(&flows[i%3], i, &tickets[i], class, w))
				q.Push(&flows[i%3], i, &tickets[i], class, w)
				waiting[i] = class
			default:
				require.Equal(t, class > was, q.Promote(&flows[i%3], i, &tickets[i], class, w))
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
		q.Push(&flows[i], i, &tickets[i], Caller, Work{})
	}
	for range 10_000 {
		g, _ := q.Pop()
		g.Flow.Charge(cost[g.Item])
		used[g.Item] += cost[g.Item]
		q.Push(g.Flow, g.Item, &tickets[g.Item], Caller, Work{})
	}
	assert.InEpsilon(t, used[0], used[1], 0.01)
}

func TestSuspendedProcessIsNotOverloaded(t *testing.T) {
	var q Queue[int]
	var f Flow[int]
	var tickets [10]Ticket
	for i := range tickets {
		q.Push(&f, i, &tickets[i], Caller, Work{})
	}
	q.Pop()
	q.Tick(2 * time.Second)
	assert.Zero(t, f.Wait(Caller, 0))
	q.Pop()
	q.Tick(time.Second)
	assert.Equal(t, 8*time.Second, f.Wait(Caller, 0), "ticks that keep coming late are a sign of overload")
}

func TestTenantsTakeTurns(t *testing.T) {
	var q Queue[int]
	var f Flow[int]
	tenants := []Tenant{1, 1, 1, 2, 0, 2, 0}
	tickets := make([]Ticket, len(tenants))
	for i, tenant := range tenants {
		q.Push(&f, i, &tickets[i], Caller, Work{Tenant: tenant})
	}
	assert.Equal(t, 4, f.lines[Caller].ahead(3), "a new tenant waits for one item of each")
	assert.Equal(t, 7, f.lines[Caller].ahead(1))
	var order []int
	for g, ok := q.Pop(); ok; g, ok = q.Pop() {
		order = append(order, g.Item)
	}
	assert.Equal(t, []int{0, 3, 4, 6, 1, 5, 2}, order)
}

func TestWorkThatHangsDoesNotBlockAService(t *testing.T) {
	var q Queue[int]
	f := Flow[int]{Service: NewServiceLimit(4, 256, 5*time.Second)}
	var tickets [2]Ticket
	f.Service.Take(4)
	q.Push(&f, 0, &tickets[0], Background, Work{})
	assert.False(t, q.Ready())
	q.Push(&f, 1, &tickets[1], Caller, Work{})
	g, _ := q.Pop()
	assert.Equal(t, 1, g.Item, "background work cannot keep callers out")
	for range minOverdue / (10 * ms) {
		q.Tick(10 * ms)
	}
	assert.True(t, q.Ready())
}

func TestStoreThatCommitsNothingLetsReadersIn(t *testing.T) {
	var q Queue[int]
	f := Flow[int]{Store: q.AddStore()}
	var ticket Ticket
	f.Store.Take(10 * storeFloor)
	q.Push(&f, 0, &ticket, Caller, Work{})
	assert.False(t, q.Ready())
	for range minOverdue / (10 * ms) {
		q.Tick(10 * ms)
	}
	assert.True(t, q.Ready())
}

func TestBacklogPredictsFromTheMessagesThatLeave(t *testing.T) {
	for _, start := range []Millis{1, math.MaxUint32 - 3000} {
		var b Backlog
		first := uint32(math.MaxUint32 - 5)
		assert.Zero(t, b.Wait(start, 1, first, 0, 0))
		assert.Zero(t, b.Wait(start+2000, 500, first, 0, 0), "a turn that hangs")
		assert.Zero(t, b.Wait(start+2100, 490, first+10, 0, 0), "too early to tell")
		for n := uint32(30); n < 1000; n += 10 {
			assert.InEpsilon(t, 5*time.Second, b.Wait(start+2000+Millis(10*n), 500, first+n, 0, 0), 0.05)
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
	now = now.Add(saturatedFor)
	assert.Equal(t, 1000, admitted(0))
	assert.Equal(t, 1000, admitted(100*ms), "a new peak")
}

func TestWorkersThatHangDoNotBlockTheirType(t *testing.T) {
	var q Queue[int]
	f := Flow[int]{Workers: NewWorkerLimit(2, 2, 100)}
	f.Workers.saturated = true
	var ticket Ticket
	q.Push(&f, 0, &ticket, Caller, Work{})
	assert.False(t, q.Ready())
	for range minOverdue / (10 * ms) {
		q.Tick(10 * ms)
	}
	assert.True(t, q.Ready())
}
