package durabletest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/sharding"
)

// Index is the definition of an index, with the keys of node.toml.
type Index struct {
	On       string
	By, Show []string
}

// Query has the same meaning as in package client.
type Query struct {
	Equal        []any
	From, Before any
	Prefix       string
}

// Match is an entity that Find has found, or an entry of one of its collections.
type Match struct {
	ID, Key string
	Fields  json.RawMessage
}

// Find answers a query as a node with that index would. It fails the test if a value exceeds a limit of the index.
func (s *System) Find(t sharding.TypeName, def Index, q Query) (matches []Match) {
	s.t.Helper()
	must := func(err error) {
		s.t.Helper()
		if err != nil {
			s.t.Fatalf("the index of %s by %q: %v", t, def.By, err)
		}
	}
	text := func(value any) string {
		b, err := json.Marshal(value)
		must(err)
		return strings.TrimPrefix(string(b), "null")
	}
	x, err := index.New(def.By, def.Show)
	must(cmp.Or(err, s.checkIndexable(t)))
	from, to, err := x.Range(index.Query{Equal: text(q.Equal), From: text(q.From), Before: text(q.Before)})
	must(err)
	found := map[string]Match{}
	for n, c := range s.cells { // unordered: the matches are sorted
		if n.kind != t || !strings.HasPrefix(n.id, q.Prefix) {
			continue
		}
		for key, value := range c.indexedValues(def.On) { // unordered: likewise
			entries, err := x.Entries(value)
			must(err)
			for _, k := range entries.Keys {
				if bytes.Compare(k, from) >= 0 && bytes.Compare(k, to) < 0 {
					found[string(k)+n.id+"\x00"+key] = Match{n.id, key, []byte(cmp.Or(string(entries.Shown), "{}"))}
				}
			}
		}
	}
	for _, position := range slices.Sorted(maps.Keys(found)) {
		matches = append(matches, found[position])
	}
	return matches
}

func (s *System) checkIndexable(t sharding.TypeName) error {
	kind, known := s.kinds[t]
	if !known {
		return errors.New("there is no such type: give its kind to New, or to Host")
	}
	if _, hasEvents := kind.NewKeeper().(keeper.Source).Capabilities(); hasEvents {
		return errors.New("a kind with events can have no index")
	}
	return nil
}

// indexedValues returns the JSON of a collection's entries by key, or that of the stored state under the empty key.
func (c *cell) indexedValues(on string) map[string][]byte {
	values := map[string][]byte{}
	if on != "" {
		rows, _ := c.Rows([]byte(keeper.EntryPrefix), 0) // they are in memory
		for _, r := range rows {
			if entry, ok := collection.EntryIn(r); ok && entry.Collection == on && !c.load().Clearing() {
				values[entry.Key] = entry.Value
			}
		}
		return values
	}
	rows, _ := c.Rows([]byte(keeper.StateKey), 0)
	var deltas [][]byte
	for _, r := range rows {
		if keeper.IsDelta(r.Key) {
			deltas = append(deltas, r.Value)
		}
	}
	row, _ := delta.Fold(keeper.ValueOf([]byte(keeper.StateKey), rows), deltas) // commit has checked them
	values[""] = c.system.kinds[c.kind].NewKeeper().(keeper.Source).IndexedJSON(keeper.StateIn(row))
	return values
}
