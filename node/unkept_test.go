package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Whoever asks an entity of a node that the cluster does not take, since its disk is not mounted, hears just that. It
// stays so when the leader has not been heard from otherwise for long.
func TestAskerHearsOfTheDisk(t *testing.T) { bubble.Test(t, testAskerHearsOfTheDisk) }

func testAskerHearsOfTheDisk(t *testing.T) {
	f := newFleet(t)
	c := f.keeping("a")
	m := f.start(c)
	require.Equal(t, 1, m.adds(t))
	require.NoError(t, f.stop(m))
	require.NoError(t, os.RemoveAll(filepath.Join(c.DataDir, "store")))
	m = f.start(c)
	const why = "data_dir/store of node a is empty, and had the state of 1 shard"
	m.waitsFor(t, why)
	require.Eventually(t, func() bool { return !m.data.Authority().Leads(m.data.Now()) }, patience, poll)
	assert.ErrorContains(t, m.lacks(), why)
	assert.True(t, m.condition("leader").OK, "it is there, and refuses the node")
	var told error
	require.Eventually(t, func() bool { // on a busy machine the asker may give up first
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, told = m.AskEntity(ctx, "counter", "c", []byte("\x01"+`{"add":1}`))
		return told != nil && !strings.Contains(told.Error(), "the outcome is unknown")
	}, patience, poll)
	assert.ErrorIs(t, told, sharding.ErrUnavailable)
	assert.ErrorContains(t, told, "the cluster rejects node a: "+why+"; drover ready says more")
}

// full is a store whose disk is full.
type full struct{ journal.Store }

var errFull = fmt.Errorf("%w: free 129 MiB at least", journal.ErrDiskFull)

func (full) Refuses() error { return errFull }

// A node whose store takes no changes stays ready, since it can do all else. It says so in a warning and a metric.
func TestStoreThatTakesNothing(t *testing.T) { bubble.Test(t, testStoreThatTakesNothing) }

func testStoreThatTakesNothing(t *testing.T) {
	f := newFleet(t)
	m := f.start(f.keeping("a"))
	require.Equal(t, 1, m.adds(t))
	m.becomesReady(t)
	assert.Empty(t, m.admin.Ready().Warnings)
	assert.Contains(t, scrape(t, m.addr.HTTP), `drover_store_faulty{store="embedded"} 0`)

	m.stores[string(config.PersistEmbedded)] = full{}
	view := m.admin.Ready()
	assert.True(t, view.Ready)
	assert.Equal(t, []string{`entities with persistence = "embedded" reject writes on this node: the disk of ` +
		`data_dir is full: free 129 MiB at least`}, view.Warnings)
	assert.Contains(t, scrape(t, m.addr.HTTP), `drover_store_faulty{store="embedded"} 1`)
}
