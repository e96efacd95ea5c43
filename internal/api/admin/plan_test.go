package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

// An older leader is named without the call that it lacks. Any other failure keeps its cause.
func TestExplainOlderLeader(t *testing.T) {
	for message, want := range map[string]string{
		`this node does not know the call "plan.state/1": it runs another release`:     "node b runs an older release",
		`this node does not know the operation "drain-nodes": it runs another release`: "node b runs an older release",

		"the state is too large": "the state is too large",
	} {
		err := explainOlderLeader(&transport.RemoteError{Member: sharding.Member{Node: "b"}, Message: message}, "plan")
		var p *problem.Error
		require.ErrorAs(t, err, &p)
		assert.Equal(t, problem.Conflict, p.Kind)
		assert.Contains(t, p.Detail, want)
		assert.NotContains(t, p.Detail, "does not know")
	}
}
