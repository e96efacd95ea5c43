package deploy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Entries of collections have no version, so only that of the state keeps older code from misreading them. If new code
// converts entries and keeps the state version, its deployment warns, and the way back needs to be forced.

// Reading entries wakes their entity, so the sample is smaller than that of the states.
const sampledEntities, sampledEntries = 20, 20

var (
	errOlderActive = errors.New("the library of the active code is too old to check")
	errNoSample    = errors.New("no sampled state is read by both")
)

// compareCollections adds to f the collections that only the active code declares, if both libraries list them.
func (h *Host) compareCollections(ctx context.Context, active, next *loaded, states States, f *findings) {
	after := h.declaredCollections(ctx, next)
	if after == nil {
		return
	}
	before := h.declaredCollections(ctx, active)
	f.Unlisted = before == nil && len(after) > 0
	f.Lacked = without(before, after)
	if len(without(after, before)) == 0 {
		return
	}
	for _, name := range f.Lacked {
		for id := range states { // unordered: any entity will do
			page, err := h.m.Entries(ctx, spec.EntriesRequest{Type: h.name, ID: id, Collection: name, Limit: 1})
			if err == nil && len(page.Entries) > 0 {
				f.Renamed = name
				return
			}
		}
	}
}

// declaredCollections returns nil if the code does not list its collections.
func (h *Host) declaredCollections(ctx context.Context, l *loaded) []string {
	d, err := h.describe(ctx, l.code)
	if err != nil || !d.Checks {
		return nil
	}
	e := contract.CheckOf("check", 0, nil)
	e.Turns[0].Message = json.RawMessage(contract.ListCollections)
	outcome, err := h.runAside(ctx, l, e)
	var fields contract.Fields
	if err != nil || json.Unmarshal(outcome.Reply, &fields) != nil {
		return nil
	}
	return fields.Collections
}

// compareEntries adds to f how two releases of one version differ in their upgrades of entries.
func (h *Host) compareEntries(ctx context.Context, active, next *loaded, states States, f *findings) error {
	n, err := h.describe(ctx, next.code)
	if err != nil || n.Version == 1 { // version 1 upgrades no entries
		return err
	}
	a, err := h.describe(ctx, active.code)
	if err != nil || a.Version != n.Version {
		return err
	} else if !a.Checks {
		return errOlderActive
	}
	ids, failure := slices.Sorted(maps.Keys(states)), errNoSample
	for _, id := range ids[:min(len(ids), sampledEntities)] {
		e := contract.Entity{ID: id, Epoch: 1, Version: states[id].Version, State: states[id].JSON}
		byActive, knowsActive, errActive := h.upgradedCollections(ctx, active, e)
		byNext, knowsNext, errNext := h.upgradedCollections(ctx, next, e)
		if err := cmp.Or(errActive, errNext); err != nil {
			return err
		} else if !knowsActive || !knowsNext {
			continue
		}
		failure, f.Unconverted = nil, cmp.Or(without(byActive, byNext)...)
		for _, name := range byNext {
			converts, reverts, err := h.convertsDifferently(ctx, active, next, e, name)
			if reverts {
				f.Reverted = name
			}
			if converts {
				f.Converted = name
			}
			if err != nil || converts {
				return err
			}
		}
	}
	return failure
}

// upgradedCollections returns the collections whose entries some code upgrades. It is not known if the code fails on
// the entity.
func (h *Host) upgradedCollections(ctx context.Context, l *loaded, e contract.Entity) (
	names []string, known bool, err error,
) {
	first, err := h.upgradeAside(ctx, l, e, "", nil)
	known = json.Unmarshal(first.Reply, &names) == nil || first.Bad != nil // from a library without upgrades
	return names, known, err
}

// convertsDifferently has two releases upgrade the first entries of one of an entity's collections. It reports
// whether next loses something that active stores, and the reverse.
func (h *Host) convertsDifferently(ctx context.Context, active, next *loaded, e contract.Entity, name string) (
	converts, reverts bool, err error,
) {
	page, err := h.m.Entries(ctx, spec.EntriesRequest{Type: h.name, ID: e.ID, Collection: name, Limit: sampledEntries})
	if err != nil || len(page.Entries) == 0 {
		return false, false, err
	}
	var stored []contract.Item
	for _, entry := range page.Entries {
		stored = append(stored, contract.Item{Key: entry.Key, Value: entry.Value})
	}
	before, err := h.upgradeAside(ctx, active, e, name, stored)
	if err != nil {
		return false, false, err
	}
	after, err := h.upgradeAside(ctx, next, e, name, stored)
	if err != nil || after.Reply == nil {
		return false, false, err
	}
	for _, item := range stored {
		ofActive, ofNext := valueAfter(before, name, item), valueAfter(after, name, item)
		converts, reverts = converts || !keeps(ofNext, ofActive), reverts || !keeps(ofActive, ofNext)
	}
	return converts, reverts, nil
}

// upgradeAside runs the step of an upgrade that has some entries, and stores nothing.
func (h *Host) upgradeAside(ctx context.Context, l *loaded, e contract.Entity, name string, entries []contract.Item) (
	contract.Outcome, error,
) {
	step := contract.UpgradeStep{Collection: name, Keys: []string{}}
	for _, item := range entries {
		step.Keys = append(step.Keys, item.Key)
	}
	if len(entries) > 0 {
		e.Collections = map[string]*contract.Collection{name: {Count: len(entries), Entries: entries}}
	}
	message, err := json.Marshal(step)
	if err != nil {
		return contract.Outcome{}, err
	}
	e.Turns = []contract.Turn{{Answer: contract.UpgradeAnswer, Message: message, Now: h.m.Now().UnixMilli()}}
	return h.runAside(ctx, l, &e)
}

// valueAfter decodes the value that an entry has after a turn.
func valueAfter(o contract.Outcome, collection string, item contract.Item) (value any) {
	for _, w := range o.Writes {
		if w.Collection == collection && w.Key == item.Key {
			item.Value = w.Value
		}
	}
	_ = json.Unmarshal(item.Value, &value) // a deleted entry is nil
	return value
}

// keeps reports whether a JSON value differs from an old one only by added fields, and by empty ones that it omits.
func keeps(value, old any) bool {
	switch old := old.(type) {
	case map[string]any:
		members, isObject := value.(map[string]any)
		for key, was := range old {
			member, there := members[key]
			if there && !keeps(member, was) || !there && !isEmpty(was) {
				return false
			}
		}
		return isObject
	case []any:
		elements, _ := value.([]any)
		return slices.EqualFunc(elements, old, keeps)
	}
	return value == old
}

func isEmpty(value any) bool {
	v := reflect.ValueOf(value)
	return value == nil || v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}
