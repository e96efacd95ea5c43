package coordinator

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// A strategy may compare every node for each shard, so a call has at most 2²⁰ such pairs.
func TestManyNodesMakeAllocationsSmaller(t *testing.T) {
	const nodes = 1100
	k := &ruled{keepers: newKeepers(t, 1024, 0, "a")}
	k.ask(Pause{On: true})
	for i := 1; i < nodes; i++ {
		k.add(fmt.Sprintf("n%dn", i))
	}
	k.settle()
	asked := k.without(nil, Requested{ID: 1, Request: DrainNode{Node: "a", On: true}})
	require.NotEmpty(t, asked)
	require.Len(t, asked[0], 1<<20/nodes)
}
