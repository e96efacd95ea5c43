package cli

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// drover config check reports each edit for which the node would not start again, and no other.
func TestCheckReportsAnEditThatAStartRefuses(t *testing.T) {
	dir, err := datadir.Open(t.TempDir(), "a")
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, dir.Close()) })
	require.NoError(t, dir.RecordKind(t.Context(), "stored", "kv"))
	previous, err := datadir.OpenPreviousConfig(dir.Path(), nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	previous.SetFixed(map[sharding.TypeName]datadir.FixedKeys{
		"stored": {Shards: []uint32{8, 16}, Persistence: "embedded"},
		"named":  {Workers: true, Named: true},
	})

	for name, c := range map[string]struct {
		edit func(stored, named *config.Type)
		want string
	}{
		"nothing":           {func(_, _ *config.Type) {}, ""},
		"after a reshard":   {func(s, _ *config.Type) { s.Shards = 16 }, ""},
		"the most names":    {func(_, n *config.Type) { n.Shards = 5 }, ""},
		"another type":      {func(s, _ *config.Type) { s.Name, s.Shards = "new", 5 }, ""},
		"before a reshard":  {func(s, _ *config.Type) { s.Shards = 32 }, "type.stored.shards"},
		"the key separator": {func(s, _ *config.Type) { s.KeySeparator = "/" }, "type.stored.key_separator"},
		"persistence":       {func(s, _ *config.Type) { s.Persistence = "memory" }, "type.stored.persistence"},
		"another kind":      {func(s, _ *config.Type) { s.Entity = "counter" }, "type.stored.entity"},
		"to workers":        {func(s, _ *config.Type) { s.Entity = "worker" }, "type.stored.entity"},
		"from workers":      {func(_, n *config.Type) { n.Entity = "kv" }, "type.named.entity"},
		"without names":     {func(_, n *config.Type) { n.Worker.Named = false }, "type.named.worker.named"},
	} {
		stored, named := config.DefaultType(), config.DefaultNamedType()
		stored.Name, stored.Entity, stored.Shards, stored.Persistence = "stored", "kv", 8, config.PersistEmbedded
		named.Name = "named"
		c.edit(&stored, &named)
		file := &config.Config{Name: "a", DataDir: dir.Path(), Types: []config.Type{stored, named}}
		_, refused := checkFixedKeys(file)
		if c.want == "" {
			assert.Empty(t, refused, name)
		} else if assert.Len(t, refused, 1, name) {
			assert.Equal(t, c.want, refused[0].key, name)
		}
	}
}
