package machine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func sendsOf(payloads ...[]byte) []byte {
	b := delivery.Batch{From: sharding.Incarnation{1}}
	for i, p := range payloads {
		b.Sends = append(b.Sends,
			delivery.Envelope{Position: delivery.Position{Epoch: 1, Number: uint64(i + 1)}, Payload: p})
	}
	return delivery.Encode(b)
}

// A deletion saves the last acknowledged state, whatever shares its call or its record.
func TestDeletionSavesTheLastState(t *testing.T) {
	var commands [][]byte
	for _, state := range []string{"2", "3", "", "4", "5", "", "6"} {
		commands = append(commands, commandOf(state))
	}
	want := []string{"6", "", "5", "", "3", "1"}

	r := newServiceRig(t)
	r.set("good", "1")
	r.together(commands...)
	assert.Equal(t, want, r.history(), "requests")

	r = newServiceRig(t)
	r.set("good", "1")
	for range commands { // the sender repeats what was not applied
		r.together(sendsOf(commands...))
	}
	assert.Equal(t, want, r.history(), "Sends")

	r = newServiceRig(t)
	r.off = true
	r.together(commands[:3]...)
	assert.Equal(t, 1, r.service.calls, "without a history, the call is shared")

	add := wire.JSONCommand("add", []byte("1"))
	r = &dataRig{t: t, kind: tallyKind(1, durable.On(durable.Command[tallyState, int, int]{Name: "drop"},
		func(_ *tallyState, t *durable.Turn, _ int) (int, error) { t.Delete(); return 0, nil }))}
	r.handle(add)
	r.handle(sendsOf(add, add, commandOf("")))
	assert.Equal(t, []string{"", `{"N":3}`, `{"N":1}`}, r.history(), "Sends to a compiled-in kind")
}

// A revert to a time needs the state of that time. Only with Force does it take an older one.
func TestRevertToATimeBetweenSavedStates(t *testing.T) {
	r := newServiceRig(t)
	r.set("good", "1")
	exact := r.now().UnixMilli()
	r.set("good", "2", "3")
	to := r.now().UnixMilli()
	r.set("good", "4")
	r.requireOutcome(keeper.Conflict, keeper.DataRequest{Op: keeper.Revert, To: to})
	reply := r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, To: exact, DryRun: true})
	assert.Zero(t, reply.LostFrom)
	reply = r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, To: to, Force: true})
	assert.Equal(t, exact+1000, reply.LostFrom)
	r.requireOutcome(keeper.Conflict, keeper.DataRequest{Op: keeper.Revert, To: to})
	r.requireOutcome(keeper.Unchanged, keeper.DataRequest{Op: keeper.Revert, To: to, Force: true})
}

func TestRevertSparesARecreatedEntity(t *testing.T) {
	r := newServiceRig(t)
	r.set("good", "1")
	to := r.now().UnixMilli()
	r.set("good", "", "2")
	for _, request := range []keeper.DataRequest{{Number: 1}, {To: to}} {
		request.Op, request.DryRun = keeper.Revert, true
		r.requireOutcome(keeper.Conflict, request)
		request.ETag = r.etag()
		r.requireOutcome(keeper.Reverted, request)
		request.ETag, request.Force = "", true
		r.requireOutcome(keeper.Reverted, request)
	}
	for range history.MaxSaved { // thinning must not hide the deletion
		r.set("a", "3")
		r.set("b", "4")
	}
	r.requireOutcome(keeper.Conflict, keeper.DataRequest{Op: keeper.Revert, Number: 1})

	r = newServiceRig(t)
	r.set("good", "1", "2", "")
	r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, Number: 2})
	r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, Number: 1})
}

// A release that deletes an entity by mistake creates a blank one with the next command. Both writes are its own, so a
// revert discards them, and can be undone. An entity that anyone else has created again is left alone.
func TestRevertOfAReleaseAfterARecreation(t *testing.T) {
	revert := keeper.DataRequest{Op: keeper.Revert, Release: "bad"}
	r := newServiceRig(t)
	r.set("good", "1")
	r.set("bad", "", "2", "3")
	r.requireOutcome(keeper.Reverted, revert)
	assert.Equal(t, "1", r.history()[0])
	r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByRevert})
	assert.Equal(t, "3", r.history()[0])

	r = newServiceRig(t)
	r.set("good", "1")
	r.set("bad", "")
	r.set("good", "2")
	r.requireOutcome(keeper.Conflict, revert)
	r.set("bad", "3")
	r.requireOutcome(keeper.Conflict, revert)
}

// The same release deletes the entity, and creates it again on a node that keeps no history.
func TestRevertSparesAnEntityThatWasRecreatedWithoutAHistory(t *testing.T) {
	r := newServiceRig(t)
	r.set("good", "1", "")
	r.off = true
	r.set("good", "2")
	r.off = false
	r.requireOutcome(keeper.NoEarlierState, keeper.DataRequest{Op: keeper.Revert, Number: 1})
}

// An entity that was written without a history is never reported as unchanged.
func TestRevertAcrossAGapInTheHistory(t *testing.T) {
	for name, story := range map[string]func(*dataRig){
		"written":       func(r *dataRig) { r.set("bad", "2") },
		"written since": func(r *dataRig) { r.set("bad", "2"); r.set("good", "3") },
		"deleted":       func(r *dataRig) { r.set("bad", "") },
		"recreated":     func(r *dataRig) { r.set("bad", ""); r.set("good", "3") },
		"saved, then dropped": func(r *dataRig) {
			r.off = false
			r.set("bad", "2")
			r.set("good", "3")
			r.off = true
			r.set("next", "4")
		},
		"deleted on a full disk": func(r *dataRig) { r.off, r.full = false, true; r.set("bad", "") },
	} {
		for _, off := range []bool{true, false} {
			t.Run(name, func(t *testing.T) {
				r := newServiceRig(t)
				r.set("good", "1")
				to := r.now().UnixMilli()
				r.off = true
				story(r)
				r.off, r.elapsed = off, r.elapsed+time.Second
				for _, request := range []keeper.DataRequest{{Release: "bad"}, {To: to}} {
					request.Op = keeper.Revert
					assert.True(t, r.requireOutcome(keeper.NoEarlierState, request).HistoryGap)
				}
				meta, _ := r.Row([]byte(keeper.MetaKey))
				state, _ := r.Row([]byte(keeper.StateKey))
				_, written := new(machine.Entity).WrittenBy(meta, nil, state, 0, "bad")
				require.True(t, written)
				if !off {
					r.requireOutcome(keeper.Unchanged, keeper.DataRequest{Op: keeper.Revert, Release: "other"})
				}
			})
		}
	}
}

// Writes under a wrong clock have no true time, so a revert cannot know which of them precede its target.
func TestRevertAfterAClockStep(t *testing.T) {
	const step = 2 * time.Hour
	r := newServiceRig(t)
	r.set("good", "1")
	r.elapsed += step
	r.set("good", "2")
	r.elapsed += time.Minute - step
	during := keeper.DataRequest{Op: keeper.Revert, To: r.now().UnixMilli(), DryRun: true}
	require.Equal(t, keeper.Conflict, r.data(during).Outcome)

	r.elapsed += time.Minute
	require.NoError(t, r.handle(keeper.Request{Op: keeper.ResetClock, Alarms: keeper.KeepAlarms}.Payload()).Err)
	require.Equal(t, keeper.Conflict, r.data(during).Outcome)
	var at int64
	for _, state := range []string{"3", "4"} {
		at = r.now().UnixMilli() + 10
		r.elapsed += 2 * time.Minute
		r.set("good", state)
	}
	require.Equal(t, keeper.Reverted, r.data(keeper.DataRequest{Op: keeper.Revert, To: at}).Outcome)
	require.Equal(t, []string{"3", "4", "3", "2", "1"}, r.history())
}

// The list of saved states is in several rows. If one is damaged, the others would describe another history.
func TestDeletionDropsADamagedListWhole(t *testing.T) {
	r := newServiceRig(t)
	for i := range 14 {
		r.set(fmt.Sprint("release ", i), fmt.Sprint(i))
	}
	require.Len(t, r.history(), 14)
	listRows := func() []sharding.Row {
		all, _ := r.Rows(nil, 0)
		return slices.DeleteFunc(all, func(row sharding.Row) bool { return !keeper.ListsHistory(row.Key) })
	}
	list := listRows()
	require.Greater(t, len(list), 1)
	meta, _ := r.Row([]byte(keeper.MetaKey))
	state, _ := r.Row([]byte(keeper.StateKey))
	before, _ := new(machine.Entity).WrittenBy(meta, list, state, 0, "release 13")
	assert.Equal(t, history.Key(13), before)

	r.Write(sharding.Row{Key: list[1].Key, Value: []byte{0xff}})
	require.Error(t, r.handle(commandOf("1")).Err)
	require.NoError(t, r.handle(keeper.Request{Op: keeper.Delete}.Payload()).Err)
	assert.Empty(t, listRows())
	r.set("next", "1", "2")
	assert.Equal(t, []string{"2", "1"}, r.history())
}
