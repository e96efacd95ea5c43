package dataplane

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// fullDisk takes nothing, so it cannot begin.
type fullDisk struct{}

var errFull = journal.ErrDiskFull

func (fullDisk) Count() protocol.StoreCount          { return protocol.StoreCount{} }
func (fullDisk) Begin(context.Context, uint64) error { return errFull }
func (fullDisk) Confirm(protocol.ConfirmedCount)     {}
func (fullDisk) Refuses() error                      { return errFull }

// A node whose store cannot begin gets no lease. Whoever asks an entity there hears of the store, and is not sent to
// look for voters.
func TestAskerHearsOfTheStore(t *testing.T) {
	w := newWorld(t, "a*")
	b := w.start(sharding.Member{Node: "b", Incarnation: sharding.NewIncarnation()}, true, func(c *Config) {
		c.Session.Info.Store, c.Disk = sharding.NewIncarnation(), fullDisk{}
	})
	require.Eventually(t, func() bool { _, code := b.Withheld(); return code == reason.DiskFull }, patience, poll)
	var told error
	require.Eventually(t, func() bool { // on a busy machine the asker may give up first
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, told = b.askFor(ctx, "e", probeMsg{})
		return told != nil && !strings.Contains(told.Error(), "the outcome is unknown")
	}, patience, poll)
	assert.ErrorIs(t, told, sharding.ErrUnavailable)
	assert.ErrorContains(t, told,
		"node b gets no lease until its store accepts writes: the disk of data_dir is full; drover ready says more")
}
