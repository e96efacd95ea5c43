package config

import (
	"reflect"
	"slices"
	"strings"
)

// clusterWide ends the description of a key that the cluster stores.
const clusterWide = "An edit applies to the whole cluster, like drover cluster set."

// reloadableKeys are the keys of a [[type]] that take effect while the node runs, besides WorkerSettingKeys.
var reloadableKeys = strings.Fields(`strategy config digest signing_keys on_finding allow_findings fuel budget memory
	max_failures moves_per_pass require prefer colocate_with min_replicas indexes feeds`)

// WorkerSettingKeys returns the keys of a worker type that the cluster stores, and that can change.
func WorkerSettingKeys(named bool) []string {
	keys := strings.Fields(`worker.lease worker.timeout worker.prepare_timeout worker.expect worker.max_shards
		worker.start_rate worker.keep_for load.metrics`)
	if named {
		keys = append(keys, "shards")
	}
	return keys
}

// Reloaded returns the configuration that a node runs with, if it has started with c and then reloaded next. It has
// the lease TTL and the reloadable keys of the types from next. Tags and secrets are left to their owners.
func (c *Config) Reloaded(next *Config) *Config {
	out := c.With(slices.Clone(c.Types))
	out.Sharding.LeaseTTL = next.Sharding.LeaseTTL
	for i, t := range out.Types {
		j := slices.IndexFunc(next.Types, func(o Type) bool { return o.Name == t.Name })
		if j < 0 || !sameOwners(t, next.Types[j]) {
			continue
		}
		names := reloadableKeys
		if t.Entity == EntityWorker {
			names = slices.Concat(names, WorkerSettingKeys(t.Worker.Named))
		}
		for _, name := range names {
			k := typeKey(name)
			reflect.ValueOf(k.field(out, i)).Elem().Set(reflect.ValueOf(k.field(next, j)).Elem())
		}
	}
	return out
}

// sameOwners reports whether both tables have entities, both numbered shards of workers, or both names. Otherwise they
// cannot describe the same type.
func sameOwners(a, b Type) bool {
	return (a.Entity == EntityWorker) == (b.Entity == EntityWorker) && a.Worker.Named == b.Worker.Named
}

// OtherIdentity returns the first key by which next is not a configuration of the same node, or "". A reload must not
// apply such a file to the cluster.
func (c *Config) OtherIdentity(next *Config) string {
	switch {
	case next.Name != c.Name:
		return "name"
	case next.Cluster != c.Cluster:
		return "cluster"
	case next.DataDir != c.DataDir:
		return "data_dir"
	case len(next.Types) == 0 && len(c.Types) > 0:
		return "the list of types"
	}
	return ""
}

// typeKey returns a key of [[type]], which must exist.
func typeKey(name string) key {
	keys := schema().children["type"].table.keys
	return keys[slices.IndexFunc(keys, func(k key) bool { return k.name == name })]
}

// DefaultNamedType returns a worker type with names, whose settings have their defaults.
func DefaultNamedType() Type {
	t := DefaultType()
	t.Entity, t.Worker.Named, t.Shards = EntityWorker, true, maxNames
	return t
}

// ParseWorkerSetting returns a DefaultNamedType in which one of WorkerSettingKeys has a value, as --set takes it.
func ParseWorkerSetting(typeName, name, value string) (Type, error) {
	t := DefaultNamedType()
	t.Name = typeName
	c, k := &Config{Types: []Type{t}}, typeKey(name)
	field, path := k.field(c, 0), "type."+typeName+"."+name
	if wrong := assign(field, fromText(field, value)); wrong != nil {
		return t, Errors{{Key: path, Message: wrong.message}}
	}
	found := &checks{c: c}
	found.key(k, path, field)
	found.workers(0, nil)
	found.load(0, nil)
	if len(found.findings) > 0 {
		return t, Errors{{Key: path, Message: found.findings[0].message}}
	}
	return c.Types[0], nil
}
