package backup

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func headWithLists(lists ...List) Head {
	h := someHead
	h.Lists = lists
	return h
}

var someFigures = protocol.DeclaredLoad{{Metric: "heap", Value: 7}}

var someList = List{Type: "camera", Count: 1, Names: []Name{
	{protocol.NamedShard{Name: "gate", Data: []byte("1"), Require: "gpu"}, true, "w1", someFigures},
}}

// The command rewrites a backup to apply purges.
func TestRewriteKeepsLists(t *testing.T) {
	var rewritten bytes.Buffer
	file := encodeAs(t, formatPlain, headWithLists(List{Type: "empty"}, someList), somePages...)
	require.NoError(t, Rewrite(&rewritten, bytes.NewReader(file), nil))
	r, err := NewReader(&rewritten)
	require.NoError(t, err)
	assert.Equal(t, []List{{Type: "empty"}, someList}, r.Lists)
}

// A salvaged backup has no version, and its restore would otherwise be refused only at the first load.
func TestDeclaredLoadsNeedTheirVersion(t *testing.T) {
	name := Name{NamedShard: protocol.NamedShard{Name: "a", Load: protocol.DeclaredLoad{{Metric: "m", Value: 1}}}}
	h := headWithLists(List{Type: "a", Count: 1, Names: []Name{name}})
	r, err := NewReader(bytes.NewReader(encodeAs(t, formatCompressed, h, somePages...)))
	require.NoError(t, err)
	assert.Equal(t, h.Lists, r.Lists)
	assert.EqualValues(t, protocol.VersionOfDeclaredLoads, r.minVersion())
}

func TestDamagedListsAreRefused(t *testing.T) {
	of := func(n protocol.NamedShard) []List {
		return []List{{Type: "a", Count: 1, Names: []Name{{NamedShard: n}}}}
	}
	for why, lists := range map[string][]List{
		"twice":     {someList, someList},
		"too few":   {{Type: "a", Count: 2, Names: someList.Names}},
		"negative":  {{Type: "a", Count: -1}},
		"stored":    {{Type: someHead.Types[0].Name}},
		"no name":   of(protocol.NamedShard{}),
		"bad rule":  of(protocol.NamedShard{Name: "a", Require: "(("}),
		"much data": of(protocol.NamedShard{Name: "a", Data: make([]byte, protocol.MaxShardData+1)}),
		"bad load":  of(protocol.NamedShard{Name: "a", Load: protocol.DeclaredLoad{{}}}),
	} {
		_, err := NewReader(bytes.NewReader(encodeAs(t, formatCompressed, headWithLists(lists...), somePages...)))
		assert.ErrorContains(t, err, "damaged", why)
	}
	file := encodeAs(t, formatCompressed, headWithLists(someList), somePages...)
	file[len(magic)] = formatCompressed
	_, err := NewReader(bytes.NewReader(file))
	assert.ErrorContains(t, err, "its format does not fit")
}
