package projection

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// defaultingKind gives n a default in the states that have "old", and changes the entries that have it.
type defaultingKind struct {
	jsonSource
	version int
	schema  string
	calls   atomic.Int32
}

func (k *defaultingKind) StateVersion() int { return k.version }
func (k *defaultingKind) Schema() string    { return k.schema }

func (k *defaultingKind) Upgrade(row []byte, name string, entries []contract.Item) keeper.Upgrading {
	k.calls.Add(1)
	u := keeper.Upgrading{Collections: []string{name}}
	if strings.Contains(string(row), "old") {
		u.State = []byte(`{"n":0}`)
	}
	for _, e := range entries {
		if strings.Contains(string(e.Value), "old") {
			u.Writes = append(u.Writes, contract.Write{Collection: name, Key: e.Key, Value: []byte(`{"n":0}`)})
		}
	}
	return u
}

func newComparedShard(t *testing.T, version int, spec string, rows ...journal.Row) (*manualShard, *defaultingKind) {
	m, kind := newManualShard(t), &defaultingKind{version: version, schema: "1"}
	m.typ.source, m.typ.cfg.Shard = kind, func(sharding.ShardID) *Shard { return m.Shard }
	require.NoError(t, m.handle.Write(t.Context(), append(rows, stateOf("b", `{}`))...))
	m.defineOnly(1, "indexes.x", spec)
	m.finishWork()
	return m, kind
}

func stateOf(id, state string) journal.Row {
	return journal.Row{Entity: id, Key: []byte(keeper.StateKey), Value: []byte("\x01" + state)}
}

// settled returns the result of the first query that does not have to wait for a search.
func (m *manualShard) settled() Result {
	for {
		r, err := m.typ.Find(m.t.Context(), Request{Index: 1, Shards: []Share{{}}, To: index.End(nil)})
		require.NoError(m.t, err)
		require.Empty(m.t, r.Failed)
		if len(r.Doubts) == 0 || r.Doubts[0].Why != errSearching.Error() {
			return r
		}
	}
}

func (m *manualShard) writeState(id, state string, c keeper.Changes) {
	turn := m.Begin(id)
	defer turn.End()
	c.StateChanged, c.State, c.Version = true, []byte(state), 1
	turn.Changed(c)
	commit := func(rows []journal.Row) error { return m.handle.Write(m.t.Context(), rows...) }
	require.NoError(m.t, turn.Append(m.handle.Journal(), []journal.Row{stateOf(id, state)}, commit))
}

func (m *manualShard) move() { m.Shard = m.typ.NewShard(m.t.Context(), 0, m.log, m) }

// A verdict outlasts its owner and the code's own writes, but no other release and no other write of a candidate.
func TestVerdictHoldsUntilItMayBeWrong(t *testing.T) {
	for name, writer := range map[string]keeper.Changes{"operator": {}, "other code": {ByCode: true, Release: "1"}} {
		m, kind := newComparedShard(t, 1, "n")
		require.False(t, m.settled().Outdated)
		require.EqualValues(t, 1, kind.calls.Load(), "only b lacks the field")

		m.writeState("c", `{}`, keeper.Changes{ByCode: true, Release: "1"})
		m.move()
		require.False(t, m.settled().Outdated)
		require.EqualValues(t, 1, kind.calls.Load())

		kind.schema = "2"
		require.False(t, m.settled().Outdated)
		require.EqualValues(t, 3, kind.calls.Load())

		m.writeState("d", `{"old":1}`, writer)
		require.True(t, m.settled().Outdated, name)
		m.move()
		require.True(t, m.settled().Doubts[0].Lasting, name)

		m.writeState("d", `{"n":0}`, keeper.Changes{ByCode: true, Release: "2"})
		assert.Equal(t, Result{Count: 2}, m.settled())
	}
}

func TestComparisonReachesTheLastEntryOfTheLastEntity(t *testing.T) {
	for _, last := range []string{`{"n":1}`, `{"old":1}`} {
		var rows []journal.Row
		for i := range 2 * searchEntities {
			rows = append(rows, stateOf(fmt.Sprint("e", i), `{}`))
		}
		for i := range 2 * sampleEntries {
			key := collection.RowKey("cards", fmt.Sprint(i))
			rows = append(rows, journal.Row{Entity: "z", Key: key, Value: []byte(`{"n":1}`)})
		}
		rows = append(rows, stateOf("z", `{}`),
			journal.Row{Entity: "z", Key: collection.RowKey("cards", "last"), Value: []byte(last)})
		m, _ := newComparedShard(t, 2, `{ on = "cards", by = ["n"] }`, rows...)
		assert.Equal(t, last != `{"n":1}`, m.settled().Outdated)
	}
}

// A verdict without candidates outlasts deployments, so the release that it names is usually gone.
func TestAPutAfterADeploymentComparesOnlyItsEntity(t *testing.T) {
	m, kind := newComparedShard(t, 1, "n")
	m.writeState("b", `{"n":1}`, keeper.Changes{})
	require.False(t, m.settled().Outdated)
	m.move()
	require.NoError(t, m.Load(t.Context()))
	kind.schema = "2"
	// Only a search of the whole shard would find this row, which no turn has written.
	require.NoError(t, m.handle.Write(t.Context(), stateOf("hidden", `{}`)))
	m.writeState("c", `{}`, keeper.Changes{})
	require.False(t, m.settled().Outdated)
	assert.EqualValues(t, 1, kind.calls.Load())
	m.writeState("d", `{"old":1}`, keeper.Changes{})
	assert.True(t, m.settled().Outdated)
}

type describedService struct {
	contract.Service
	err error
}

func (s describedService) Describe(context.Context) (*contract.Description, error) {
	return &contract.Description{Version: 1}, s.err
}

func (s describedService) Turns(context.Context, *contract.Entity) (*contract.Result, error) {
	return &contract.Result{Turns: []contract.Outcome{{Reply: json.RawMessage("[]")}}}, s.err
}

func TestQueryNeedsOneAnswerOfTheService(t *testing.T) {
	m, _ := newComparedShard(t, 1, "n")
	for i, down := range []error{context.DeadlineExceeded, nil, context.DeadlineExceeded} {
		m.typ.cfg.Service = describedService{err: down}
		assert.Equal(t, i == 0, m.settled().Outdated)
	}
}

// Two releases answer and write in turn, as in a rolling deployment. Each compares the shard only once.
func TestOnlyWhatAnotherWriterHasStoredIsComparedAgain(t *testing.T) {
	var rows []journal.Row
	for i := range 2 * searchEntities {
		rows = append(rows, stateOf(fmt.Sprint("e", i), `{}`))
	}
	m, kind := newComparedShard(t, 1, "n", rows...)
	callsOfQuery := func(release string) int {
		kind.schema = release
		kind.calls.Store(0)
		require.False(t, m.settled().Outdated)
		return int(kind.calls.Load())
	}
	require.Equal(t, len(rows)+1, callsOfQuery("1"))
	m.move()
	require.NoError(t, m.Load(t.Context()))
	m.writeState("b", `{}`, keeper.Changes{ByCode: true, Release: "2"})
	assert.Equal(t, 1, callsOfQuery("1"), "after a stored verdict")
	require.Equal(t, len(rows)+1, callsOfQuery("2"))
	for range 2 {
		m.writeState("c", `{}`, keeper.Changes{ByCode: true, Release: "1"})
		m.writeState("d", `{}`, keeper.Changes{ByCode: true, Release: "2"})
		m.writeState("e", `{}`, keeper.Changes{})
		assert.Equal(t, []int{2, 2, 0}, []int{callsOfQuery("1"), callsOfQuery("2"), callsOfQuery("1")})
	}

	for i := range maxWritten + 1 {
		m.writeState(fmt.Sprint("e", i), `{}`, keeper.Changes{})
	}
	assert.Equal(t, maxWritten+5, callsOfQuery("2"), "too many to remember")
	m.move()
	assert.Zero(t, callsOfQuery("2"))
	m.writeState("c", `{"old":1}`, keeper.Changes{ByCode: true, Release: "1"})
	assert.True(t, m.settled().Outdated)
}

// silentKind stores no entries in an upgrade, and gives a fixed reply.
type silentKind struct {
	*defaultingKind
	reply keeper.Upgrading
}

func (k *silentKind) Upgrade([]byte, string, []contract.Item) keeper.Upgrading {
	k.calls.Add(1)
	return k.reply
}

func TestEntryThatLacksAFieldNeedsCodeThatTellsItsDefaults(t *testing.T) {
	entry := func(key, value string) journal.Row {
		return journal.Row{Entity: "z", Key: collection.RowKey("cards", key), Value: []byte(value)}
	}
	rows := []journal.Row{stateOf("z", `{}`), entry("last", `{}`)}
	for i := range 2 * sampleEntries {
		rows = append(rows, entry(fmt.Sprint(i), `{"n":1}`))
	}
	for _, version := range []int{1, 2} {
		m, kind := newComparedShard(t, version, `{ on = "cards", by = ["n"] }`, rows...)
		for i, c := range []struct {
			reply keeper.Upgrading
			why   string
		}{
			{keeper.Upgrading{Collections: []string{contract.NoDefaults}}, ""},
			{keeper.Upgrading{Collections: []string{"others"}}, "declare an upgrade function for cards"},
			{keeper.Upgrading{Collections: []string{"cards"}}, ""},
			{keeper.Upgrading{Failed: true}, "is stored without"},
		} {
			kind.schema, m.typ.source = fmt.Sprint("release ", i), &silentKind{kind, c.reply}
			r := m.settled()
			require.Equal(t, c.why != "", r.Outdated, "version %d, release %d", version, i)
			if r.Outdated {
				assert.Contains(t, r.Doubts[0].Why, c.why)
			}
			m.move()
		}
	}
}
