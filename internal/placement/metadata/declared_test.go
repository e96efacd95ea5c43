package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// newNamedLog has the named type "t", with the metric "heap".
func newNamedLog(t *testing.T, version uint8) *oldLog {
	l := newOldLog(t, version)
	settings := &protocol.WorkerSettings{Lease: 1, Timeout: 1, MaxShards: 9, MaxNames: 9, Metrics: []string{"heap"}}
	require.Empty(t, l.append(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: who("a"), Info: protocol.NodeInfo{MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{{Type: "t", NumShards: 9, Workers: settings}},
	}}))
	return l
}

// edit resolves a request as the leader does, and applies its entry as it is read from the log.
func (l *oldLog) edit(e protocol.EditNames, o protocol.EditOptions) (code string) {
	e.Type = "t"
	body, _, r := l.ResolveEdit(e, o)
	if body == nil {
		return r.Code
	}
	encoded, err := protocol.EncodeEntry(&protocol.Entry{V: l.version, Kind: protocol.KindEditNames, EditNames: body})
	require.NoError(l.t, err)
	entry, err := protocol.DecodeEntry(encoded)
	require.NoError(l.t, err)
	return l.append(*entry)
}

func (l *oldLog) put(n protocol.NamedShard, kept protocol.NameFields) (code string) {
	options := protocol.EditOptions{Keep: map[string]protocol.NameFields{n.Name: kept}}
	return l.edit(protocol.EditNames{Put: []protocol.NamedShard{n}}, options)
}

func (l *oldLog) setMetrics(metrics ...string) {
	body := &protocol.SetWorkerSetting{Type: "t", Key: "load.metrics", From: protocol.WorkerSettings{Metrics: metrics}}
	require.Empty(l.t, l.append(protocol.Entry{Kind: protocol.KindSetWorkerSetting, SetWorkerSetting: body}))
}

func declaring(name, metric string, value protocol.Figure) protocol.NamedShard {
	return protocol.NamedShard{Name: name, Load: protocol.DeclaredLoad{{Metric: metric, Value: value}}}
}

func heapOfFirst(s *State) protocol.Figure {
	figure, _ := DeclaredLoad(s.Type("t"), 0, "heap")
	return figure
}

func TestDeclarationsFollowTheEdits(t *testing.T) {
	l := newNamedLog(t, protocol.Version)
	check := func(code string, heap protocol.Figure, want Declarations) {
		t.Helper()
		require.Empty(t, code)
		assert.Equal(t, heap, heapOfFirst(l.State))
		assert.Equal(t, want, DeclarationsOf(l.Type("t")))
	}
	withData := protocol.NamedShard{Name: "a", Data: []byte("1")}
	check(l.put(declaring("a", "heap", 0), 0), 0, Declarations{Names: 1, Changes: 1})
	revision := l.Type("t").NamesRevision("")
	check(l.put(declaring("a", "heap", 7), 0), 7, Declarations{Names: 1, Changes: 2})
	assert.NotEqual(t, revision, l.Type("t").NamesRevision(""))
	check(l.put(withData, protocol.NameLoad), 7, Declarations{Names: 1, Changes: 2})
	check(l.edit(protocol.EditNames{Pause: []string{"a"}}, protocol.EditOptions{}), 7, Declarations{1, 2})
	check(l.put(withData, 0), protocol.NoFigure, Declarations{Changes: 3})
	check(l.put(declaring("a", "heap", 8), 0), 8, Declarations{Names: 1, Changes: 4})
	deletion := protocol.EditNames{Delete: []string{"a"}}
	check(l.edit(deletion, protocol.EditOptions{}), protocol.NoFigure, Declarations{Changes: 5})
	assert.Zero(t, l.Type("t").names.bytes)
}

func TestALoadOutlastsItsMetric(t *testing.T) {
	l := newNamedLog(t, protocol.Version)
	assert.Equal(t, CodeRefused, l.put(declaring("a", "typo", 1), 0))
	assert.Equal(t, CodeRefused, l.put(declaring("a", "heap", protocol.MaxFigure+1), 0))
	require.Empty(t, l.put(declaring("a", "heap", 1), 0))

	before := DeclarationsOf(l.Type("t"))
	l.setMetrics("cpu")
	assert.NotEqual(t, before, DeclarationsOf(l.Type("t")))
	assert.Equal(t, protocol.NoFigure, heapOfFirst(l.State))
	assert.Empty(t, l.put(declaring("a", "heap", 2), 0), "it has declared that before")
	assert.Equal(t, CodeRefused, l.put(declaring("b", "heap", 2), 0))

	l.setMetrics("cpu", "heap")
	assert.EqualValues(t, 2, heapOfFirst(l.State))
}

func TestDeclaredLoadsAreStoredFromTheirVersion(t *testing.T) {
	l := newNamedLog(t, protocol.VersionOfDeclaredLoads-1)
	name := declaring("a", "heap", protocol.MaxFigure)
	assert.Equal(t, CodeConflict, l.put(name, 0))
	body := &protocol.EditNames{Type: "t", Put: []protocol.NamedShard{name}}
	assert.Equal(t, CodeConflict, l.append(protocol.Entry{Kind: protocol.KindEditNames, EditNames: body}))
	assert.Empty(t, l.put(protocol.NamedShard{Name: "a"}, protocol.NameLoad))

	l.activate(protocol.VersionOfDeclaredLoads)
	require.Empty(t, l.put(name, 0))
	snapshot, err := l.Snapshot()
	require.NoError(t, err)
	restored := NewState(Mutations{})
	require.NoError(t, restored.Restore(snapshot))
	assert.Equal(t, protocol.MaxFigure, heapOfFirst(restored))
	assert.Equal(t, 1, DeclarationsOf(restored.Type("t")).Names)
}
