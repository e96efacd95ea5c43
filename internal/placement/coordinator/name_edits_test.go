package coordinator

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func putKeeping(kept protocol.NameFields, name, data, rule string) EditNames {
	put := protocol.NamedShard{Name: name, Data: []byte(data), Require: rule}
	return EditNames{
		Body:    protocol.EditNames{Type: "t", Put: []protocol.NamedShard{put}},
		Options: protocol.EditOptions{Keep: map[string]protocol.NameFields{name: kept}},
	}
}

// request makes requests before any of them is committed. Their IDs begin at 1.
func (r *workerRig) request(edits ...EditNames) (out []Command) {
	for k, e := range edits {
		out = append(out, r.step(Requested{ID: uint64(k + 1), Request: e})...)
	}
	return out
}

func TestOverlappingPutsKeepEachOthersFields(t *testing.T) {
	r := newNamedRig(t, nil)
	r.put(protocol.NamedShard{Name: "a", Data: []byte("1")})
	out := r.request(putKeeping(protocol.NameData, "a", "", "zone=eu"), putKeeping(0, "b", "", ""),
		putKeeping(protocol.NameRequire, "a", "2", ""))
	assert.Len(t, of[Propose](out), 2, "only the edit of the same name waits")
	assert.Len(t, of[Answer](r.commit(out)), 3)
	want := protocol.NamedShard{Name: "a", Data: []byte("2"), Require: "zone=eu"}
	assert.Equal(t, want, r.m.state.Type("t").Item(0).NamedShard)
}

func TestOnlyOneEditGetsARevision(t *testing.T) {
	r := newNamedRig(t, nil)
	r.put(protocol.NamedShard{Name: "eu/a"}, protocol.NamedShard{Name: "us/a"})
	revision := func(prefix string) string { return r.m.state.Type("t").NamesRevision(prefix) }
	at := func(prefix, name string) EditNames {
		e := putKeeping(0, prefix+name, "1", "")
		e.Options.Prefix, e.Options.Revision = prefix, revision(prefix)
		return e
	}
	answers := of[Answer](r.commit(r.request(at("eu/", "a"), at("eu/", "b"), at("us/", "a"))))
	require.Len(t, answers, 3)
	assert.Equal(t, []string{"", CodeConflict, ""}, []string{answers[0].Code, answers[1].Code, answers[2].Code})
	assert.Equal(t, revision("eu/"), answers[0].Edit.Revision)

	before := revision("")
	r.failOver()
	assert.Equal(t, before, revision(""))
	r.edit(protocol.EditNames{Pause: []string{"us/a"}})
	assert.NotEqual(t, before, revision(""))
}

func TestOnlyChangesOfNamesAreLogged(t *testing.T) {
	r := newNamedRig(t, nil)
	list := items("n", 3, "zone=eu")
	r.put(list...)
	same := protocol.EditNames{Type: "t", Put: list, Delete: []string{"unknown"}, Resume: []string{"n0"}}
	out := r.request(EditNames{Body: same})
	assert.Empty(t, of[Propose](out))
	assert.Equal(t, []string{"unknown"}, of[Answer](out)[0].Edit.Missing)

	list[1].Data, same.Pause = []byte("1"), []string{"n2"}
	entry := of[Propose](r.request(EditNames{Body: same}))[0].Entry
	assert.Equal(t, &protocol.EditNames{Type: "t", Put: list[1:2], Pause: []string{"n2"}}, entry.EditNames)
}

func TestKeptFieldsCountTowardsTheSizeOfAnEdit(t *testing.T) {
	r := newNamedRig(t, nil)
	list, keep := items("n", 300, ""), map[string]protocol.NameFields{}
	for k := range list {
		list[k].Data, keep[list[k].Name] = make([]byte, protocol.MaxShardData), protocol.NameData
	}
	r.put(list...)
	rules := protocol.EditNames{Type: "t", Put: items("n", 300, "zone=eu")}
	assert.Equal(t, CodeRefused, r.ask(EditNames{Body: rules, Options: protocol.EditOptions{Keep: keep}}).Code)
}

func TestLargeEditsWaitAndAreAnsweredWhenLeadershipEnds(t *testing.T) {
	r := newNamedRig(t, nil)
	var edits []EditNames
	for n := range 8 {
		list := items(fmt.Sprint(n, "-"), 250, "")
		for k := range list {
			list[k].Data = make([]byte, protocol.MaxShardData)
		}
		edits = append(edits, EditNames{Body: protocol.EditNames{Type: "t", Put: list}})
	}
	assert.Len(t, of[Propose](r.request(edits...)), 5)
	out, codes := r.step(Deposed{}), map[string]int{}
	for _, answer := range of[Answer](out) {
		codes[answer.Code]++
	}
	assert.Equal(t, map[string]int{CodeUnknownOutcome: 5, CodeNotLeader: 3}, codes)
	assert.Empty(t, of[Propose](out))
}
