package entity

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/data/builtin"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding/protocol"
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

// Before cluster version 8, an outbox row has only the fields of release 0866833, and no attempt is relayed.
func TestOutboxFieldsWaitForTheirClusterVersion(t *testing.T) {
	const lastReleasedField = 10
	for version, want := range map[uint8][]int{
		protocol.VersionOfHealth - 1: nil, protocol.VersionOfHealth: {11, 11, 12, 13},
	} {
		handoverTest(t, func(t *testing.T, first *shop, _ *slowEffects, _ func() *shop) {
			first.setVersion(func() uint8 { return version })
			first.startEffect("unreachable")
			first.pass(effectTime) // its second attempt is running
			<-first.ask("e", "do", effectWithID, 0)
			first.pass(time.Second)
			first.Stop(0, first.epoch)
			<-first.stopped
			synctest.Wait()
			assert.Equal(t, want != nil, first.StopEffects() > 0, "attempts that are relayed")

			log, err := first.disk.Open(t.Context(), journal.Place{Type: "t"}, 2, func(journal.Position, error) {})
			require.NoError(t, err)
			defer log.Close()
			rows, err := log.Rows(t.Context(), 0, "e", []byte("o"), 0)
			require.NoError(t, err)
			require.EqualValues(t, 'o', rows[0].Key[0])
			var added []int
			for _, row := range rows {
				var fields map[int]any
				if row.Key[0] == 'o' {
					require.NoError(t, cbor.Unmarshal(row.Value, &fields))
				}
				for number := range fields {
					if number > lastReleasedField {
						added = append(added, number)
					}
				}
			}
			assert.ElementsMatch(t, want, added)
			first.Close()
			first.pass(time.Second)
		})
	}
}
