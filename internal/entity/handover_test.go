package entity

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// slowEffects is an adder whose effects take longer than two leases.
type slowEffects struct {
	adder
	attempts atomic.Int32
	limited  atomic.Bool // of the latest attempt
}

const effectTime = 48 * time.Second

func (a *slowEffects) Effect(ctx context.Context, _, name string, m json.RawMessage, _ string) (
	contract.Answer, error,
) {
	if err := contract.PassGate(ctx); err != nil {
		return contract.Answer{}, err
	}
	attempt := a.attempts.Add(1)
	a.limited.Store(contract.AttemptOf(ctx).Limited)
	select {
	case <-time.After(effectTime):
	case <-ctx.Done():
		return contract.Answer{}, ctx.Err()
	}
	switch {
	case name == "refuse":
		return contract.Answer{Refused: &contract.Refusal{Code: "no"}}, nil
	case name == "fail" && attempt == 1:
		return contract.Answer{}, errors.New("boom")
	case name == "unreachable" && attempt == 1:
		return contract.Answer{}, contract.NotRun(errors.New("no route"))
	}
	return contract.Answer{Value: m}, nil
}

// handoverTest runs a test with a function that moves the shard to a new runtime.
func handoverTest(t *testing.T, test func(t *testing.T, first *shop, a *slowEffects, move func() *shop)) {
	synctest.Test(t, func(t *testing.T) {
		a, kind, store := &slowEffects{}, builtin.Service(contract.KindHTTP, 0), &disk{Memory: journal.NewMemory()}
		first := newShopWith(t, kind, a, store, 1, Habits{})
		system := &currentOwner{shop: first}
		system.owner.Store(first)
		synctest.Wait()
		first.setSystem(system)
		test(t, first, a, func() *shop {
			s, began := system.owner.Load(), time.Now()
			s.Stop(0, s.epoch)
			<-s.stopped
			assert.Less(t, time.Since(began), handoffGrace, "a handoff does not wait")
			system.owner.Store(newShopWith(t, kind, a, store, s.epoch+1, Habits{}))
			return system.owner.Load()
		})
	})
}

type currentOwner struct {
	*shop
	owner atomic.Pointer[shop]
	down  atomic.Bool
}

func (c *currentOwner) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	if c.down.Load() {
		return nil, sharding.ErrUnavailable
	}
	return c.owner.Load().AskEntity(ctx, t, id, payload)
}

func (s *shop) startEffect(name string) {
	s.is(s.ask("e", "do", `{"reply":0,"effects":[{"name":"`+name+`","message":3,"then":"got"}]}`, 0), "0")
	s.pass(time.Second)
}

func TestRunningEffectOutlivesTwoHandoffs(t *testing.T) {
	for name, want := range map[string]struct {
		attempts int32
		state    string
	}{"charge": {1, "3001"}, "refuse": {1, "1"}, "fail": {2, "3001"}} {
		handoverTest(t, func(t *testing.T, first *shop, a *slowEffects, move func() *shop) {
			first.startEffect(name)
			s := move()
			s.is(s.ask("e", "plus", 1, 0), "1")
			s.pass(7 * time.Second)
			s = move()
			assert.Equal(t, 1, first.StopEffects())
			s.pass(2 * effectTime)
			assert.Equal(t, []string{"do", "plus", "got"}, a.taken(), name)
			s.is(s.ask("e", "show", 0, 0), want.state)
			assert.Equal(t, want.attempts, a.attempts.Load(), name)
			assert.Zero(t, first.StopEffects())
		})
	}
}

func TestEffectRunsAgainIfItsFormerOwnerDies(t *testing.T) {
	handoverTest(t, func(t *testing.T, first *shop, a *slowEffects, move func() *shop) {
		first.startEffect("charge")
		s := move()
		first.Close()
		s.pass(keeper.HeartbeatTimeout - time.Second)
		assert.EqualValues(t, 1, a.attempts.Load())
		s.pass(2*time.Second + effectTime)
		s.is(s.ask("e", "show", 0, 0), "3000")
	})
}

func TestEffectWithoutALeaseStartsOnTheNextOwner(t *testing.T) {
	handoverTest(t, func(t *testing.T, first *shop, a *slowEffects, move func() *shop) {
		first.StopEffects()
		first.startEffect("charge")
		s := move()
		s.pass(2 * time.Second)
		assert.EqualValues(t, 1, a.attempts.Load())
		assert.Zero(t, first.StopEffects())
	})
}

const effectWithID = `{"reply":0,"effects":[{"name":"charge","message":3,"then":"got","id":"pay"}]}`

func TestCancelEndsTheRunningAttempt(t *testing.T) {
	for _, moved := range []bool{false, true} {
		handoverTest(t, func(t *testing.T, first *shop, a *slowEffects, move func() *shop) {
			s := first
			s.is(s.ask("e", "do", effectWithID, 0), "0")
			if s.pass(time.Second); moved {
				s = move()
			}
			s.is(s.ask("e", "do", `{"reply":0,"cancel":["pay"]}`, 0), "0")
			s.pass(keeper.HeartbeatTimeout/4 + time.Second)
			assert.Zero(t, first.StopEffects())
			s.pass(2 * effectTime)
			assert.Equal(t, []string{"do", "do", "got"}, a.taken())
			s.is(s.ask("e", "show", 0, 0), "0")
			assert.EqualValues(t, 1, a.attempts.Load())
		})
	}
}

func TestRelayedCallThatReachedNoHandlerUsesUpNoAttempt(t *testing.T) {
	handoverTest(t, func(t *testing.T, first *shop, a *slowEffects, move func() *shop) {
		const outcome = `{"reply":0,"effects":[{"name":"unreachable","message":3,"then":"got","attempts":1}]}`
		first.is(first.ask("e", "do", outcome, 0), "0")
		first.pass(time.Second)
		s := move()
		s.pass(3 * effectTime)
		s.is(s.ask("e", "show", 0, 0), "3000")
		assert.True(t, a.limited.Load())
	})
}

// The attempt may still be waiting for a slot, and would then run long after the skip.
func TestSkipEndsTheAttempt(t *testing.T) {
	handoverTest(t, func(t *testing.T, s *shop, _ *slowEffects, _ func() *shop) {
		s.startEffect("charge")
		_, err := s.AskEntity(t.Context(), "t", "e", keeper.Request{Op: keeper.Skip, Work: 1}.Payload())
		assert.NoError(t, err)
		s.pass(time.Second)
		assert.Zero(t, s.StopEffects())
	})
}

func TestLateResultEndsTheAttemptThatReplacedIt(t *testing.T) {
	handoverTest(t, func(t *testing.T, first *shop, a *slowEffects, move func() *shop) {
		first.startEffect("charge")
		s, network := move(), first.cfg.System.(*currentOwner)
		network.down.Store(true)
		s.pass(effectTime - 5*time.Second)
		assert.EqualValues(t, 2, a.attempts.Load())
		network.down.Store(false)
		s.pass(6 * time.Second)
		s.is(s.ask("e", "show", 0, 0), "3000")
		assert.Zero(t, s.StopEffects())
	})
}
