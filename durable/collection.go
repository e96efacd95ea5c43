package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Collection names an ordered map that an entity keeps beside its state. Its entries are read on demand and committed
// with the turn, so it may have millions of them. Keys have 1 to 512 bytes of UTF-8, and values are stored as JSON.
//
//	var Cards = durable.Collection[Card]{Name: "cards"}
//
//	card, found := Cards.Get(t, id)
//	card.Column = "done"
//	Cards.Update(t, id, card)
//
// The methods must be called on the handler's goroutine. One that cannot proceed does not return: it ends the turn,
// and Drover repeats that or reports the error. Collections need cluster version 10, and a kind without events. See
// docs/services/collections.md.
type Collection[V any] struct{ Name string }

// Item is an entry of a Collection.
type Item[V any] struct {
	Key   string `json:"key"`
	Value V      `json:"value"`
}

// Range selects the entries that are within all of its bounds. An empty bound is open.
type Range struct {
	Prefix  string
	From    string // inclusive
	After   string // exclusive
	Before  string // exclusive
	Reverse bool   // begin with the last key
	Limit   int    // required: 1 to 10 000
}

// Get returns a copy of a value. A change of it is stored only by Update or Set.
func (c Collection[V]) Get(t *Turn, key string) (value V, found bool) {
	texts, err := t.work.View(c.Name).Get(c.Name, []string{key})
	t.work.CheckRead(err)
	if texts[0] != nil {
		t.work.DecodeEntry(c.Name, key, texts[0], &value)
	}
	return value, texts[0] != nil
}

// GetMany returns the values of those keys that have one, with a single read.
func (c Collection[V]) GetMany(t *Turn, keys []string) map[string]V {
	texts, err := t.work.View(c.Name).Get(c.Name, keys)
	t.work.CheckRead(err)
	values := make(map[string]V, len(keys))
	for i, text := range texts {
		if text != nil {
			var value V
			t.work.DecodeEntry(c.Name, keys[i], text, &value)
			values[keys[i]] = value
		}
	}
	return values
}

// Set stores a copy of a value. It fails the turn if that has read an entry under the key which has fields that V
// lacks, as after a rollback, and the value differs. Only [Collection.Update] and [Collection.Replace] say whether
// those fields belong to the new value.
func (c Collection[V]) Set(t *Turn, key string, value V) { c.write(t, key, value, false) }

// Update is Set for a changed copy of the entry that the turn has read: the stored fields that V lacks stay.
func (c Collection[V]) Update(t *Turn, key string, value V) { c.write(t, key, value, true) }

func (c Collection[V]) write(t *Turn, key string, value V, isCopy bool) {
	view := t.work.View(c.Name)
	if !contract.IsKey(key) {
		t.work.Stop(program.BadKey("a key of " + c.Name + " must be " + contract.KeyRule))
	}
	view.Write(contract.Write{Collection: c.Name, Key: key, Value: t.work.EncodeEntry(c.Name, key, &value, isCopy)})
}

// Replace is Set for a value that is unrelated to the previous one: it keeps none of that one's fields.
func (c Collection[V]) Replace(t *Turn, key string, value V) {
	c.Delete(t, key)
	c.Set(t, key, value)
}

// Delete removes an entry, if it exists.
func (c Collection[V]) Delete(t *Turn, key string) { t.work.DeleteEntry(c.Name, key) }

// Count returns the number of entries, without reading them.
func (c Collection[V]) Count(t *Turn) int {
	n, err := t.work.View(c.Name).Count(c.Name)
	t.work.CheckRead(err)
	return n
}

// Range returns entries in the order of their keys' bytes. It returns fewer than r.Limit only if there are no more.
func (c Collection[V]) Range(t *Turn, r Range) []Item[V] {
	view := t.work.View(c.Name)
	need, err := program.Range(r).Query(c.Name)
	if err != nil {
		t.work.Stop(err)
	}
	found, err := view.Range(need)
	t.work.CheckRead(err)
	items := make([]Item[V], len(found))
	for i, f := range found {
		items[i].Key = f.Key
		t.work.DecodeEntry(c.Name, f.Key, f.Value, &items[i].Value)
	}
	return items
}

// Migrate moves data from the state into collections. The function runs before the handler of every turn, as part of
// that turn, and reports whether it has changed the state. A command made with Read sees its changes, which are then
// discarded. Raise Options.Version too, so that older programs refuse an entity whose data has moved.
func Migrate[S any](do func(s *S, t *Turn) (changed bool)) Part[S] {
	return func(k *kindOf[S]) error {
		if k.kind.Migrate != nil {
			return errors.New("it has durable.Migrate twice")
		}
		k.kind.Migrate = func(ctx context.Context, w *program.Work, state any) bool {
			return do(state.(*S), &Turn{Context: ctx, work: w})
		}
		return nil
	}
}

// FromEntry says how an older entry of a collection becomes a V. Entries have no version, so the function gets every
// entry that is read and that decodes as an Old, and reports whether that is an older one. What Old does not have is
// then forgotten. drover entity upgrade stores the results.
//
// Raise Options.Version with each change of the entries, so that older programs refuse an entity that has new ones.
//
// A nil function converts nothing, and needs no higher version: FromEntry[Board, Card](Cards, nil). It only declares
// the type of the entries, which an index needs if some of them lack one of its fields.
func FromEntry[S, Old, V any](c Collection[V], do func(Old) (value V, older bool)) Part[S] {
	convert := func(text []byte) ([]byte, error) {
		var old Old
		fits := do != nil && json.Unmarshal(text, &old) == nil
		if !fits {
			return text, nil
		}
		value, older := do(old)
		if !older {
			return text, nil
		}
		return wire.VerifiedJSON(&value)
	}
	return func(k *kindOf[S]) error {
		if do != nil && k.kind.States.Version == 1 {
			return fmt.Errorf("it has durable.FromEntry for %s: raise Options.Version, so that older programs refuse "+
				"upgraded entries", c.Name)
		}
		u := program.EntryUpgrade{Convert: convert, New: func() any { return new(V) }}
		return program.Register("durable.FromEntry of", k.kind.EntryUpgrades, c.Name, u)
	}
}
