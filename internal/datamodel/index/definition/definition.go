// Package definition parses the definitions of indexes and feeds, as node.toml and drover cluster set have them.
package definition

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/protocol"
)

// The two kinds of projections, as node.toml and the settings name them.
const (
	Indexes = "indexes"
	Feeds   = "feeds"
)

// The limits of a type.
const (
	MaxIndexes = protocol.MaxIndexes
	MaxFeeds   = protocol.MaxFeeds
)

// Definition describes an index or a feed.
type Definition struct {
	Name string
	Spec string // its canonical form, as an inline table of TOML

	Index *index.Index // nil for a feed
	On    string       // the collection that an index covers; empty: the state

	Effect string // that a feed calls
	Log    bool   // a feed also delivers the entities' logs
}

var validName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,63}$`)

// Parse reads the value of a setting such as indexes.status: an inline table, or the short form of Define.
func Parse(key, text string) (Definition, error) {
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "[") && strings.HasPrefix(key, Indexes+".") {
		example := `{ by = ["status"] }`
		if d, err := Parse(key, "{ by = "+text+" }"); err == nil {
			example = d.Spec
		}
		return Definition{}, fmt.Errorf("a list of paths belongs in a table, such as %s", example)
	}
	if !strings.HasPrefix(text, "{") {
		return Define(key, text)
	}
	doc, tree := "v = "+text, map[string]any{}
	if err := tomldoc.Decode(doc, &tree); err != nil || len(tree) != 1 {
		return Definition{}, fmt.Errorf(`%.60q is not a TOML inline table, such as { by = ["status"] }`, text)
	}
	return Define(key, tree["v"])
}

// Define reads a decoded table. A string is short for a feed's effect, or for an index's paths with commas between.
func Define(key string, value any) (d Definition, err error) {
	kind, name, _ := strings.Cut(key, ".")
	if !validName.MatchString(name) {
		return d, fmt.Errorf("the name %.70q is not valid: use a letter, and up to 63 letters, digits, - and _", name)
	}
	table, isTable := value.(map[string]any)
	text, isText := value.(string)
	switch {
	case isText && kind == Feeds:
		table = map[string]any{"effect": text}
	case isText:
		var by []any
		for path := range strings.SplitSeq(text, ",") {
			by = append(by, strings.TrimSpace(path))
		}
		table = map[string]any{"by": by}
	case !isTable:
		return d, fmt.Errorf("want a table, got %s", tomldoc.Describe(value))
	}
	d.Name = name
	if kind == Feeds {
		err = d.readFeed(table)
	} else {
		err = d.readIndex(table)
	}
	return d, err
}

func (d *Definition) readFeed(table map[string]any) (err error) {
	d.Spec, err = read(table, map[string]any{"effect": &d.Effect, "log": &d.Log})
	if err == nil && (d.Effect == "" || len(d.Effect) > contract.MaxName || !utf8.ValidString(d.Effect)) {
		err = fmt.Errorf("effect needs the name of one of the type's effects, in up to %d bytes", contract.MaxName)
	}
	return err
}

func (d *Definition) readIndex(table map[string]any) (err error) {
	var by, show []string
	d.Spec, err = read(table, map[string]any{"by": &by, "show": &show, "on": &d.On})
	if err != nil {
		return err
	}
	if d.On != "" && !contract.IsCollectionName(d.On) {
		return fmt.Errorf("on is %.70q: give the name of a collection", d.On)
	}
	d.Index, err = index.New(by, show)
	return err
}

// read assigns the values of a table to fields, and formats those that differ from their defaults.
func read(table, fields map[string]any) (spec string, _ error) {
	known, given := slices.Sorted(maps.Keys(fields)), map[string]any{}
	for _, key := range slices.Sorted(maps.Keys(table)) {
		if fields[key] == nil {
			return "", fmt.Errorf("unknown key %.40q%s: the keys are %s", key, tomldoc.DidYouMean(key, known),
				strings.Join(known, ", "))
		}
		text, _ := json.Marshal(table[key]) // if it fails, so does the next step
		if err := json.Unmarshal(text, fields[key]); err != nil {
			want := map[string]string{"log": "true or false", "by": "a list of paths", "show": "a list of paths"}[key]
			return "", fmt.Errorf("%s needs %s, not %.40s", key, cmp.Or(want, "a name in quotes"), text)
		}
		if !slices.Contains([]string{`""`, "false", "[]", "null"}, string(text)) {
			var plain any
			_ = json.Unmarshal(text, &plain) // it was just read
			given[key] = plain
		}
	}
	return tomldoc.FormatValue(given), nil
}

// Explain says which path keeps a JSON value out of an index, or returns "".
func (d *Definition) Explain(value []byte) string {
	for _, f := range d.Index.By {
		at, near := resolve(value, f.Path)
		if at == nil { // the path may begin with a name for the value itself, as in state.status
			_, rest, _ := strings.Cut(f.Path, ".")
			at, near = resolve(value, rest)
		}
		switch {
		case at == nil:
			return fmt.Sprintf("has no field %q", f.Path)
		case near != f.Path:
			return fmt.Sprintf("has no field %q (did you mean %q?)", f.Path, near)
		case at[0] == '{':
			return fmt.Sprintf("has an object in %q: name one of its fields", f.Path)
		}
	}
	return ""
}

// resolve follows a path, and replaces each missing name with the nearest one. It returns nil if none is near.
func resolve(value []byte, path string) (_ []byte, corrected string) {
	names := strings.Split(path, ".")
	for i, name := range names {
		var members map[string]json.RawMessage
		_ = json.Unmarshal(value, &members) // anything but an object has none
		if members[name] == nil {
			names[i] = tomldoc.Nearest(name, slices.Sorted(maps.Keys(members)))
		}
		if name == "" || names[i] == "" {
			return nil, ""
		}
		value = members[names[i]]
	}
	return value, strings.Join(names, ".")
}
