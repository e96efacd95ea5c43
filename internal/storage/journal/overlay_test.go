package journal

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// An overlay gives the rows that applying the changes would, each entity's together and in order.
func TestOverlay(t *testing.T) {
	for seed := range uint64(200) {
		rng, want := rand.New(rand.NewPCG(seed, 0)), map[[2]string]byte{}
		entities := []string{"b", "", "c", "a"}
		var stored, changes, got []Row
		for _, id := range entities {
			for key := range byte(4) {
				if rng.IntN(3) == 0 {
					stored = append(stored, Row{Entity: id, Key: []byte{key}, Value: []byte{0}})
				}
			}
		}
		for i := range byte(rng.IntN(12)) {
			r := Row{Entity: entities[rng.IntN(4)], Key: []byte{byte(rng.IntN(4))}}
			if rng.IntN(3) > 0 {
				r.Value = []byte{i + 1}
			}
			changes = append(changes, r)
		}
		for _, r := range slices.Concat(stored, changes) {
			delete(want, [2]string{r.Entity, string(r.Key)})
			if r.Value != nil {
				want[[2]string{r.Entity, string(r.Key)}] = r.Value[0]
			}
		}
		rows := func(each func(Row) error) error {
			for _, r := range stored {
				require.NoError(t, each(r))
			}
			return nil
		}
		require.NoError(t, Overlay(rows, changes)(func(r Row) error {
			if slices.ContainsFunc(got, func(o Row) bool { return o.Entity == r.Entity }) {
				require.Equal(t, r.Entity, got[len(got)-1].Entity)
				require.Negative(t, compareKeys(got[len(got)-1], r))
			}
			require.Contains(t, want, [2]string{r.Entity, string(r.Key)})
			require.Equal(t, want[[2]string{r.Entity, string(r.Key)}], r.Value[0])
			got = append(got, r)
			return nil
		}))
		require.Len(t, got, len(want))
	}
}
