package batcher

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// counted returns the counts of n equal turns.
func counted(n uint64, outcome, bucket int) (s CommandStats) {
	s.Turns[outcome] = n
	if bucket != noBucket {
		s.TimeBuckets[bucket] = n
	}
	return s
}

func TestCommands(t *testing.T) {
	millisecond, second := slices.Index(TimeBuckets[:], .001), slices.Index(TimeBuckets[:], 1)

	run(t, "each turn counts once, despite retries", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		f.intercept = func(ctx context.Context, r *contract.Request) ([]byte, error) {
			delays := map[string]time.Duration{"slow": 829 * time.Millisecond, "hang": time.Hour}
			return nil, wait.For(ctx, delays[turnsOf(r)[0]])
		}
		play(t, b, entity(1, "ok", "invalid", "ok"))
		play(t, b, entity(2, "slow"))
		play(t, b, &contract.Entity{ID: "3", Turns: []contract.Turn{{Alarm: "ok", Message: []byte("1")}}})
		play(t, b, entity(4, "hang"))
		assert.Equal(t, map[string]CommandStats{
			"ok":       counted(2, TurnReply, millisecond),
			"invalid":  counted(1, TurnFailed, noBucket),
			"slow":     counted(1, TurnReply, second),
			"alarm ok": counted(1, TurnReply, millisecond),
			"hang":     counted(1, TurnUnavailable, len(TimeBuckets)),
		}, b.Commands().ByName)
	})

	run(t, "the window slides, and new code starts another", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		play(t, b, entity(1, "once"))
		for range 2 * Intervals {
			b.NextInterval()
			play(t, b, entity(1, "ok"))
		}
		assert.Equal(t, Commands{
			ByName: map[string]CommandStats{"ok": counted(Intervals, TurnReply, millisecond)},
			Period: Intervals * time.Millisecond,
		}, b.Commands())
		b.Activate(Target{Turns: f})
		assert.Empty(t, b.Commands().ByName)
	})
}

func callOf(command string, outcome contract.Outcome) Call {
	return Call{
		Entities: []*contract.Entity{entity(1, command)},
		Results:  []*contract.Result{{Turns: []contract.Outcome{outcome}, Took: time.Second}},
	}
}

func TestCommandNamesAreBounded(t *testing.T) {
	c := newCommandCounters()
	for i := range 1000 {
		c.outcomes(callOf("unknown"+strconv.Itoa(i), contract.Outcome{Bad: new("no such command")}))
	}
	for i := range 1000 {
		c.outcomes(callOf("known"+strconv.Itoa(i), contract.Outcome{}))
	}
	all := c.read().ByName
	assert.Len(t, all, MaxCommands+1)
	assert.Contains(t, all, "known49")
	assert.Equal(t, [len(TurnLabels)]uint64{TurnReply: 950, TurnBad: 950}, all[OtherCommands].Turns)

	named, other := callOf("known0", contract.Outcome{}), callOf("late", contract.Outcome{})
	assert.Zero(t, testing.AllocsPerRun(100, func() { c.outcomes(named); c.outcomes(other) }))

	for range Intervals {
		c.nextInterval()
	}
	assert.Empty(t, c.read().ByName)
	c.outcomes(other)
	assert.Contains(t, c.read().ByName, "late", "idle names are forgotten")
}

// The item of an alarm is an entity's data, which the read token must not see.
func TestAlarmsCountByHandler(t *testing.T) {
	c := newCommandCounters()
	for _, turn := range []contract.Turn{{Alarm: "expire:ada"}, {Alarm: "expire:user:bob"}, {Command: "cart:add"}} {
		c.unavailable(&turn, errDown)
	}
	assert.Equal(t, map[string]CommandStats{
		"alarm expire": counted(2, TurnUnavailable, noBucket),
		"cart:add":     counted(1, TurnUnavailable, noBucket),
	}, c.read().ByName)
}
