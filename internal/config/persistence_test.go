package config

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// There is a warning exactly if no layer names the persistence.
func TestPersistenceWarning(t *testing.T) {
	const file = "[[type]]\nname = \"c\"\nentity = \"counter\"\n"
	given := func(p Persistence) []Type {
		ty := DefaultType()
		ty.Name, ty.Entity, ty.Persistence = "c", "counter", p
		return []Type{ty}
	}
	for name, c := range map[string]struct {
		Options
		warns bool
	}{
		"unset in the file": {Options{Data: []byte(file)}, true},
		"unset in Go":       {Options{Types: given("")}, true},
		"unset in both":     {Options{Data: []byte(file), Types: given("")}, true},
		"file":              {Options{Data: []byte(file + `persistence = "memory"`), Types: given("")}, false},
		"Go":                {Options{Data: []byte(file), Types: given(PersistMemory)}, false},
		"environment":       {Options{Data: []byte(file), Env: []string{"DROVER_TYPE_C_PERSISTENCE=memory"}}, false},
		"flag":              {Options{Types: given(""), Set: []string{"type.c.persistence=memory"}}, false},
	} {
		c.Set = append(c.Set, "name=a")
		cfg, err := Load(c.Options)
		require.NoError(t, err, name)
		assert.Equal(t, PersistMemory, cfg.Types[0].Persistence, name)
		assert.Equal(t, c.warns, PersistenceWarning(cfg, cfg.Types[0]) != "", name)
	}

	_, err := Load(Options{Data: []byte(file + `persistence = ""`), Set: []string{"name=a"}})
	assert.ErrorContains(t, err, "is none of memory")

	built := Default().With(given(""))
	built.Name = "a"
	require.NoError(t, built.Validate(nil))
	assert.Empty(t, built.Changed(built.With(given(PersistMemory))))
	resolved := Resolve(built)
	assert.NotEmpty(t, PersistenceWarning(resolved, resolved.Types[0]))
	assert.Empty(t, built.Types[0].Persistence)
}
