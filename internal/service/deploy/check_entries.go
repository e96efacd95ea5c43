package deploy

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/service/contract"
)

// Entries of collections have no version, so only that of the state keeps older code from misreading them. If new code
// converts entries and keeps the state version, the change records no previous code, and nothing can roll back to it.

// Reading entries wakes their entity, so the sample is smaller than that of the states.
const sampledEntities, sampledEntries = 20, 20

// convertedCollection returns a collection whose stored entries next stores in another form than active does, or "".
func (h *Host) convertedCollection(ctx context.Context, active, next *loaded, states States) (string, error) {
	a, err := h.describe(ctx, active.code)
	if err != nil {
		return "", err
	}
	n, err := h.describe(ctx, next.code)
	if err != nil || !a.Checks || a.Version != n.Version || n.Version == 1 { // version 1 upgrades no entries
		return "", err
	}
	ids := slices.Sorted(maps.Keys(states))
	for _, id := range ids[:min(len(ids), sampledEntities)] {
		e := contract.Entity{ID: id, Epoch: 1, Version: states[id].Version, State: states[id].JSON}
		first, err := h.upgradeAside(ctx, next, e, "", nil)
		if err != nil {
			return "", err
		}
		var upgraded []string
		_ = json.Unmarshal(first.Reply, &upgraded) // a state that fails has been counted
		for _, name := range upgraded {
			differs, err := h.convertsDifferently(ctx, active, next, e, name)
			if err != nil {
				return "", err
			} else if differs {
				return name, nil
			}
		}
	}
	return "", nil
}

// convertsDifferently has two releases upgrade the first entries of one of an entity's collections.
func (h *Host) convertsDifferently(ctx context.Context, active, next *loaded, e contract.Entity, name string) (
	bool, error,
) {
	page, err := h.m.Entries(ctx, spec.EntriesRequest{Type: h.name, ID: e.ID, Collection: name, Limit: sampledEntries})
	if err != nil || len(page.Entries) == 0 {
		return false, err
	}
	var stored []contract.Item
	for _, entry := range page.Entries {
		stored = append(stored, contract.Item{Key: entry.Key, Value: entry.Value})
	}
	before, err := h.upgradeAside(ctx, active, e, name, stored)
	if err != nil {
		return false, err
	}
	after, err := h.upgradeAside(ctx, next, e, name, stored)
	return after.Reply != nil && slices.ContainsFunc(stored, func(item contract.Item) bool {
		return !keeps(valueAfter(after, name, item), valueAfter(before, name, item))
	}), err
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
