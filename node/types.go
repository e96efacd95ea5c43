package node

import (
	"os"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// Type is a [[type]] of node.toml, written in Go. Each key is a field, and means the same: idle_timeout is
// IdleTimeout, and the table [type.config] is Config. docs/reference/config.md explains them.
type Type = config.Type

// NewType gives a type with the defaults of node.toml. entity names a kind: one that the program gives to New, or a
// built-in one. Set further fields, and give the type to LoadConfigWithTypes.
//
// Persistence is empty, Standby is -1 and MinReplicas is 0, which stand for their defaults: a durable kind is stored in
// data_dir, and replicated to up to two other nodes. Unless you change Fuel, the limit grows with the cluster.
func NewType(name, entity string) Type {
	t := config.DefaultType()
	t.Name, t.Entity, t.Fuel = name, entity, config.GivenFuel
	return t
}

// LoadConfigWithTypes does what LoadConfig does, for a program that names types in Go. An empty file name means that
// there is no file.
//
// The types are the lowest layer. A [[type]] of the same name in the file changes the keys that it has, as do the
// environment and the overrides (type.NAME.shards=12), and all other keys stay as the program has them.
func LoadConfigWithTypes(types []Type, file string, set []string, kinds ...sharding.Kind) (*Config, error) {
	return config.Load(config.Options{
		File:     file,
		Env:      os.Environ(),
		Set:      set,
		Entities: kindNames(kinds),
		Files:    true,
		Types:    types,
	})
}
