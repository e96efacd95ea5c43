package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const bareType = "[[type]]\nname = \"c\"\nentity = \"counter\"\n"

// A type is embedded by default exactly if no layer names the persistence.
func TestDefaultPersistence(t *testing.T) {
	given := func(p Persistence) []Type {
		ty := DefaultType()
		ty.Name, ty.Entity, ty.Persistence = "c", "counter", p
		return []Type{ty}
	}
	file, inMemory := []byte(bareType), []byte(bareType+`persistence = "memory"`)
	for name, c := range map[string]struct {
		Options
		want Persistence
	}{
		"unset in the file": {Options{Data: file}, PersistEmbedded},
		"unset in Go":       {Options{Types: given("")}, PersistEmbedded},
		"unset in both":     {Options{Data: file, Types: given("")}, PersistEmbedded},
		"file":              {Options{Data: inMemory, Types: given("")}, PersistMemory},
		"Go":                {Options{Data: file, Types: given(PersistMemory)}, PersistMemory},
		"environment":       {Options{Data: file, Env: []string{"DROVER_TYPE_C_PERSISTENCE=memory"}}, PersistMemory},
		"flag":              {Options{Types: given(""), Set: []string{"type.c.persistence=memory"}}, PersistMemory},
		"worker":            {Options{Data: file, Set: []string{"type.c.entity=worker"}}, PersistMemory},
		"a kind named worker": {
			Options{Data: file, Set: []string{"type.c.entity=worker"}, Entities: []string{"worker"}}, PersistEmbedded,
		},
	} {
		c.Set = append(c.Set, "name=a")
		cfg, err := Load(c.Options)
		require.NoError(t, err, name)
		assert.Equal(t, c.want, cfg.Types[0].Persistence, name)
		assert.Equal(t, c.want == PersistEmbedded, EmbeddedByDefault(cfg, "c") != "", name)
	}

	_, err := Load(Options{Data: []byte(bareType + `persistence = ""`), Set: []string{"name=a"}})
	assert.ErrorContains(t, err, "is none of memory")

	built := Default().With(given(""))
	built.Name = "a"
	require.NoError(t, built.Validate(nil))
	assert.Empty(t, built.Changed(built.With(given(PersistEmbedded))))
	assert.NotEmpty(t, EmbeddedByDefault(Resolve(built, nil), "c"))
	assert.Empty(t, built.Types[0].Persistence)
}

func TestReplicaDefaults(t *testing.T) {
	for keys, want := range map[string][2]bool{
		"":                       {true, true},
		"min_replicas = 0":       {true, true},
		"min_replicas = 1":       {true, false},
		"min_replicas = 3":       {true, false},
		"standby = 1":            {false, true},
		"standby = 0":            {false, false},
		`persistence = "memory"`: {false, false},
	} {
		cfg, err := Load(Options{Data: []byte(bareType + keys), Set: []string{"name=a"}})
		require.NoError(t, err, keys)
		again, err := Load(Options{Data: []byte(cfg.Show())})
		require.NoError(t, err, keys)
		for _, c := range []*Config{cfg, again} {
			standby, least := ReplicaDefaults(c.Types[0])
			assert.Equal(t, want, [2]bool{standby, least}, keys)
		}
	}
	_, err := Load(Options{Data: []byte(bareType + "standby = -1"), Set: []string{"name=a"}})
	assert.ErrorContains(t, err, "out of range")
}

// A program's own kind may not be durable, so its default does not conflict with a leading type in memory.
func TestDefaultPersistenceOfAFollower(t *testing.T) {
	for entity, conflicts := range map[string]bool{"own": false, "counter": true} {
		file := bareType + "persistence = \"memory\"\n[[type]]\nname = \"f\"\ncolocate_with = \"c\"\n"
		_, err := Load(Options{
			Data: []byte(file), Set: []string{"name=a", "type.f.entity=" + entity},
			Entities: []string{"own", "counter"},
		})
		assert.Equal(t, conflicts, err != nil, "%s: %v", entity, err)
	}
}
