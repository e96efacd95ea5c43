package config

import (
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func givenType(name string) Type {
	t := DefaultType()
	t.Name, t.Entity, t.Persistence = name, "counter", PersistEmbedded
	return t
}

// A type that a program gives is a layer below all others: what they say of it counts, and nothing else of it changes.
func TestGivenTypesAreTheLowestLayer(t *testing.T) {
	carts, hits := givenType("carts"), givenType("hits")
	carts.Shards, carts.MaxFailures, carts.Config = 12, 7, map[string]any{"threshold": 3}
	c, err := Load(Options{
		Data: []byte("[[type]]\nname = \"own\"\nentity = \"kv\"\n" +
			"[[type]]\nname = \"carts\"\nshards = 24\nstrategy = \"builtin:rendezvous\"\n"),
		Env:      []string{"DROVER_TYPE_HITS_SHARDS=5"},
		Set:      []string{"type.carts.strategy=builtin:leastshard", "type.carts.config.note=x"},
		Hostname: host,
		Types:    []Type{hits, carts},
	})
	require.NoError(t, err)
	own := givenType("own")
	own.Entity = "kv"
	hits.Shards = 5
	want := carts
	want.Shards, want.Strategy = 24, "builtin:leastshard"
	want.Config = map[string]any{"threshold": 3, "note": "x"}
	assert.Equal(t, []Type{own, want, hits}, c.Types)
	assert.Equal(t, map[string]any{"threshold": 3}, carts.Config, "what the program gave is its own")
}

// A mistake in a given type is told in the words that it has in a file, and says where it comes from.
func TestGivenTypesAreChecked(t *testing.T) {
	carts, wild := givenType("carts"), givenType("hits")
	carts.Shards, carts.Fuel, carts.Strategy = 0, 1, "leastshard"
	wild.Config = map[string]any{"list": []any{1, []string{"a"}}}
	_, err := Load(Options{
		File:     "node.toml",
		Data:     []byte("[[type]]\nname = \"carts\"\nfuel = 2\n"),
		Hostname: host,
		Types:    []Type{carts, wild, givenType("hits")},
	})
	require.Error(t, err)
	assert.Equal(t, []string{
		`the program: type.carts.shards: 0 is out of range (want 1 to 100_000)`,
		`the program: type.carts.strategy: "leastshard" is read as a path (did you mean "builtin:leastshard"?)`,
		`the program: type.hits.config.list[1]: a strategy can't be given a []string ` +
			`(want a bool, int, float64, string, []any or map[string]any)`,
		`the program: type.hits.name: "hits" is taken by another [[type]]: "hits" ` +
			`(capitals, '-' and '_' do not distinguish names)`,
		`node.toml:3:8: type.carts.fuel: 2 is out of range (want 10000 to 1_000_000_000_000)`,
	}, strings.Split(err.Error(), "\n"))
}

// Whoever knows a key of [[type]] knows its field in Go.
func TestFieldsOfTypesAreNamedAsTheirKeys(t *testing.T) {
	c := &Config{Types: []Type{DefaultType()}}
	v := reflect.ValueOf(&c.Types[0]).Elem()
	keys := schema().children["type"].table.keys
	assert.Equal(t, v.NumField()-5+reflect.TypeFor[Service]().NumField()+reflect.TypeFor[Backup]().NumField()+
		reflect.TypeFor[Proxy]().NumField()+reflect.TypeFor[TypeLoad]().NumField()+
		reflect.TypeFor[Worker]().NumField(), len(keys))
	for _, k := range keys {
		f := v
		for name := range strings.SplitSeq(strings.ReplaceAll(k.name, "_", ""), ".") {
			f = f.FieldByNameFunc(func(field string) bool { return strings.EqualFold(field, name) })
		}
		if assert.True(t, f.IsValid(), k.name) {
			assert.Equal(t, f.Addr().Interface(), k.field(c, 0), k.name)
			assert.Equal(t, f.Addr().Pointer(), reflect.ValueOf(k.field(c, 0)).Pointer(), k.name)
		}
	}
}
