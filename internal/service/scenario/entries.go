package scenario

import (
	"encoding/json"
	"maps"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// entrySet has values by collection and key.
type entrySet map[string]map[string]json.RawMessage

// entryHistory is the collections of an entity until its deletion. A replay needs them as they were before each turn,
// so it keeps every change, and moves one copy back and forth.
type entryHistory struct {
	memory  collection.Memory
	changes [][]collection.Change // one element for each revision
	applied int                   // the revision that memory has
}

// at returns the collections at a revision. The store is valid until the next use of the history.
func (h *entryHistory) at(revision int) *collection.Store {
	for ; h.applied < revision; h.applied++ {
		h.memory.Store().Apply(h.changes[h.applied], nil)
	}
	for ; h.applied > revision; h.applied-- {
		undo := slices.Clone(h.changes[h.applied-1])
		for i, c := range undo {
			undo[i].Value, undo[i].Old = c.Old, c.Value
		}
		h.memory.Store().Apply(undo, nil)
	}
	return h.memory.Store()
}

func (h *entryHistory) latest() int { return len(h.changes) }

// write adds the writes of a turn, unless they exceed a limit.
func (h *entryHistory) write(writes ...contract.Write) error {
	changes, err := h.at(h.latest()).Prepare(writes)
	if len(changes) > 0 {
		h.changes = append(h.changes, changes)
	}
	return err
}

// seed adds entries one at a time, so the limits of a turn do not apply.
func (h *entryHistory) seed(entries entrySet) error {
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		for _, key := range slices.Sorted(maps.Keys(entries[name])) {
			if err := h.write(contract.Write{Collection: name, Key: key, Value: entries[name][key]}); err != nil {
				return err
			}
		}
	}
	return nil
}

// observe returns all entries of the collections that an expectation names.
func (h *entryHistory) observe(expected json.RawMessage) json.RawMessage {
	var entries entrySet
	_ = json.Unmarshal(expected, &entries) // the parser has checked it
	store := h.at(h.latest())
	for name, values := range entries { // unordered: a map again
		clear(values)
		all := contract.Need{Collection: name, Limit: math.MaxInt32}
		items, _, _ := store.Read(all, math.MaxInt32) // memory never fails
		for _, item := range items {
			values[item.Key] = item.Value
		}
	}
	return jsonOf(entries)
}

// countsOf returns the collections of a request that has no entries yet.
func countsOf(s *collection.Store) map[string]*contract.Collection {
	counts := map[string]*contract.Collection{}
	for _, size := range s.Catalog.Sizes {
		counts[size.Name] = &contract.Collection{Count: size.Count}
	}
	return counts
}
