//go:build unix

package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// single configures the only node of a cluster. It elects itself at once.
func (p *pantry) single(entity string, shards int) *Config {
	c := p.keeping("a")
	c.Raft.HeartbeatTimeout = 200 * time.Millisecond
	c.Types[0].Name, c.Types[0].Entity, c.Types[0].Shards = "jar", entity, shards
	return c
}

func startSingle(t *testing.T, entity string, shards int) *pantry {
	p := newPantry(t, "")
	p.start(p.single(entity, shards))
	p.settled()
	return p
}

func TestRestoreIntoOtherTypes(t *testing.T) {
	var file []byte
	require.True(t, bubble.Run(t, "backup", func(t *testing.T) {
		from := startSingle(t, "jar", jarShards)
		for i := range jarCount {
			from.ask(jarFill, i, 1+i)
		}
		from.ask(jarWind, -1, 0)
		var err error
		file, err = from.backUp()
		require.NoError(t, err)
	}))
	bubble.Run(t, "another kind", func(t *testing.T) {
		require.ErrorContains(t, startSingle(t, "kv", jarShards).restore(file),
			`type jar has the entity kind "jar" in the backup, and "kv" in this cluster`)
	})
	bubble.Run(t, "more shards", func(t *testing.T) {
		p := startSingle(t, "jar", 11)
		require.NoError(t, p.restore(file))
		require.Eventually(t, func() bool { return p.rings.Load() > 1 }, patience, poll, "the alarm fires")
		for i := range jarCount {
			assert.Equal(t, 1+i, p.ask(jarFill, i, 0).Beans)
		}
	})
}
