package seeded

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCallSitesDoNotDisturbEachOther(t *testing.T) {
	draw := func(others int) (got []uint64) {
		clear(sequences)
		for range 3 {
			for range others {
				N(10)
			}
			got = append(got, Uint64())
		}
		return got
	}
	first := draw(0)
	assert.Equal(t, first, draw(5))
	assert.NotEqual(t, first[0], first[1])
}
