package keeper

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzLogCursor(f *testing.F) {
	for _, seed := range []string{"0", "7", "7-00000001000000ff", "7-", "-1", "7-ff", "0-0000000100000000"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if c, ok := ParseLogCursor(text); ok {
			again, ok := ParseLogCursor(c.String())
			require.True(t, ok)
			require.Equal(t, c, again)
		}
	})
}
