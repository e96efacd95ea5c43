package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// A Go program may name types in its code. They are the lowest layer: the file, the environment and flags change them
// by their name, key by key, as they change a default. Those that the file names too stand where it names them, since
// errors tell places by that number. The others follow.

// sourceProgram is how messages name a value that the program has given.
const sourceProgram = "the program"

// GivenFuel stands for the default fuel in a given type, because a program may compute its own limit from that field.
const GivenFuel = 50_000_000

// takeGiven makes a given type the element i of the configuration's types, at a path.
func (l *loader) takeGiven(t Type, i int, path string) {
	t.Prefer, t.AllowFindings = slices.Clone(t.Prefer), slices.Clone(t.AllowFindings)
	t.SigningKeys, t.Service.Allow = slices.Clone(t.SigningKeys), slices.Clone(t.Service.Allow)
	t.Config = tomldoc.Plain(t.Config).(map[string]any) // a copy: flags change what is in it
	t.Indexes, t.Feeds = tomldoc.Plain(t.Indexes).(map[string]any), tomldoc.Plain(t.Feeds).(map[string]any)
	if t.Fuel == GivenFuel {
		t.Fuel = 0
	}
	l.config.Types[i] = t
	standard := &Config{Types: []Type{DefaultType()}}
	for _, k := range schema().children["type"].table.keys {
		if formatField(k.field(l.config, i)) != formatField(k.field(standard, 0)) {
			l.set[path+"."+k.name] = sourceProgram
		}
	}
}

// fromGiven has an element of the file's types begin as the given type of the same name, if there is one.
func (l *loader) fromGiven(element any, i int, path string) {
	table, _ := element.(map[string]any)
	name, _ := table["name"].(string)
	at := slices.IndexFunc(l.given, func(t Type) bool { return t.Name == name })
	if at < 0 {
		return
	}
	l.takeGiven(l.given[at], i, path)
	l.given = slices.Delete(slices.Clone(l.given), at, at+1)
}

// addGiven adds the given types that the file does not name.
func (l *loader) addGiven() {
	for _, t := range l.given {
		i := len(l.config.Types)
		path := tomldoc.Index("type", i)
		l.config.Types = append(l.config.Types, Type{})
		l.set[path] = sourceProgram
		l.takeGiven(t, i, path)
	}
}

// foreign says what in a [type.config] that was made in Go no strategy can be given, and where; nil: nothing.
func foreign(v any, path string) *finding {
	switch v := v.(type) {
	case nil, bool, int, int64, uint64, float64, string, time.Time:
		return nil
	case []any:
		for i, e := range v {
			if f := foreign(e, tomldoc.Index(path, i)); f != nil {
				return f
			}
		}
		return nil
	case []map[string]any:
		for i, e := range v {
			if f := foreign(e, tomldoc.Index(path, i)); f != nil {
				return f
			}
		}
		return nil
	case map[string]any:
		for _, k := range sortedKeys(v) {
			if f := foreign(v[k], tomldoc.Join(path, k)); f != nil {
				return f
			}
		}
		return nil
	}
	return &finding{path: path, message: fmt.Sprintf("a strategy can't be given a %T (want a bool, int, float64, "+
		"string, []any or map[string]any)", v)}
}
