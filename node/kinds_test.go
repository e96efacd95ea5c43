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
func TestWarningOfChangedEntity(t *testing.T) { bubble.Test(t, testWarningOfChangedEntity) }

func testWarningOfChangedEntity(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	c := f.keeping("a")
	warns := func(entity string, write bool) bool {
		c.Types[0].Entity = entity
		m := f.start(c)
		if f.settled(); write {
			m.adds(t)
		}
		require.NoError(t, f.stop(m))
		return m.log.contains("the entity of a type has changed")
	}
	assert.False(t, warns("kv", false))
	assert.False(t, warns("counter", true), "there was no state")
	assert.True(t, warns("kv", false))
	assert.True(t, warns("kv", false))
	assert.False(t, warns("counter", false))
	require.NoError(t, os.RemoveAll(filepath.Join(c.DataDir, "kinds")))
	assert.False(t, warns("kv", false), "there is no record, as in the directory of an earlier release")
}

func TestForeignKeeperIsRefused(t *testing.T) {
	wrap := func() sharding.Keeper { return struct{ sharding.Keeper }{} }
	_, err := kindsByName([]sharding.Kind{sharding.NewKeeperKind("own", wrap, sharding.KeeperOptions{})})
	require.ErrorContains(t, err, "durable.New")
}
