package durablehost

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

func TestTurnsWithoutAKeyGetOneNonceEach(t *testing.T) {
	turns := []contract.Turn{{Key: "k"}, {}, {}}
	addNonces(turns)
	assert.Empty(t, turns[0].Nonce)
	assert.NotEmpty(t, turns[1].Nonce)
	assert.NotEqual(t, turns[1].Nonce, turns[2].Nonce)
	again := slices.Clone(turns)
	addNonces(again)
	assert.Equal(t, turns, again)
}
