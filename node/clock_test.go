package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

const month = 30 * 24 * time.Hour

// timer is an entity whose alarm and Sends are counted.
type timer struct{ Rings int }

var (
	timerSet  = durable.Command[timer, time.Duration, time.Time]{Name: "set"}
	timerRing = durable.Command[timer, durable.None, durable.None]{Name: "ring"}
	timerSend = durable.Command[timer, string, durable.None]{Name: "send"}
)

// clocks is a cluster of timers, on machines whose wall clocks the test steps.
type clocks struct {
	*fleet
	steps map[string]*atomic.Int64
	rings atomic.Int64
}

func newClocks(t *testing.T) *clocks {
	c := &clocks{fleet: newFleet(t), steps: map[string]*atomic.Int64{"a": {}, "b": {}, "c": {}}}
	c.wall = func(machine string) time.Time { return time.Now().Add(time.Duration(c.steps[machine].Load())) }
	c.more = []sharding.Kind{durable.New("timer", durable.Options[timer]{},
		durable.On(timerSet, func(_ *timer, t *durable.Turn, after time.Duration) (time.Time, error) {
			timerRing.At(t, t.Now().Add(after), durable.None{})
			return t.Now(), nil
		}),
		durable.On(timerSend, func(_ *timer, t *durable.Turn, to string) (durable.None, error) {
			timerRing.Send(t, durable.Ref[timer]{Type: "timer", ID: to}, durable.None{}, nil)
			return durable.None{}, nil
		}),
		durable.On(timerRing, func(s *timer, _ *durable.Turn, _ durable.None) (durable.None, error) {
			s.Rings++
			c.rings.Add(1)
			return durable.None{}, nil
		}))}
	return c
}

func (c *clocks) open(name string, standby int) *member {
	cfg := c.keeping(name)
	ty := &cfg.Types[0]
	ty.Name, ty.Entity, ty.Shards, ty.Standby = "timer", "timer", 1, standby
	m := c.start(cfg)
	c.settled()
	return m
}

func (c *clocks) step(m *member, by time.Duration) { c.steps[m.cfg.Name].Store(int64(by)) }

func (c *clocks) ask(m *member, id, message string) string {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	reply, err := m.AskEntity(ctx, "timer", id, []byte("\x01"+message))
	require.NoError(c.t, err)
	return string(reply[1:])
}

// set sets an alarm for ten seconds later, and returns how far the entity's time is ahead.
func (c *clocks) set(m *member, id string) time.Duration {
	var now time.Time
	require.NoError(c.t, now.UnmarshalJSON([]byte(c.ask(m, id, `{"set":10000000000}`))))
	return time.Until(now).Round(time.Minute)
}

// A step reaches no entity, even at the instant at which it happens. The node's shards move to a healthy one.
func TestClockStepReachesNoEntity(t *testing.T) { bubble.Test(t, testClockStepReachesNoEntity) }

func testClockStepReachesNoEntity(t *testing.T) {
	c := newClocks(t)
	a, b := c.open("a", 1), c.open("b", 1)
	require.Zero(t, c.set(a, "early"))
	if a.data.Record("timer", 0).Owner != a.self {
		a, b = b, a
	}
	c.step(a, month)
	require.Zero(t, c.set(a, "late"))
	bubble.Sleep(9 * time.Second)
	require.Zero(t, c.rings.Load(), "no alarm is early")
	require.True(t, b.peers.Conditions(a.self).Has(protocol.FaultClock))
	require.Empty(t, b.peers.Conditions(b.self))
	require.Equal(t, b.self, b.data.Record("timer", 0).Owner)
	require.InDelta(t, month, a.clock.Skew(), float64(time.Second))
	require.Regexp(t, `drover_clock_skew_seconds 2\.59`, scrape(t, a.addr.HTTP))

	c.step(a, 0)
	bubble.Sleep(2 * time.Second)
	require.EqualValues(t, 2, c.rings.Load(), "no alarm is late")
	require.Eventually(t, func() bool { return len(b.peers.Conditions(a.self)) == 0 }, patience, poll)
}

// A node that starts with a wrong clock runs no turn on it, although it has the only replica.
func TestStartWithAWrongClock(t *testing.T) { bubble.Test(t, testStartWithAWrongClock) }

func testStartWithAWrongClock(t *testing.T) {
	c := newClocks(t)
	c.open("a", 0)
	c.open("b", 0)
	c.set(c.open("c", 0), "first")
	owner := c.nodes[string(c.nodes["a"].data.Record("timer", 0).Owner.Node)]
	c.ask(owner, "first", `{"set":3600000000000}`)
	require.NoError(t, c.stop(owner))
	c.step(owner, month)
	require.Zero(t, c.set(c.rejoin(owner.cfg), "second"))
	require.Zero(t, c.rings.Load())
}

// A single node adopts a step that lasts. The repair then restores the entities' time, alarms and Sends.
func TestResetClock(t *testing.T) { bubble.Test(t, testResetClock) }

func testResetClock(t *testing.T) {
	c := newClocks(t)
	a := c.open("a", 0)
	c.step(a, month)
	bubble.Sleep(health.StepHold + time.Second)
	for _, id := range []string{"shifted", "kept"} {
		require.Equal(t, month, c.set(a, id))
	}
	c.ask(a, "receiver", `{"ring":null}`)
	require.NoError(t, c.stop(a))
	c.step(a, 0)
	a = c.rejoin(a.cfg)
	require.Equal(t, month, c.set(a, "shifted"), "the entity has persisted the wrong time")
	c.ask(a, "kept", `{"send":"receiver"}`)
	bubble.Sleep(20 * time.Second)
	rings := c.rings.Load()
	require.Equal(t, month, c.set(a, "shifted"))

	one, err := client.Call(t.Context(), a.api(t), spec.ResetClock,
		spec.ResetClockRequest{Type: "timer", ID: "kept", Alarms: "keep"})
	require.NoError(t, err)
	require.Len(t, one.Entities[0].Alarms, 1)
	require.Equal(t, one.Entities[0].Alarms[0].From, one.Entities[0].Alarms[0].To)
	for _, dryRun := range []bool{true, false} {
		all, err := client.Call(t.Context(), a.api(t), spec.ResetClocks,
			spec.ResetClocksRequest{Type: "timer", Alarms: "shift", DryRun: dryRun})
		require.NoError(t, err)
		require.Len(t, all.Entities, 2)
		require.Equal(t, 1, all.Unchanged)
	}
	bubble.Sleep(9 * time.Second)
	require.Equal(t, rings, c.rings.Load())
	bubble.Sleep(2 * time.Second)
	require.Equal(t, rings+1, c.rings.Load(), "only the shifted alarm has fired")

	c.ask(a, "kept", `{"send":"receiver"}`)
	bubble.Sleep(time.Second)
	require.Equal(t, rings+2, c.rings.Load(), "a later Send is no duplicate")
	require.Zero(t, c.set(a, "shifted"))
}
