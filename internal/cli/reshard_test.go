package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
)

// In a reshard from 4 to 16 shards, child 4 is done, 5 is settling and 6 is cleaning. All have lost their owner.
func TestOwnerlessChildIsNotServedByItsParent(t *testing.T) {
	v := spec.ReshardView{
		Shards: 8, Goal: 16, Splits: 12, Finished: 2,
		Active: []spec.SplitView{{Child: 5, State: "settling"}, {Child: 6, State: "cleaning"}},
	}
	assert.Equal(t, 1, countUnsplit(spec.ShardsView{NumShards: 8}, v))
}
