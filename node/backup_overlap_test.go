//go:build unix

package node

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// jarsAndTins starts a node with two empty types, and returns a backup of each.
func jarsAndTins(t *testing.T) (p *pantry, jars, tins []byte) {
	p = newPantry(t, "")
	cfg := p.single("jar", jarShards)
	cfg.Types = append(cfg.Types, cfg.Types[0])
	cfg.Types[1].Name = "tin"
	p.start(cfg)
	p.settled()
	row := backup.Row{Entity: "x", Key: []byte("s"), Value: []byte{1}}
	return p, madeUp(t, backup.Type{Name: "jar", Shards: jarShards}, row),
		madeUp(t, backup.Type{Name: "tin", Shards: jarShards})
}

// beforeStep is a cluster that does something before each request for one step.
type beforeStep struct {
	backup.Cluster
	step string
	do   func()
}

func (c beforeStep) Ask(ctx context.Context, node sharding.Member, r backup.Request) (backup.Page, error) {
	if string(r.Do) == c.step {
		c.do()
	}
	return c.Cluster.Ask(ctx, node, r)
}

// The overtaken restore cannot clean up, because the log has moved on to another type.
func TestLateSealIsRejected(t *testing.T) { bubble.Test(t, testLateSealIsRejected) }

func testLateSealIsRejected(t *testing.T) {
	p, jars, tins := jarsAndTins(t)
	late := beforeStep{p.all()[0].backups, "seal", bubble.Once(func() {
		assert.NoError(t, p.restore(jars))
		assert.NoError(t, p.restore(tins))
	})}
	require.Error(t, backup.Restore(t.Context(), late, bytes.NewReader(jars)))
	_, err := p.backUp() // fails if a shard is sealed
	require.NoError(t, err)
}

func TestLateStepLeavesTheNextRestoreSealed(t *testing.T) {
	for _, step := range []string{"check", "unseal"} {
		bubble.Run(t, step, func(t *testing.T) {
			p, jars, _ := jarsAndTins(t)
			of := backup.Type{Name: "jar", Shards: jarShards}
			require.NoError(t, p.restore(madeUp(t, of))) // places the shards, so that they are checked
			empty := madeUp(t, of)
			late := beforeStep{p.all()[0].backups, step, bubble.Once(func() {
				assert.NoError(t, p.restore(empty))
				assert.ErrorContains(t, p.restore(jars[:len(jars)-1]), "cut off")
			})}
			require.Error(t, backup.Restore(t.Context(), late, bytes.NewReader(empty)))
			_, err := p.client().Ask(t.Context(), "jar", "0", []byte(`{"fill":1}`), "", patience)
			require.ErrorContains(t, err, "the restore has to finish")
			require.NoError(t, p.restore(jars))
		})
	}
}

// An overtaken restore of an earlier release may have left a seal.
func TestOrphanedSealIsRemovedAfterARestoreOfAnotherType(t *testing.T) {
	bubble.Test(t, testOrphanedSealIsRemovedAfterARestoreOfAnotherType)
}

func testOrphanedSealIsRemovedAfterARestoreOfAnotherType(t *testing.T) {
	p, jars, tins := jarsAndTins(t)
	require.NoError(t, p.restore(jars))
	m := p.all()[0]
	_, err := m.backups.Ask(t.Context(), m.self, backup.Request{Do: "seal", Type: "jar", Shard: jarShards - 1})
	require.NoError(t, err)
	require.NoError(t, p.restore(tins))

	require.ErrorContains(t, p.restore(jars), "has state")
	_, err = p.backUp()
	require.NoError(t, err)
}
