package keeper

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// An overlay over a store that lags answers like a store that does not.
func TestOverlayHidesTheLag(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var current, lagging Table
	var overlay Overlay
	var unapplied []sharding.Row
	for range 30_000 {
		row := sharding.Row{Key: []byte{byte(r.IntN(16))}}
		if r.IntN(3) == 0 {
			row.Value = make([]byte, 1+r.IntN(8))
		}
		current.Write(row)
		overlay.Write(row)
		unapplied = append(unapplied, row)
		if r.IntN(12) == 0 {
			for _, row := range unapplied {
				lagging.Write(row)
				overlay.Forget(row.Key)
			}
			unapplied = nil
		}
		q := Query{Limit: 1 + r.IntN(4), Bytes: 1 + r.IntN(20)}
		if r.IntN(4) == 0 {
			for key := r.IntN(16); key < 16; key += 1 + r.IntN(3) {
				q.Keys = append(q.Keys, []byte{byte(key)})
			}
		} else {
			q.From, q.To, q.Reverse = []byte{byte(4 * r.IntN(3))}, []byte{byte(4 * r.IntN(5))}, r.IntN(2) == 0
		}
		want, _ := current.Select(q)
		got, err := overlay.Select(&lagging, q)
		require.NoError(t, err)
		require.Equal(t, want, got, "%+v", q)
	}
}
