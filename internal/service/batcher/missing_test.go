package batcher

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/remote"
)

// replicas has the effect in every nth call; 0: in none.
func replicas(n int) codeFunc {
	calls := 0
	return func(context.Context, []byte) ([]byte, error) {
		if calls++; n > 0 && calls%n == 0 {
			return []byte(`{"value":1}`), nil
		}
		return nil, contract.NotRun(&remote.StatusError{Code: http.StatusNotFound, Reason: "unknown effect 'charge'"})
	}
}

func TestMissingEffect(t *testing.T) {
	counts := func(t *testing.T, b *Batcher) bool {
		_, err := b.Effect(contract.WithAttempt(t.Context(), contract.Attempt{Limited: true}), "a", "charge", nil, "k")
		return err != nil && !errors.As(err, new(contract.NotRunError))
	}
	run(t, "uses up attempts once no replica has it", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		b.Activate(Target{Turns: f, Effects: replicas(0)})
		for range 100 {
			assert.False(t, counts(t, b))
		}
		<-time.After(15 * time.Second)
		assert.True(t, counts(t, b))
		<-time.After(time.Minute)
		assert.True(t, counts(t, b))
		<-time.After(time.Hour)
		assert.False(t, counts(t, b), "another deployment may have begun")
	})
	run(t, "uses up none while one replica of many has it", Config{}, func(t *testing.T, b *Batcher, f *fake) {
		b.Activate(Target{Turns: f, Effects: replicas(20)})
		for range 100 {
			assert.False(t, counts(t, b))
			<-time.After(15 * time.Second)
		}
	})
}
