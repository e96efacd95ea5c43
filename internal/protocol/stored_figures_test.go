package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestMalformedFiguresAreRefused(t *testing.T) {
	for why, packed := range map[string][]byte{
		"cut off": {0x80}, "too many": {1, 1, 1}, "too large": PackFigures([]Figure{MaxFigure + 1}),
	} {
		_, err := UnpackFigures(packed, 2)
		assert.Error(t, err, why)
	}
}

func FuzzUnpackFigures(f *testing.F) {
	f.Add(PackFigures([]Figure{0, NoFigure, MaxFigure}))
	f.Fuzz(func(t *testing.T, packed []byte) {
		figures, err := UnpackFigures(packed, 8)
		if err != nil {
			return
		}
		again, err := UnpackFigures(PackFigures(figures), 8)
		require.NoError(t, err)
		assert.Equal(t, figures, again)
	})
}
