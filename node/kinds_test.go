package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// Only a durable kind whose type names no persistence gets the warning.
func TestWarningOfDefaultPersistence(t *testing.T) {
	bubble.Test(t, testWarningOfDefaultPersistence)
}

func testWarningOfDefaultPersistence(t *testing.T) {
	f := newFleet(t)
	c := f.config("a")
	strategy := c.Types[0].Strategy
	c.Types = []Type{NewType("unset", "counter"), NewType("chosen", "counter"), NewType("volatile", "ledger")}
	c.Types[1].Persistence = config.PersistMemory
	for i := range c.Types {
		c.Types[i].Strategy = strategy
	}
	m := f.start(c)
	assert.True(t, m.log.contains("type unset sets no persistence"))
	assert.Len(t, m.log.lines("sets no persistence"), 1)
	f.settled()
	require.NoError(t, m.WaitReady(t.Context()))
	warnings := m.admin.Ready().Warnings
	require.Len(t, warnings, 1)
	assert.Contains(t, warnings[0], "type unset sets no persistence")
}

// Another entity for a type with state gets a warning at each start, until the record is deleted.
func TestWarningOfChangedEntity(t *testing.T) { bubble.Test(t, testWarningOfChangedEntity) }

func testWarningOfChangedEntity(t *testing.T) {
	f := newFleet(t)
	f.hasty()
	c := f.keeping("a")
	warns := func(entity string, write bool) bool {
		c.Types[0].Entity = entity
		m := f.start(c)
		if m.becomesReady(t); write {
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
