package entity

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/storage/journal"
)

// notedEffects is an adder that notes the key and the number of each attempt.
type notedEffects struct{ adder }

func (a *notedEffects) Effect(ctx context.Context, _, _ string, m json.RawMessage, key string) (
	contract.Answer, error,
) {
	a.set(func() { a.effects = append(a.effects, fmt.Sprint(key, " attempt ", contract.AttemptOf(ctx).Number)) })
	return contract.Answer{Value: m}, nil
}

// A node of release 0866833 left these rows. Entity e has the state 7 and two effects: one for 3 that was running, and
// one for 20 that had failed four times. Both finish by themselves, under the keys that the service has seen.
func TestReleasedOutboxRows(t *testing.T) {
	const key = "b7dcbf8d-701e-4181-6bb6-fec630757af3"
	text, err := os.ReadFile("testdata/0866833.json")
	require.NoError(t, err)
	var rows []journal.Row
	require.NoError(t, json.Unmarshal(text, &rows))
	synctest.Test(t, func(t *testing.T) {
		a, store := &notedEffects{}, journal.NewMemory()
		log, err := store.Open(t.Context(), journal.Place{Type: "t"}, 1, func(journal.Position, error) {})
		require.NoError(t, err)
		_, err = log.Append(rows)
		require.NoError(t, err)
		log.Close()

		s := newShopWith(t, builtin.Service(contract.KindHTTP, 0), a, &disk{Memory: store}, 2, Habits{})
		s.pass(time.Minute)
		assert.ElementsMatch(t, []string{key + "-1 attempt 1", key + "-2 attempt 5"}, a.effects)
		s.is(s.ask("e", "show", 0, 0), "23007")
	})
}
