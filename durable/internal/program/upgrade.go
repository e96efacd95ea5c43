package program

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// EntryUpgrade brings the entries of one collection to their present form, whenever they are read.
type EntryUpgrade struct {
	Convert func(text []byte) ([]byte, error) // returns the text itself if that needs no change
	New     func() any                        // returns a pointer to a zero value of the collection
}

// Apply returns what an upgrade stores for an entry.
func (u EntryUpgrade) Apply(text []byte) ([]byte, error) {
	text, err := u.Convert(text)
	if err != nil {
		return nil, err
	}
	value := u.New()
	if err := json.Unmarshal(text, value); err != nil {
		return nil, err
	}
	known, err := wire.VerifiedJSON(value)
	if err != nil {
		return nil, err
	}
	return evolve.MergeJSON(reflect.TypeOf(value).Elem(), text, known, known), nil
}

// entrySchema describes the declared types of entries, with the tags that decide their JSON.
func (k *Kind) entrySchema() (schema []byte) {
	seen := map[reflect.Type]bool{}
	var describe func(t reflect.Type)
	describe = func(t reflect.Type) {
		schema = fmt.Appendln(schema, t)
		if seen[t] {
			return
		}
		seen[t] = true
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			describe(t.Elem())
		case reflect.Struct:
			for i := range t.NumField() {
				f := t.Field(i)
				schema = fmt.Appendln(schema, f.Name, f.Tag)
				describe(f.Type)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(k.EntryUpgrades)) {
		schema = fmt.Appendln(schema, name)
		describe(reflect.TypeOf(k.EntryUpgrades[name].New()))
	}
	return schema
}

// UpgradeHandler returns the handler of contract.UpgradeAnswer. The state is upgraded and migrated as in any turn.
func (k *Kind) UpgradeHandler() Handler {
	return Handler{Run: func(_ context.Context, w *Work, _ any, message []byte) ([]byte, error) {
		var step contract.UpgradeStep
		if err := json.Unmarshal(message[1:], &step); err != nil {
			return nil, err
		}
		if u, declared := k.EntryUpgrades[step.Collection]; declared {
			w.storeUpgraded(u, step)
		}
		names, err := json.Marshal(append([]string{}, slices.Sorted(maps.Keys(k.EntryUpgrades))...))
		return wire.JSONPayload(names), err
	}}
}

// storeUpgraded gets and sets entries, as a handler would.
func (w *Work) storeUpgraded(u EntryUpgrade, step contract.UpgradeStep) {
	name, view := step.Collection, w.View(step.Collection)
	texts, err := view.Get(name, step.Keys)
	w.CheckRead(err)
	for i, key := range step.Keys {
		if texts[i] == nil {
			continue
		}
		value := u.New()
		w.DecodeEntry(name, key, texts[i], value)
		text := w.EncodeEntry(name, key, value, true)
		if jsonscan.Hash(w.upgradeEntry(name, key, text)) != jsonscan.Hash(text) {
			w.Stop(unsettled(name))
		}
		view.Write(contract.Write{Collection: name, Key: key, Value: text})
	}
}

// upgradeEntry returns the JSON of an entry in its present form.
func (w *Work) upgradeEntry(name, key string, text []byte) []byte {
	u, declared := w.Kind.EntryUpgrades[name]
	if !declared {
		return text
	}
	convert := func(text []byte) []byte {
		text, err := u.Convert(text)
		if err != nil {
			w.Stop(fmt.Errorf("the entry %.80q of %s cannot be upgraded: %w", key, name, wire.TextOnly(err)))
		}
		return text
	}
	upgraded := convert(text)
	if !bytes.Equal(upgraded, text) && jsonscan.Hash(convert(upgraded)) != jsonscan.Hash(upgraded) {
		w.Stop(unsettled(name))
	}
	return upgraded
}

// unsettled is the error for a function that would change an entry again each time that it is read and set.
func unsettled(name string) error {
	return fmt.Errorf("the upgrade of %s changes its own result: it must leave a present entry as it is", name)
}
