package machine_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// An exported line does not bring back an entity that was deleted since, unless the operator insists.
func TestImportOfADeletedEntity(t *testing.T) {
	compiled := tallyKind(1, durable.On(durable.Command[tallyState, int, int]{Name: "drop"},
		func(_ *tallyState, t *durable.Turn, _ int) (int, error) { t.Delete(); return 0, nil }))
	removals := [][]byte{
		commandOf(""), keeper.Request{Op: keeper.Delete}.Payload(),
		keeper.EncodeData(keeper.FormatData, keeper.DataRequest{Op: keeper.Purge}),
	}
	for _, removal := range removals {
		for _, r := range []*dataRig{newServiceRig(t), {t: t, kind: compiled, off: true}} {
			line := keeper.DataRequest{Op: keeper.Import, State: []byte(`{"N":1}`), ETag: "0123456789abcdef"}
			r.handle(wire.JSONCommand("drop", []byte("0"))) // it has had a message, but never a state
			r.requireOutcome(keeper.Created, line)
			r.requireOutcome(keeper.Unchanged, line)
			exported := r.etag()
			require.NoError(t, r.handle(removal).Err)
			line.DryRun = true
			if keeper.IsData(removal) {
				r.requireOutcome(keeper.Conflict, line)
			} else {
				require.NotEmpty(t, r.requireOutcome(keeper.Created, line).Warning, "a repeated import, or an export")
			}
			line.ETag = exported
			r.requireOutcome(keeper.Conflict, line)
			line.Force = true
			r.requireOutcome(keeper.Created, line)
			line.ETag, line.Force = "", false
			r.requireOutcome(keeper.Created, line)
		}
	}
}

// A purge also forgets the line that has created an entity, if that was deleted before and has no history.
func TestImportOfAnEntityThatWasDeletedAndThenPurged(t *testing.T) {
	for _, removal := range [][]byte{commandOf(""), keeper.Request{Op: keeper.Delete}.Payload()} {
		r := newServiceRig(t)
		r.off = true
		line := keeper.DataRequest{Op: keeper.Import, State: []byte(`{"N":1}`), ETag: "0123456789abcdef"}
		r.requireOutcome(keeper.Created, line)
		require.NoError(t, r.handle(removal).Err)
		again := line
		again.DryRun = true
		require.Contains(t, r.requireOutcome(keeper.Created, again).Warning, "deleted")
		r.data(keeper.DataRequest{Op: keeper.Purge})
		r.requireOutcome(keeper.Conflict, line)
	}
}
