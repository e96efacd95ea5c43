package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// Nodes whose replicas are out of sync have state too, and the view does not list them.
func TestDryRunOfADropNamesEveryDisk(t *testing.T) {
	for _, nodes := range [][]sharding.NodeID{nil, {"b"}} {
		v := spec.DropView{Type: "cart", Shards: 4, Persistence: "embedded", Nodes: nodes}
		assert.Contains(t, describeDrop(v), "on the disk of every node")
	}
}

func TestExplanationOfARemovedType(t *testing.T) {
	var out strings.Builder
	v := spec.ExplainView{Type: "cart", Node: "b", State: "waiting", Unhosted: true}
	require.NoError(t, printExplanation(&out, v, false))
	assert.Contains(t, out.String(), "node b has its state, but no longer hosts the type")
	assert.NotContains(t, out.String(), "start it again")
}
