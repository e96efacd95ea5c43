package machine_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// dataRig hosts one entity, and loads it anew for each message.
type dataRig struct {
	keeper.Table
	keeper.Defaults
	sharding.Context
	t    *testing.T
	kind sharding.Kind
	seq  uint64 // of the next request's key; 0: it has none
	off  bool   // the type has no history

	elapsed time.Duration
	service *textService // nil for a compiled-in kind
	full    bool         // the disk
}

func (r *dataRig) Generation() uint64 { return 1 }

func (r *dataRig) Panicked(value any, _ []byte) { panic(value) }

func (r *dataRig) DiskFull() bool { return r.full }

func (r *dataRig) ID() string { return "a" }

func (r *dataRig) Type() sharding.TypeName { return "t" }

func (r *dataRig) IsAsk() bool { return true }

func (r *dataRig) Logger() *slog.Logger { return slog.New(slog.DiscardHandler) }

func (r *dataRig) Value(key any) any { return context.Background().Value(key) }

func (r *dataRig) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, r.seq }

func (r *dataRig) History() time.Duration {
	if r.off {
		return 0
	}
	return time.Hour
}

func (r *dataRig) handle(payload []byte) sharding.Outcome {
	e := r.kind.NewKeeper().(*machine.Entity)
	require.NoError(r.t, e.Load(r, r))
	out := e.Handle(sharding.Incoming{Context: r, Now: r.now(), Payload: payload})
	for _, row := range out.Rows {
		r.Write(row)
	}
	return out
}

func (r *dataRig) data(request keeper.DataRequest) keeper.DataReply {
	out := r.handle(keeper.EncodeData(keeper.FormatData, request))
	require.NoError(r.t, out.Err)
	reply, err := keeper.DecodeData[keeper.DataReply](out.Reply)
	require.NoError(r.t, err)
	return reply
}

type tallyState struct{ N int }

func tallyKind(version int, parts ...durable.Part[tallyState]) sharding.Kind {
	return durable.New("t", durable.Options[tallyState]{Version: version}, append(parts,
		durable.On(durable.Command[tallyState, int, int]{Name: "add"},
			func(s *tallyState, _ *durable.Turn, n int) (int, error) {
				s.N += n
				return s.N, nil
			}))...)
}

// After a purge of several steps, neither a Send nor a request is applied again, and neither gets its old reply.
func TestDuplicatesAfterAPurge(t *testing.T) {
	r, add := &dataRig{t: t, kind: tallyKind(1)}, wire.JSONCommand("add", []byte("1"))
	send := delivery.Encode(delivery.Batch{From: sharding.Incarnation{1}, Sends: []delivery.Envelope{
		{Position: delivery.Position{Epoch: 1, Number: 1}, Payload: add, WantsReply: true},
	}})
	require.NoError(t, r.handle(send).Err)
	const requests = machine.PurgeRows + 100
	for r.seq = 1; r.seq <= requests; r.seq++ {
		require.NoError(t, r.handle(add).Err)
	}
	r.Write(sharding.Row{Key: history.Key(99), Value: []byte("a copy that no list has")})
	steps := 0
	for reply := (keeper.DataReply{More: true}); reply.More; steps++ {
		reply = r.data(keeper.DataRequest{Op: keeper.Purge, From: reply.From})
	}
	assert.Equal(t, 2, steps)
	aside, _ := r.Rows([]byte{rows.KeyEvent}, 0)
	assert.Len(t, aside, 1, "only the sender's position is left")

	for r.seq = 1; r.seq <= requests; r.seq++ {
		out := r.handle(add)
		require.Equal(t, keeper.CodePurged, codeOf(out.Err))
		require.Empty(t, out.Rows)
	}
	r.seq = 0
	out := r.handle(send)
	var got delivery.Receipt
	require.NoError(t, delivery.Decode(out.Reply, &got))
	assert.Equal(t, []delivery.Answer{{Position: delivery.Position{Epoch: 1, Number: 1}, Lost: true}}, got.Answers)
	assert.Empty(t, out.Rows)
}

// The history and the etag have a state as it was stored, before a newer program converted it. A state that cannot be
// read is replaced by a put, and saved too.
func TestHistoryKeepsTheStoredBytes(t *testing.T) {
	r := &dataRig{t: t, kind: tallyKind(1)}
	require.NoError(t, r.handle(wire.JSONCommand("add", []byte("7"))).Err)
	first, _ := r.Row([]byte{rows.KeyState})

	r.kind = tallyKind(2, durable.From[tallyState](1, func(tallyState) tallyState { return tallyState{} }))
	assert.Equal(t, keeper.ETag(first), r.data(keeper.DataRequest{Op: keeper.History}).States[0].ETag)
	require.NoError(t, r.handle(wire.JSONCommand("add", []byte("1"))).Err)

	r.kind = tallyKind(1)
	require.Error(t, r.handle(wire.JSONCommand("add", []byte("0"))).Err)
	assert.Equal(t, keeper.Reverted, r.data(keeper.DataRequest{Op: keeper.Revert, Number: 1}).Outcome)
	assert.Equal(t, wire.JSONPayload([]byte("7")), r.handle(wire.JSONCommand("add", []byte("0"))).Reply)
	assert.Equal(t, keeper.Rejected, r.data(keeper.DataRequest{Op: keeper.Revert, Number: 2}).Outcome)
}

// A full disk saves no state at a deletion, which must not look as if newer code had left the entity alone.
func TestARevertToAVersionReportsAnUnsavedDeletion(t *testing.T) {
	r := &dataRig{t: t, kind: tallyKind(1)}
	require.NoError(t, r.handle(wire.JSONCommand("add", []byte("1"))).Err)
	r.kind, r.full = tallyKind(2, durable.From[tallyState](1, func(s tallyState) tallyState { return s }),
		durable.On(durable.Command[tallyState, int, int]{Name: "end"},
			func(_ *tallyState, turn *durable.Turn, _ int) (int, error) { turn.Delete(); return 0, nil })), true
	r.seq = 1 // the reply is remembered, so the entity keeps a row
	require.NoError(t, r.handle(wire.JSONCommand("end", []byte("0"))).Err)
	r.seq, r.full = 0, false
	assert.Equal(t, keeper.Conflict, r.data(keeper.DataRequest{Op: keeper.RevertVersion, Version: 1}).Outcome)
}

// A state that was replaced while the history was off is not saved, and an older one must not be taken for it.
func TestNoEarlierStateAcrossAGapInTheHistory(t *testing.T) {
	r, add := &dataRig{t: t, kind: tallyKind(1)}, wire.JSONCommand("add", []byte("1"))
	r.handle(add)
	r.handle(add)
	r.off = true
	r.handle(add)
	require.Equal(t, keeper.Replaced, r.data(keeper.DataRequest{Op: keeper.Put, State: []byte(`{"N":9}`)}).Outcome)
	r.off = false

	meta, _ := r.Row([]byte(keeper.MetaKey))
	list, _ := r.Rows(nil, 0)
	list = slices.DeleteFunc(list, func(row sharding.Row) bool { return !keeper.ListsHistory(row.Key) })
	state, _ := r.Row([]byte(keeper.StateKey))
	before, written := new(machine.Entity).WrittenBy(meta, list, state, 0, keeper.ByPut)
	assert.True(t, written)
	assert.Nil(t, before)
	assert.Equal(t, keeper.NoEarlierState, r.data(keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByPut}).Outcome)
}

// No request makes an entity panic, or leaves it unreadable.
func FuzzDataRequest(f *testing.F) {
	for _, request := range []keeper.DataRequest{
		{Op: keeper.Put, State: []byte(`{"N":1}`)}, {Op: keeper.Import, Stored: []byte{1, 0xa0}, Force: true},
		{Op: keeper.Revert, Number: 1}, {Op: keeper.History, Number: 2}, {Op: keeper.Purge, From: []byte("m")},
		{
			Op: keeper.ImportParts, Force: true, Log: [][]byte{[]byte("1")}, LogStart: 5, LogTrimmed: true,
			Alarms: []keeper.Alarm{{Name: "add", Message: []byte("1")}},
		},
	} {
		f.Add(keeper.EncodeData(keeper.FormatData, request)[1:])
	}
	kind := tallyKind(1)
	f.Fuzz(func(t *testing.T, request []byte) {
		r, add := &dataRig{t: t, kind: kind}, wire.JSONCommand("add", []byte("1"))
		r.handle(add)
		r.handle(add)
		r.handle(append([]byte{byte(keeper.FormatData)}, request...))
		require.NoError(t, r.handle(add).Err)
	})
}
