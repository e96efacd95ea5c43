package entity

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/latency"
	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func TestSizesOfCellAndCall(t *testing.T) {
	if unsafe.Sizeof(uintptr(0)) != 8 {
		t.Skip("the sizes are those of 64-bit platforms")
	}
	assert.EqualValues(t, 160, unsafe.Sizeof(cell{}))
	assert.EqualValues(t, 64, unsafe.Sizeof(call{}))
}

// settle waits until the pool has started a worker for each entity that can run.
func settle() {
	bubble.Sleep(time.Second)
	synctest.Wait()
}

func values(list []Outlier) (out []string) {
	for _, o := range list {
		out = append(out, fmt.Sprint(o.ID, "=", o.Value))
	}
	return out
}

// The backlog is exact for entities that hang in the middle of a chunk, wait in Later, or have no lease.
func TestBacklogOfEntitiesThatDoNotMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, sharding.Options[msg, int]{})
		w.start(1, 1)
		w.Start(2, 1) // without a lease
		w.Hold()
		for i := range 100 {
			w.send(1, 1, "hung", msg{Do: map[int]string{9: "block"}[i]})
		}
		for i := range 30 {
			w.send(1, 1, "later", msg{Do: map[int]string{2: "later"}[i]})
		}
		w.send(2, 1, "parked", msg{})
		w.send(1, 1, "done", msg{})
		assert.Equal(t, 132, w.Backlog())
		w.Release()
		settle()
		w.now.Add(int64(3 * time.Second))

		assert.Equal(t, 90+27+1, w.Report().Backlog)
		o := w.Outliers()
		assert.Equal(t, []string{"hung=90", "later=27", "parked=1"}, values(o.Backlogged))
		assert.Equal(t, []string{"hung=3000000000", "later=3000000000"}, values(o.Slowest))
		assert.Equal(t, Mailbox{Backlog: 90, Turn: 3 * time.Second}, w.Mailbox(1, "hung"))
		assert.Equal(t, Mailbox{Backlog: 1, Paused: true}, w.Mailbox(2, "parked"))
		assert.Zero(t, w.Mailbox(1, "done"))
		assert.Len(t, w.shards.get(1).depth.listed, 2, "an entity without a backlog is not visited")

		w.Kill(2, 1)
		close(w.gate)
		(<-w.later)(0, nil)
		settle()
		assert.Zero(t, w.Backlog())
		assert.Empty(t, w.Outliers().Backlogged)
		assert.Empty(t, w.shards.get(1).depth.listed)
	})
}

// The counters agree with a visit to every entity.
func TestBacklogMatchesTheMailboxes(t *testing.T) {
	m, random := newMetered(), rand.New(rand.NewPCG(3, 4))
	m.cfg.NotStarted = func(*protocol.Deliver, error) {}
	m.start(1, 1)
	s := m.shards.get(1)
	for range 2000 {
		id := fmt.Sprint(random.IntN(8))
		switch c := s.cells[id]; {
		case c == nil || random.IntN(2) == 0:
			for range 1 + random.IntN(2)*random.IntN(100) {
				m.Deliver(1, 1, &protocol.Deliver{Entity: id, Payload: []byte{0}})
			}
		case random.IntN(20) == 0:
			c.abandon()
			delete(s.cells, id)
		case c.state == queued:
			c.run(&grant{})
		}
		want := 0
		for _, c := range s.cells {
			want += c.pending()
		}
		require.Equal(t, want, m.Backlog())
	}
}

// A message's wait includes the earlier messages of its own chunk, and reaches strategies as delay.
func TestWaitIsTrueUnderABacklog(t *testing.T) {
	m := newMetered()
	m.cfg.Waits, m.cost = &latency.Histogram{}, 10*time.Millisecond
	m.start(1, 1)
	for range 51 {
		m.Deliver(1, 1, &protocol.Deliver{Entity: "e", Payload: []byte{0}})
	}
	m.woken[0].Task.run(&grant{})
	_, seconds := m.cfg.Waits.Read()
	assert.InDelta(t, 51*0.25, seconds, 1e-6, "the waits are 0, 10, ..., 500 ms")
	m.after(time.Second)
	load := m.cfg.Pool.TakeSaturation()[0]
	assert.InDelta(t, 250_000, load.Delay+load.Service-10_000, 1)
	assert.Zero(t, load.Failures)
}

// Neither an ask that expires nor the refusal of an entity's own ask is a failure of the node.
func TestOverloadIsNoFailure(t *testing.T) {
	m := newMetered()
	m.cfg.NotStarted = func(*protocol.Deliver, error) {}
	m.start(1, 1)
	m.Deliver(1, 1, &protocol.Deliver{Mode: protocol.Ask, Deadline: 100, Entity: "e", Payload: []byte{0}})
	m.now = m.now.Add(time.Second)
	c := m.woken[0]
	c.Task.run(&grant{})
	assert.EqualValues(t, 1, m.AdmissionStats().Expired)
	assert.Equal(t, time.Second, m.activity.waits.Take())

	(&call{cell: c.Task, mode: protocol.Tell}).answer(nil, fmt.Errorf("ask: %w", sharding.ErrOverloaded))
	assert.Zero(t, m.activity.failures.Load())
}

func TestSlowestEntitiesAreBoundedAndExpire(t *testing.T) {
	m := newMetered()
	m.start(1, 1)
	m.send(1, "fast", 1, time.Microsecond)
	assert.Empty(t, m.Outliers().Slowest)
	for _, i := range m.random.Perm(100) {
		m.send(1, fmt.Sprint(i), 1, time.Duration(i)*time.Millisecond)
	}
	slowest := m.Outliers().Slowest
	require.Len(t, slowest, MostHot)
	for i, o := range slowest {
		assert.Equal(t, Outlier{Type: "t", Shard: 1, ID: fmt.Sprint(99 - i), Value: int64(99-i) * 1e6}, o)
	}
	assert.Len(t, m.outliers.slowest.Entries(), loadmeter.Candidates)

	m.after(2 * slowFor)
	m.send(1, "new", 1, time.Millisecond)
	assert.Equal(t, []string{"new=1000000"}, values(m.Outliers().Slowest))
}

func TestLargestEntitiesShrinkAndLeave(t *testing.T) {
	m := newMetered()
	m.start(1, 1)
	cells := m.shards.get(1)
	for id, weight := range map[string]int32{"small": 2000, "a": 9000, "b": 8000, "c": 7000} {
		cells.cell(id).weight.Store(weight)
		m.send(1, id, 1, 0)
	}
	assert.Equal(t, []string{"a=9000", "b=8000", "c=7000"}, values(m.Outliers().Largest))
	cells.cell("a").weight.Store(5000)
	cells.cell("b").abandon()
	assert.Equal(t, []string{"c=7000", "a=5000"}, values(m.Outliers().Largest))
}
