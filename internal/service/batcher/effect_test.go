package batcher

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

type codeFunc func(ctx context.Context, request []byte) ([]byte, error)

func (f codeFunc) Call(ctx context.Context, request []byte) ([]byte, error) { return f(ctx, request) }

// slowEffects take d each.
func slowEffects(d time.Duration) codeFunc {
	return func(ctx context.Context, _ []byte) ([]byte, error) { return []byte(`{"value":1}`), wait.For(ctx, d) }
}

func TestEffectTimeout(t *testing.T) {
	run(t, "excludes the wait for a slot", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		b.Activate(Target{Turns: f, Effects: slowEffects(20 * time.Second)})
		began := time.Now()
		var wg sync.WaitGroup
		for range 500 {
			wg.Go(func() {
				_, err := b.Effect(t.Context(), "a", "charge", nil, "k")
				assert.NoError(t, err)
			})
		}
		wg.Wait()
		assert.Equal(t, 8*20*time.Second, time.Since(began), "64 at a time")
	})
	run(t, "ends an attempt", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		b.Activate(Target{Turns: f, Effects: slowEffects(time.Hour)})
		_, err := b.Effect(t.Context(), "a", "charge", nil, "k")
		assert.EqualError(t, err, "no answer within 1m0s (service.effect_timeout)")

		own := contract.WithAttempt(t.Context(), contract.Attempt{Number: 3, Timeout: 2 * time.Minute})
		_, err = b.Effect(own, "a", "charge", nil, "k")
		assert.EqualError(t, err, "no answer within 2m0s")
		b.Activate(Target{Turns: f, Effects: f})
		b.Effect(own, "a", "charge", nil, "k")
		assert.Equal(t, 3, f.calls[0].Attempt)
	})
}

func TestEffectWithTooLargeAResult(t *testing.T) {
	run(t, "is final", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		f.with(func() { f.down = &contract.Fault{Text: "too large"} })
		a, err := b.Effect(t.Context(), "a", "charge", nil, "k")
		if assert.NoError(t, err) {
			assert.Equal(t, contract.CodeBadResult, a.Refused.Code)
		}
	})
}

// Each is within its own limit. No retry could succeed, so the effect ends.
func TestEffectWithTooLargeAMessageAndLog(t *testing.T) {
	run(t, "is refused", Config{Effects: 1}, func(t *testing.T, b *Batcher, f *fake) {
		b.Activate(Target{Turns: f, Effects: slowEffects(0)})
		ctx := contract.WithLog(t.Context(), func(context.Context) ([]contract.Entry, error) {
			return slices.Repeat([]contract.Entry{{Value: bytes.Repeat([]byte("1"), contract.MaxEntry)}}, 3), nil
		})
		a, err := b.Effect(ctx, "a", "recall", bytes.Repeat([]byte("1"), 5<<20), "k")
		require.NoError(t, err)
		require.NotNil(t, a.Refused)
		assert.Equal(t, "too-large", a.Refused.Code)

		a, err = b.Effect(ctx, "a", "recall", bytes.Repeat([]byte("1"), 4<<20), "k")
		require.NoError(t, err)
		assert.Nil(t, a.Refused)
	})
}

func TestAbandonedAttemptKeepsItsSlot(t *testing.T) {
	for takes, held := range map[time.Duration]time.Duration{
		time.Minute: time.Minute, time.Hour: time.Second + overtime,
	} {
		run(t, takes.String(), Config{Effects: 1, EffectTimeout: time.Second}, func(t *testing.T, b *Batcher, f *fake) {
			b.Activate(Target{Turns: f, Effects: slowEffects(takes)})
			began := time.Now()
			_, err := b.Effect(t.Context(), "a", "charge", nil, "k")
			assert.Error(t, err)
			assert.Equal(t, time.Second, time.Since(began))

			b.Activate(Target{Turns: f, Effects: f})
			_, err = b.Effect(t.Context(), "a", "charge", nil, "k")
			assert.NoError(t, err)
			assert.Equal(t, held, time.Since(began).Truncate(time.Second))
			assert.EqualValues(t, 1000, f.calls[0].Timeout)
		})
	}
}
