package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// Another entity for a type with state gets a warning at each start, until the record is deleted.
func TestAChangedEntityIsRefused(t *testing.T) { bubble.Test(t, testAChangedEntityIsRefused) }

func testAChangedEntityIsRefused(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	c := f.keeping("a")
	starts := func(entity string, write bool) bool {
		c.Types[0].Entity = entity
		m, err := f.tryStart(c)
		if err != nil {
			assert.ErrorContains(t, err, `"counter"`)
			return false
		}
		f.settled()
		if write {
			m.adds(t)
		}
		require.NoError(t, f.stop(m))
		return true
	}
	assert.True(t, starts("kv", false))
	assert.True(t, starts("counter", true), "there was no state")
	assert.False(t, starts("kv", false))
	assert.False(t, starts("kv", false))
	assert.True(t, starts("counter", false))
	require.NoError(t, os.RemoveAll(filepath.Join(c.DataDir, "kinds")))
	assert.True(t, starts("kv", false), "there is no record, as after a renaming")
}

func TestForeignKeeperIsRefused(t *testing.T) {
	wrap := func() sharding.Keeper { return struct{ sharding.Keeper }{} }
	_, err := kindsByName([]sharding.Kind{sharding.NewKeeperKind("own", wrap, sharding.KeeperOptions{})})
	require.ErrorContains(t, err, "durable.New")
}
