package config

import (
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/datamodel/index/definition"
)

// Projections returns the definitions of a type's indexes and feeds, by keys such as indexes.status. It leaves out
// those that are not valid.
func Projections(t Type) map[string]string {
	specs := map[string]string{}
	eachProjection(&t, func(key string, d definition.Definition, err error) {
		if err == nil {
			specs[key] = d.Spec
		}
	})
	return specs
}

func eachProjection(t *Type, visit func(key string, d definition.Definition, err error)) {
	tables := map[string]map[string]any{definition.Indexes: t.Indexes, definition.Feeds: t.Feeds}
	for _, kind := range sortedKeys(tables) {
		for _, name := range sortedKeys(tables[kind]) {
			d, err := definition.Define(kind+"."+name, tables[kind][name])
			visit(kind+"."+tomldoc.QuoteKey(name), d, err)
		}
	}
}

func (k *checks) projections(t *Type, path string) {
	eachProjection(t, func(key string, _ definition.Definition, err error) {
		if err != nil {
			k.add(path+"."+key, "%v", err)
		}
	})
	if len(t.Indexes) > definition.MaxIndexes {
		k.add(path+".indexes", "there are %d, and a type has at most %d", len(t.Indexes), definition.MaxIndexes)
	}
	if len(t.Feeds) > definition.MaxFeeds {
		k.add(path+".feeds", "there are %d, and a type has at most %d", len(t.Feeds), definition.MaxFeeds)
	}
}
