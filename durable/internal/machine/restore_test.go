package machine_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// armingRig has a kind whose command "arm" sets an alarm for a time in seconds, and appends to the log.
func armingRig(t *testing.T) *dataRig {
	arm := durable.Command[tallyState, int64, int]{Name: "arm"}
	handler := durable.On(arm, func(_ *tallyState, t *durable.Turn, at int64) (int, error) {
		arm.At(t, time.Unix(at, 0), at)
		t.Append(at)
		return 1, nil
	})
	return &dataRig{t: t, kind: tallyKind(1, handler)}
}

func (r *dataRig) receive(payload []byte) {
	batch := delivery.Batch{From: sharding.Incarnation{1}, Sends: []delivery.Envelope{
		{Position: delivery.Position{Epoch: 1, Number: 1}, Payload: payload, WantsReply: true},
	}}
	require.NoError(r.t, r.handle(delivery.Encode(batch)).Err)
}

func TestDerivedKeys(t *testing.T) {
	keyOf := func(r *dataRig, at string) sharding.Incarnation {
		r.receive(wire.JSONCommand("arm", []byte(at)))
		row, _ := r.Row([]byte("aarm"))
		var a program.Alarm
		require.NoError(t, rows.Decoder.Unmarshal(row, &a))
		assert.Equal(t, a.When, keeper.DueAt([]byte("aarm"), row))
		return a.Key
	}
	key := keyOf(armingRig(t), "4000000000")
	assert.Equal(t, "95d8416a-82bd-52e3-d36a-fd50574a845a", key.String(), "later releases must derive the same")

	other := armingRig(t)
	other.elapsed = time.Hour
	require.NoError(t, other.handle(wire.JSONCommand("arm", []byte("5000000000"))).Err)
	assert.Equal(t, key, keyOf(other, "4000000000"), "other writes change nothing")
	assert.NotEqual(t, key, keyOf(armingRig(t), "4000000001"), "an alarm for another time is other work")
}

func TestDueAtOfSendsAndEffects(t *testing.T) {
	for item, want := range map[*delivery.Item]int64{
		{Type: "t", ID: "\xff"}: 0, {Effect: "charge", Then: "paid"}: 0, {Effect: "charge"}: math.MaxInt64,
	} {
		assert.Equal(t, want, keeper.DueAt(item.Row().Key, item.Row().Value), "%+v", item)
	}
}

// A restore leaves of an entity what its purge has left.
func TestAfterPurgeMatchesAPurge(t *testing.T) {
	r := armingRig(t)
	r.receive(wire.JSONCommand("arm", []byte("4000000000")))
	for r.seq = 1; r.seq <= 3; r.seq++ {
		require.NoError(t, r.handle(wire.JSONCommand("add", []byte("1"))).Err)
	}
	all := func() []sharding.Row {
		loaded, _ := r.Rows(nil, 0)
		aside, _ := r.Rows([]byte{rows.KeyEvent}, 0)
		return append(loaded, aside...)
	}
	decoded := func(list []sharding.Row) map[string]any {
		values := map[string]any{}
		for _, row := range list {
			var v any
			_ = rows.Decoder.Unmarshal(row.Value, &v) // a marker may be no CBOR
			if fields, ok := v.(map[any]any); ok && string(row.Key) == keeper.MetaKey {
				delete(fields, uint64(18)) // it only has to change
			}
			if row.Value != nil {
				values[string(row.Key)] = v
			}
		}
		return values
	}
	backedUp := all()
	r.seq, r.elapsed = 0, time.Minute
	reply := keeper.DataReply{More: true}
	for reply.More {
		reply = r.data(keeper.DataRequest{Op: keeper.Purge, From: reply.From})
	}
	meta, _ := r.Row([]byte(keeper.MetaKey))
	assert.Equal(t, keeper.ClockIn(meta), reply.Clock)
	for i, row := range backedUp {
		backedUp[i].Value = keeper.AfterPurge(row.Key, row.Value, reply.Clock.Now)
	}
	assert.Equal(t, decoded(all()), decoded(backedUp))
}

func FuzzRowsInARestore(f *testing.F) {
	for _, key := range []string{"m", "k1", "\xffp1", "a1", "o1"} {
		f.Add([]byte(key), (&rows.Meta{Now: 2, LastWork: 1, Created: 1}).Row().Value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		keeper.DueAt(key, value)
		once := keeper.AfterPurge(key, value, 5)
		if once != nil {
			assert.NotNil(t, keeper.AfterPurge(key, once, 5))
		}
	})
}
