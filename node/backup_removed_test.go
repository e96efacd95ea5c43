//go:build unix

package node

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func TestBackupWithoutARemovedType(t *testing.T) { bubble.Test(t, testBackupWithoutARemovedType) }

func testBackupWithoutARemovedType(t *testing.T) {
	p := newPantry(t, "")
	c := p.single("jar", jarShards)
	c.Types = append(c.Types[:1:1], c.Types[0])
	c.Types[1].Name = "pot"
	m := p.start(c)
	p.settled()
	p.ask(jarFill, 0, 1)
	require.NoError(t, p.stop(m))
	c.Types = c.Types[1:]
	m = p.start(c)
	p.settled()

	file, err := p.backUp()
	require.NoError(t, err)
	_, head := contents(t, file)
	assert.Equal(t, []backup.Type{{Name: "pot", Shards: jarShards, Kind: "jar"}}, head.Types)
	assert.Equal(t, []sharding.TypeName{"jar"}, head.Omitted)
	view, err := m.admin.Members(t.Context())
	require.NoError(t, err)
	assert.Contains(t, fmt.Sprint(view.Warnings), "type jar is in the node.toml of no running node")
	assert.Zero(t, m.gaugeSum(t, "drover_shards_waiting"), "a removed type must not raise an alert")
}
