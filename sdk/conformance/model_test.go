package conformance_test

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// operation is one step of the commands entries and peek.
type operation struct {
	Op      string          `json:"op"`
	Other   bool            `json:"other,omitempty"`
	Key     string          `json:"key,omitempty"`
	Keys    []string        `json:"keys,omitempty"`
	Value   json.RawMessage `json:"value,omitempty"`
	Prefix  string          `json:"prefix,omitempty"`
	From    string          `json:"from,omitempty"`
	After   string          `json:"after,omitempty"`
	Before  string          `json:"before,omitempty"`
	Reverse bool            `json:"reverse,omitempty"`
	Limit   int             `json:"limit,omitempty"`
}

func pick(r *rand.Rand, choices ...string) string { return choices[r.IntN(len(choices))] }

// randomKey favours the characters at which the orders of UTF-8 and UTF-16 differ, or a prefix ends.
func randomKey(r *rand.Rand) (key string) {
	if r.IntN(25) == 0 {
		longest := strings.Repeat("é", 256)
		return pick(r, "", "__proto__", "constructor", `"\<`, longest, longest+"a")
	}
	for range 1 + r.IntN(2) {
		key += pick(r, "\x00", "a", "b", "\ud7ff", "\ue000", "\uffff", "\U00010000", "\U0010ffff")
	}
	return key
}

func randomOperation(r *rand.Rand, read bool) operation {
	o := operation{Op: pick(r, "get", "many", "count", "range", "range", "range"), Other: r.IntN(8) == 0}
	switch n := r.IntN(1000); {
	case n < 2 && !read:
		o.Op = "destroy"
	case n < 50 && !read:
		o.Op = pick(r, "refuse", "keep", "fail")
	case n < 550 && !read:
		o.Op = pick(r, "set", "set", "set", "delete", "delete")
	}
	switch o.Op {
	case "get", "delete":
		o.Key = randomKey(r)
	case "set":
		o.Key = randomKey(r)
		o.Value = []byte(pick(r, "null", "0", "false", `""`, "0.5", "9223372036854775807", `{"a":[{}],"b":"]\""}`))
	case "many":
		o.Keys = []string{randomKey(r), randomKey(r), randomKey(r)}
	case "range":
		for _, bound := range []*string{&o.Prefix, &o.From, &o.After, &o.Before} {
			*bound = pick(r, "", "", randomKey(r))
		}
		o.Reverse, o.Limit = r.IntN(2) == 0, 1+r.IntN(1<<r.IntN(5))
	}
	return o
}

// model is the collections of an entity, as plain maps.
type model struct{ items, others map[string]json.RawMessage }

func newModel() model { return model{map[string]json.RawMessage{}, map[string]json.RawMessage{}} }

// turn returns the reply, the code of the refusal, or "failed".
func (m *model) turn(operations []operation) any {
	next, destroyed := model{maps.Clone(m.items), maps.Clone(m.others)}, false
	commit := func(outcome any) any {
		*m = next
		if destroyed {
			*m = newModel()
		}
		return outcome
	}
	results := []any{}
	for _, o := range operations {
		switch {
		case o.Op == "fail":
			return "failed"
		case o.Op == "refuse":
			return "no"
		case o.Op == "keep":
			return commit("no")
		case o.Op == "set" && (o.Key == "" || len(o.Key) > 512):
			return "bad-key"
		case o.Other:
			results = append(results, o.apply(next.others))
		default:
			results = append(results, o.apply(next.items))
		}
		destroyed = destroyed || o.Op == "destroy"
	}
	return commit(results)
}

func (o *operation) apply(entries map[string]json.RawMessage) any {
	switch o.Op {
	case "get":
		if entries[o.Key] == nil {
			return []any{}
		}
		return []any{entries[o.Key]}
	case "many":
		found := maps.Clone(entries)
		maps.DeleteFunc(found, func(key string, _ json.RawMessage) bool { return !slices.Contains(o.Keys, key) })
		return found
	case "count":
		return len(entries)
	case "range":
		found := []any{}
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			if strings.HasPrefix(key, o.Prefix) && key >= o.From && key > o.After &&
				(o.Before == "" || key < o.Before) {
				found = append(found, map[string]any{"key": key, "value": entries[key]})
			}
		}
		if o.Reverse {
			slices.Reverse(found)
		}
		return found[:min(o.Limit, len(found))]
	case "set":
		entries[o.Key] = o.Value
	case "delete":
		delete(entries, o.Key)
	}
	return nil
}
