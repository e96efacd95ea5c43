package machine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// An import never changes an entry, leaves a gap in a log, or gives an entity the log of another.
func TestImportOfALog(t *testing.T) {
	log := func(start uint64, values ...string) keeper.DataRequest {
		r := keeper.DataRequest{Op: keeper.ImportParts, LogStart: start}
		for _, v := range values {
			r.Log = append(r.Log, []byte(v))
		}
		return r
	}
	r := newServiceRig(t)
	r.requireOutcome(keeper.Conflict, log(2, "2"))
	r.requireOutcome(keeper.Rejected, log(1, "{"))
	assert.Equal(t, 2, r.data(log(1, "1", "2")).LogEntries)
	assert.Equal(t, 1, r.data(log(2, "2", "3")).LogEntries)
	r.requireOutcome(keeper.Conflict, log(5, "5"))
	withState := log(3, "0", "4")
	withState.State = []byte("1")
	r.requireOutcome(keeper.Conflict, withState)
	assert.Empty(t, r.etag())
	r.set("good", "1", "")
	r.requireOutcome(keeper.Conflict, log(1, "1"))

	r = newServiceRig(t)
	r.set("good", "1")
	r.requireOutcome(keeper.Conflict, log(1, "1"))
}

// The alarm of a compiled-in kind runs after an export and an import, and not again when the import is repeated.
func TestImportOfAnAlarm(t *testing.T) {
	arm := durable.Command[tallyState, int, int]{Name: "arm"}
	kind := tallyKind(1, durable.On(arm, func(_ *tallyState, t *durable.Turn, n int) (int, error) {
		durable.Command[tallyState, int, int]{Name: "add"}.At(t, t.Now().Add(time.Minute), n)
		return 0, nil
	}))
	from, r := &dataRig{t: t, kind: kind}, &dataRig{t: t, kind: kind}
	require.NoError(t, from.handle(wire.JSONCommand("arm", []byte("7"))).Err)
	rows, _ := from.Rows([]byte(keeper.AlarmPrefix), 1)
	a, err := new(machine.Entity).ExportAlarm(rows[0])
	require.NoError(t, err)
	request := keeper.DataRequest{Op: keeper.ImportParts, Alarms: []keeper.Alarm{a}}
	assert.Equal(t, 1, r.data(request).Alarms)
	assert.Zero(t, r.requireOutcome(keeper.Unchanged, request).Alarms)
	r.elapsed = time.Minute
	r.handle(nil)
	assert.Equal(t, `{"N":7}`, r.history()[0])
	r.requireOutcome(keeper.Conflict, request)

	request.Alarms = []keeper.Alarm{{Name: "unknown", At: a.At}}
	r.requireOutcome(keeper.Rejected, request)
}

// A part of a log is added to an entity that has a state only if the request names that state.
func TestImportOfALogNeedsItsState(t *testing.T) {
	r := newServiceRig(t)
	part := keeper.DataRequest{Op: keeper.ImportParts, LogStart: 1, Log: [][]byte{[]byte(`"created"`)}}
	r.data(part)
	r.set("good", `{"a":1,"b":2}`)
	r.requireOutcome(keeper.Unchanged, part)
	part.Log = append(part.Log, []byte("2"))
	r.requireOutcome(keeper.Conflict, part)
	for _, other := range []string{keeper.HashOfState(1, []byte("0")), keeper.HashOfState(2, []byte(`{"a":1,"b":2}`))} {
		part.LogOf = other
		r.requireOutcome(keeper.Conflict, part)
	}
	part.LogOf = keeper.HashOfState(1, []byte(`{"b":2.0, "a":1}`))
	assert.Equal(t, 1, r.data(part).LogEntries)
	part.Log, part.LogOf, part.ETag = append(part.Log, []byte("3")), "", r.etag()
	assert.Equal(t, 1, r.data(part).LogEntries)
}
