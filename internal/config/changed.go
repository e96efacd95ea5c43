package config

import (
	"reflect"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// Change is a key that has another value in another configuration.
type Change struct {
	Key  string // as messages name it: gossip.bind, type.counter.fuel; never its value, which may be a secret
	Type string // name of the [[type]] that it is of; empty: none
	Leaf string // the key within its [[type]] or [[router]]; empty there: the whole table came or went
}

// Changed lists the keys that have another value in o, in the order of node.toml. The elements
// of [[type]] and [[router]] are told apart by their names, so that their order does not count.
func (c *Config) Changed(o *Config) (out []Change) {
	c, o = Resolve(c, nil), Resolve(o, nil)
	for _, t := range tables {
		if !t.list {
			for _, k := range t.keys {
				if !equal(k.field(c, 0), k.field(o, 0)) {
					out = append(out, Change{Key: strings.Trim(t.name+"."+k.name, ".")})
				}
			}
			continue
		}
		names, here := t.elements(c)
		more, there := t.elements(o)
		for _, name := range more {
			if _, known := here[name]; !known {
				names = append(names, name)
			}
		}
		for _, name := range names {
			change := Change{Key: tomldoc.Join(t.name, name)}
			if t.name == "type" {
				change.Type = name
			}
			i, before := here[name]
			j, after := there[name]
			if !before || !after {
				out = append(out, change)
				continue
			}
			for _, k := range t.keys {
				if !equal(k.field(c, i), k.field(o, j)) {
					one := change
					one.Key, one.Leaf = change.Key+"."+k.name, k.name
					out = append(out, one)
				}
			}
		}
	}
	return out
}

// elements gives the names of a [[table]] in order, and where each stands.
func (t *table) elements(c *Config) (names []string, at map[string]int) {
	at = map[string]int{}
	for i := range t.count(c) {
		name, _ := text(t.keys[0].field(c, i))
		names = append(names, name)
		at[name] = i
	}
	return names, at
}

// equal compares what two fields point at; a list or table that is not set is an empty one.
func equal(a, b any) bool {
	x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	if k := x.Kind(); (k == reflect.Slice || k == reflect.Map) && x.Len() == 0 && y.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(x.Interface(), y.Interface())
}

// With gives a copy of the configuration with other types.
func (c *Config) With(types []Type) *Config {
	out := *c
	out.Types = types
	return &out
}
