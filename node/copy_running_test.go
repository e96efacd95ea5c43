package node

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Copies of a majority of the voters could elect a leader, whose log would replace that of the original nodes.
func TestCopyOfARunningNodeIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.start(f.config("a"))
		f.start(f.config("b"))
		original := f.config("c")
		c := f.start(original)
		f.settled()
		require.NoError(t, f.stop(c))
		copied := *original
		copied.DataDir = filepath.Join(t.TempDir(), "copy")
		copyDir(t, original.DataDir, copied.DataDir)
		inPlace := *original
		inPlace.Transport.Bind = c.addr.Transport
		c = f.start(&inPlace)
		f.settled()

		_, err := f.tryStart(&copied)
		require.ErrorAs(t, err, new(*datadir.CopyError))
		require.ErrorContains(t, err, c.addr.Transport)
		require.True(t, IsConfig(err))
		f.settled()

		require.NoError(t, f.stop(c))
		_, err = f.tryStart(&copied)
		require.ErrorAs(t, err, new(*datadir.CopyError), "a restart of the original does not let the copy in")

		f.start(original) // the original itself may move
		f.settled()
	})
}
