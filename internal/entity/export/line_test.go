package export

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// An earlier state that cannot be read must not look like one that never existed, even if the entity is deleted.
func TestUnreadableEarlierStateIsReported(t *testing.T) {
	for _, present := range []keeper.Exported{{}, {Version: 1, State: []byte("1")}} {
		var c Counts
		c.Add(appendLine(nil, "a", present.State, present, keeper.Exported{Unreadable: "a NaN"}, parts{}, true))
		assert.EqualValues(t, 1, c.Unreadable)
	}
}
