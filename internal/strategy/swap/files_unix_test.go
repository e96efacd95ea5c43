//go:build unix

package swap

import (
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/strategy/modules"
)

// A named pipe in the place of a file, or of its signature, opens once somebody writes to it. The node must not wait
// for that, and takes the file that comes after.
func TestPipeIsNoStrategy(t *testing.T) {
	t.Parallel()
	one, two := variant(t, 1), variant(t, 2)
	a, b, path := filedTown(t, one)
	for i, pipe := range []string{path, path + modules.SignatureSuffix} {
		require.NoError(t, unix.Mkfifo(pipe+".new", 0o600))
		require.NoError(t, os.Rename(pipe+".new", pipe))
		next := [][]byte{two, one}[i]
		if pipe == path {
			b.awaitCount(FileRefused, 1)
			assert.Eventually(t, func() bool { return b.log.contains("is not a regular file") }, patience, poll)
		} else { // without signing keys it does not count
			require.Eventually(t, func() bool { return b.log.contains("invalid signature file") }, patience, poll)
		}
		put(t, path, next)
		a.awaitDigest(digest.Of(next))
	}
}
