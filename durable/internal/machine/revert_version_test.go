package machine_test

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

var toVersion1 = keeper.DataRequest{Op: keeper.RevertVersion, Version: 1, DeleteCreated: true}

// A revert to a version loses no write of that version, whatever the releases are called and however long they ran.
func TestRevertToAVersion(t *testing.T) {
	for _, next := range []string{"good", "bad"} {
		r := newServiceRig(t)
		r.set("good", "1", "2", "3", "4")
		r.requireOutcome(keeper.Unchanged, toVersion1)
		r.service.version = 2
		r.set(next, "5", "6")
		for range 2 * history.MaxSaved {
			r.set(next, "7")
			r.set("other", "8")
		}
		r.set("fix", "9")
		assert.Zero(t, r.requireOutcome(keeper.Reverted, toVersion1).LostFrom)
		assert.Equal(t, "4", r.history()[0])
		r.requireOutcome(keeper.Unchanged, toVersion1)
	}

	r := newServiceRig(t)
	r.set("good", "1")
	r.service.version = 2
	r.set("first", "2")
	r.set("bad", "")
	r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, Release: "bad"})
	r.requireOutcome(keeper.Reverted, toVersion1)
	assert.Equal(t, "1", r.history()[0], "across a deletion that was undone")

	r, add := &dataRig{t: t, kind: tallyKind(1)}, wire.JSONCommand("add", []byte("1"))
	for i := range 6 { // a compiled-in kind names no release
		if i == 4 {
			r.kind = tallyKind(2, hundredfold)
		}
		r.elapsed += time.Second
		require.NoError(t, r.handle(add).Err)
	}
	r.requireOutcome(keeper.Reverted, toVersion1)
	r.kind = tallyKind(1)
	assert.Equal(t, `{"N":4}`, r.history()[0])
}

// It deletes only an entity that is known to have been created with a newer version.
func TestRevertToAVersionThatAnEntityNeverHad(t *testing.T) {
	for _, earlier := range [][]string{nil, {"1", ""}} {
		r := newServiceRig(t)
		r.set("good", earlier...)
		r.service.version = 2
		r.set("bad", "2", "3")
		r.requireOutcome(keeper.NoEarlierState, keeper.DataRequest{Op: keeper.RevertVersion, Version: 1})
		r.requireOutcome(keeper.Deleted, toVersion1)
		r.requireOutcome(keeper.Unchanged, toVersion1)
	}

	r := newServiceRig(t)
	r.set("good", "1")
	r.service.version, r.off = 2, true
	r.set("bad", "2")
	for _, r.off = range []bool{true, false} {
		assert.True(t, r.requireOutcome(keeper.NoEarlierState, toVersion1).HistoryGap)
		r.set("bad", "3")
	}
}

// rigOfVersion10 has rows that the release "same" wrote under cluster version 10. Its state version 1 wrote 1, 2 and 3
// to the entity "upgraded", and 1 to "deleted". Then its version 2 wrote 4 to the first, and deleted the second.
func rigOfVersion10(t *testing.T, entity string) *dataRig {
	text, err := os.ReadFile("testdata/history-version-10.json")
	require.NoError(t, err)
	var stored map[string][]sharding.Row
	require.NoError(t, json.Unmarshal(text, &stored))
	r := newServiceRig(t)
	r.service.release, r.service.version, r.elapsed = "same", 2, 4*time.Second
	for _, row := range stored[entity] {
		r.Write(row)
	}
	return r
}

// Before cluster version 13, a release that kept its name replaced the last older state without saving it.
func TestRevertToAVersionWhoseLastStateWasNotSaved(t *testing.T) {
	r := rigOfVersion10(t, "upgraded")
	r.requireOutcome(keeper.Conflict, toVersion1)
	forced := toVersion1
	forced.Force = true
	assert.NotZero(t, r.requireOutcome(keeper.Reverted, forced).LostFrom)
}

// It undoes the deletions by newer code, whatever that is called, and no others.
func TestRevertToAVersionAcrossADeletion(t *testing.T) {
	for _, next := range []string{"good", "bad"} {
		for _, later := range [][]string{{""}, {"", "5"}, {"5", ""}, {"5", "", "6", "", "7"}} {
			r := newServiceRig(t)
			r.set("good", "1", "181")
			r.service.version = 2
			r.set(next, later...)
			assert.Zero(t, r.requireOutcome(keeper.Reverted, toVersion1).LostFrom)
			assert.Equal(t, "181", r.history()[0], later)
			r.requireOutcome(keeper.Unchanged, toVersion1)
		}
	}

	r := newServiceRig(t)
	r.set("first", "1")
	r.service.version = 2
	r.set("second", "")
	r.service.version = 3
	r.requireOutcome(keeper.Unchanged, keeper.DataRequest{Op: keeper.RevertVersion, Version: 2})
	r.requireOutcome(keeper.Reverted, toVersion1)
	require.NoError(t, r.handle(keeper.Request{Op: keeper.Delete}.Payload()).Err)
	r.requireOutcome(keeper.Unchanged, toVersion1)

	r = rigOfVersion10(t, "deleted") // nothing notes the version that deletes
	r.requireOutcome(keeper.Conflict, toVersion1)
	r.set("same", "2")
	r.requireOutcome(keeper.Conflict, toVersion1)
	forced := toVersion1
	forced.Force = true
	r.requireOutcome(keeper.Deleted, forced)
}
