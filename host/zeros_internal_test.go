package host

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// To share empty pages changes no byte, in the memory or beside it, however the memory lies in the kernel's pages.
func TestSharingZerosChangesNothing(t *testing.T) {
	full := [][]byte{bytes.Repeat([]byte{7}, imagePage)}
	empty := func(n int) [][]byte { return slices.Repeat([][]byte{zeroPage[:]}, n) }
	img := &image{pages: slices.Concat(empty(40), full, empty(1), full, full, empty(leastShared), full, empty(33))}
	for _, offset := range []int{0, 1, imagePage - 1} {
		all := slices.Concat(full[0][:offset], slices.Concat(img.pages...), full[0])
		want := bytes.Clone(all)
		img.shareZeros(all[offset : len(all)-imagePage])
		require.True(t, bytes.Equal(want, all), "at offset %d", offset)
	}
}
