package program

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// trimmedLog has the positions 1 to 6 in pages of two, and is trimmed after the first page.
type trimmedLog struct {
	sharding.System
	trim uint64
}

func (l trimmedLog) AskEntity(_ context.Context, _ sharding.TypeName, _ string, payload []byte) ([]byte, error) {
	q, err := keeper.DecodeLog[keeper.LogQuery](payload)
	p := keeper.LogPage{First: 1, Last: 6}
	if q.After > 0 {
		p.First = l.trim + 1
	}
	for at := max(q.After+1, p.First); at < q.Before && len(p.Entries) < 2; at++ {
		p.Entries = append(p.Entries, contract.Entry{Position: at, Value: []byte("0")})
	}
	return keeper.EncodeLog(p), err
}

// An effect gets consecutive entries up to the last one of its turn, or none, even if a trim overtakes the read.
func TestEffectLogHasNoGap(t *testing.T) {
	for trim, want := range map[uint64][]uint64{2: {1, 2, 3, 4, 5}, 3: {4, 5}, 5: nil} {
		entries, err := contract.LogOf(WithLog(t.Context(), trimmedLog{trim: trim}, "t", "x",
			delivery.Options{LogFrom: 1, LogTo: 5}))
		require.NoError(t, err)
		var got []uint64
		for _, e := range entries {
			got = append(got, e.Position)
		}
		require.Equal(t, want, got, "trim %d", trim)
	}
}

func TestCommandNeedsItsCause(t *testing.T) {
	k := Kind{Commands: map[string]Handler{"add": {}, "expire": {MinCause: ByAlarm}, "paid": {MinCause: ByAnswer}}}
	require.NoError(t, k.CheckCause("add", BySender))
	require.NoError(t, k.CheckCause("expire", ByAnswer))
	require.ErrorIs(t, k.CheckCause("expire", BySender), sharding.ErrBadMessage)
	require.ErrorIs(t, k.CheckCause("paid", ByAlarm), sharding.ErrBadMessage)
	for then, valid := range map[string]bool{"": true, "paid": true, "add": false, "unknown": false} {
		w := Work{Kind: &k}
		w.Send(&delivery.Item{Type: "t", ID: "a", Then: then}, nil)
		require.Equal(t, valid, w.Err == nil, then)
	}
}

type brokenSource struct{ Source }

func (brokenSource) NewView() (*collection.View, error) { return nil, sharding.ErrUnavailable }

func TestStoppedTurnFailsEvenIfItsHandlerRecovers(t *testing.T) {
	w := Work{Kind: &Kind{}, Source: brokenSource{}}
	h := Handler{Run: func(_ context.Context, w *Work, _ any, _ []byte) ([]byte, error) {
		require.Panics(t, func() { w.View("cards") })
		return []byte("done"), nil
	}}
	reply, _ := w.Call(t.Context(), h, nil, nil)
	require.Nil(t, reply)
	require.ErrorIs(t, w.Err, sharding.ErrUnavailable)
}
