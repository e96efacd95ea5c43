package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/rows/rowstest"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// timelineOf parses states such as "1:a", which is release 1 writing a. The release r is a revert; - is no state.
func timelineOf(text string) (t Timeline) {
	for word := range strings.FieldsSeq(text) {
		release, value, _ := strings.Cut(word, ":")
		s := State{Release: strings.Replace(release, "r", keeper.ByRevert, 1)}
		if value != "-" {
			s.Checksum = Checksum([]byte(value))
		}
		t = append(t, s)
	}
	return t
}

func TestStateBeforeARelease(t *testing.T) {
	for _, c := range []struct {
		name, states, release string
		target, other         int
	}{
		{"its last writer", "1:a 1:b 2:x 2:y", "2", 1, -1},
		{"untouched", "1:a 1:b", "2", 1, -1},
		{"created by it", "2:x 2:y", "2", -1, -1},
		{"deleted by it", "1:a 2:-", "2", 0, -1},
		{"changed since", "1:a 2:x 1:b", "2", 0, 2},
		{"replicas of both releases", "1:a 2:x 1:b 2:y", "2", 0, 2},
		{"a repeat keeps later writes", "1:a 2:x r:a 1:b", "2", 3, -1},
		{"a repeat after force", "1:a 2:x 1:b r:a 1:c", "2", 4, -1},
		{"deployed again", "1:a 2:x r:a 1:b 2:y", "2", 3, -1},
		{"undo of a revert", "1:a 2:x r:a", keeper.ByRevert, 1, -1},
		{"after that undo", "1:a 2:x r:a r:x", "2", 2, -1},
		{"it has also written the good state", "1:a 2:a 2:x r:a", "2", 3, -1},
	} {
		target, other := timelineOf(c.states).choose(keeper.DataRequest{Release: c.release})
		assert.Equal(t, [2]int{c.target, c.other}, [2]int{target, other}, c.name)
	}
}

// Thinning keeps the reach of the history and the state before each release, even while two releases alternate. Gaps
// grow with age.
func TestThinning(t *testing.T) {
	const minutes = 1440
	var states []State
	random := rand.New(rand.NewPCG(1, 2))
	for minute := range int64(minutes) {
		release := fmt.Sprint(minute / 500)
		if minute > 1000 && minute < 1030 {
			release = fmt.Sprint(1 + random.IntN(2))
		}
		s := State{Number: uint64(minute), Release: release, Replaced: minute * saveInterval, Checksum: 1}
		states = append(states, s)
		if len(states) > MaxSaved {
			i := leastNeeded(states)
			states = slices.Delete(states, i, i+1)
		}
	}
	for _, number := range []uint64{0, 499, 999, minutes - 2, minutes - 1} {
		assert.True(t, slices.ContainsFunc(states, func(s State) bool { return s.Number == number }), number)
	}
	for i, s := range states[1:] {
		assert.LessOrEqual(t, s.Number-states[i].Number, 1+(minutes-states[i].Number)/5, "before %d", s.Number)
	}
}

// An upgrade that alternates with commands leaves the earlier states, and a revert of it still sees their writes. An
// earlier upgrade, which was reverted, does not change that.
func TestThinningDuringAnUpgrade(t *testing.T) {
	var states []State
	var now int64
	save := func(release string, after int64) {
		now += after
		states = append(states, State{Release: release, Replaced: now, Checksum: 1})
		if len(states) > MaxSaved {
			i := leastNeeded(states)
			states = slices.Delete(states, i, i+1)
		}
	}
	for _, release := range []string{"1", keeper.ByUpgrade, keeper.ByRevert} {
		save(release, saveInterval)
	}
	for range 1440 {
		save("1", saveInterval)
	}
	began := now
	for range 2000 {
		save(keeper.ByUpgrade, 20)
		save("2", 20)
	}
	for range 200 {
		save(keeper.ByUpgrade, saveInterval/10)
	}
	assert.Greater(t, slices.IndexFunc(states, func(s State) bool { return s.Replaced > began }), MaxSaved/4)
	target, other := Timeline(states).choose(keeper.DataRequest{Release: keeper.ByUpgrade})
	assert.Equal(t, began, states[target].Replaced)
	assert.Positive(t, other)
}

func TestHistoryAlone(t *testing.T) {
	var store rowstest.Store
	var written, loaded History
	at := Present{Now: int64(time.Hour), Retention: time.Hour, Version: 1}
	for _, release := range []string{"old", "new", "new"} {
		store.Commit(func(out *rows.Output) { written.BeforeWrite(at, release, false, out) })
		at.State = []byte(release)
	}
	require.NoError(t, loaded.Load(store.From(rows.KeyHistory)[0]))
	require.Len(t, loaded.States(), 1, "a release saves its own states only once a minute")
	assert.Equal(t, "old", loaded.States()[0].Release)
	row, err := store.Row(Key(1))
	require.NoError(t, err)
	assert.Equal(t, rows.Versioned(1, []byte("old")), row)

	at.Now = loaded.Expires()
	store.Commit(func(out *rows.Output) { loaded.Expire(at, out) })
	assert.Zero(t, loaded.Expires())
	assert.Empty(t, store.From())
	assert.Empty(t, store.From(sharding.Aside))
}

func TestWhatARevertRestores(t *testing.T) {
	var store rowstest.Store
	var h History
	at := Present{Retention: time.Hour, Version: 1}
	for _, state := range []string{"a1", "b1", "b2", "b3", "c1"} { // a second apart; the letter is the release
		at.Now += int64(time.Second)
		store.Commit(func(out *rows.Output) { h.BeforeWrite(at, state[:1], false, out) })
		at.State = []byte(state)
	}
	timeline := h.Timeline(rows.Versioned(1, at.State), collection.Mark{}, at.Now)
	revert := func(r keeper.DataRequest) any {
		target, reply := h.PlanRevert(timeline, r, "etag", at.Retention, int64(time.Second))
		if target == nil {
			return reply.Outcome
		}
		row, err := store.Row(Key(target.Number))
		require.NoError(t, err)
		return string(row[1:])
	}
	assert.Equal(t, "a1", revert(keeper.DataRequest{Number: 1}))
	assert.Equal(t, keeper.Conflict, revert(keeper.DataRequest{Number: 1, ETag: "other"}))
	assert.Equal(t, "b3", revert(keeper.DataRequest{To: 4500}))
	assert.Equal(t, keeper.Conflict, revert(keeper.DataRequest{To: 3500}), "b2 was not saved")
	assert.Equal(t, "a1", revert(keeper.DataRequest{To: 3500, Force: true}))
	assert.Equal(t, "b3", revert(keeper.DataRequest{Release: "c"}))
	assert.Equal(t, keeper.Conflict, revert(keeper.DataRequest{Release: "b"}), "c has written since")
	assert.Equal(t, "a1", revert(keeper.DataRequest{Release: "b", Force: true}))
	assert.Equal(t, keeper.NoEarlierState, revert(keeper.DataRequest{Release: "a"}))
	assert.Equal(t, keeper.Unchanged, revert(keeper.DataRequest{Release: "d"}))
}

// reload returns the history that a store has.
func reload(t *testing.T, store *rowstest.Store) (h History) {
	for _, r := range store.From() {
		require.NoError(t, h.Load(r))
	}
	return h
}

// Through saves, thinning and expiry, the rows always give the list in memory.
func TestListSurvivesEveryReload(t *testing.T) {
	var store rowstest.Store
	var h History
	random := rand.New(rand.NewPCG(1, 2))
	at := Present{Retention: 24 * time.Hour, Version: 1, State: []byte("state")}
	for step := range 1500 {
		at.Now += random.Int64N(int64(20 * time.Minute))
		before := store.From()
		store.Commit(func(out *rows.Output) {
			if random.IntN(10) == 0 {
				h.Expire(at, out)
			}
			h.BeforeWrite(at, fmt.Sprint(step/40), false, out)
		})
		if len(store.From()) == 1 && len(before) > 1 && random.IntN(2) == 0 {
			store.Write(before[len(before)-1]) // its deletion was cut off
			h.lineage.index.changes = reload(t, &store).lineage.index.changes
		}
		loaded := reload(t, &store)
		require.Equal(t, h.States(), loaded.States())
		require.Equal(t, h.Expires(), loaded.Expires())
		require.Len(t, store.From(sharding.Aside), len(h.States()))
		if random.IntN(5) == 0 {
			h.lineage.index = loaded.lineage.index
		}
	}
	store.Commit(func(out *rows.Output) { h.Purge(0, out) })
	assert.Empty(t, store.From())
}

func TestSaveCostsLittleMoreInAFullHistory(t *testing.T) {
	var h History
	at := Present{Retention: 240 * time.Hour, State: make([]byte, 100)}
	save := func(times int) (size int) {
		var out rows.Output
		for range times {
			at.Now += int64(10 * time.Minute)
			h.BeforeWrite(at, "2026-03-01", false, &out)
		}
		for _, r := range out.Rows {
			size += len(r.Key) + len(r.Value)
		}
		return size / times
	}
	young := save(10)
	save(MaxSaved)
	assert.Less(t, save(MaxSaved), 2*young)
}
