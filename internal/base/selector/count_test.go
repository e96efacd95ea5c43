package selector

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCount(t *testing.T) {
	s, err := ParseRequire("atleast  2( !spot, zone in (a, b) ), atleast=1")
	require.NoError(t, err)
	assert.Equal(t, "atleast 2 (!spot,zone in (a,b)),atleast=1", s.String())
	spot := Labels{Zone: "a", Tags: map[string]string{"spot": "", "atleast": "1"}}
	least, of := s.Count()
	assert.Equal(t, 2, least)
	assert.True(t, s.Matches(spot))
	assert.False(t, of.Matches(spot))

	for _, bad := range []string{
		"atleast 0 (a)", "atleast 3 (a)", "atleast 2 a", "atleast 2 ()", "atleast 2 (a", "atleast 1 (atleast 1 (a))",
		"atleast 1 (a),atleast 1 (b)",
	} {
		_, err := ParseRequire(bad)
		assert.Error(t, err, bad)
	}
	_, err = ParsePrefer([]string{"atleast 1 (a)"})
	assert.Error(t, err)
}
