package deploy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// mismatch is the first place where the shadow's outcome of a turn differs from that of the active code.
type mismatch struct {
	path           string // such as reply.items[2] or state.total
	active, shadow string // JSON, clipped; empty: absent
}

// compare has an element for each turn that both have answered: nil if the outcomes are equal.
//
// A result has only the state after its last turn, so a difference there counts for the last turn that could have
// written it. States are compared only if both results end with the same turn and have the same version. A state
// that only the shadow takes above the size limit is a difference in any version.
func compare(e *contract.Entity, active, shadow *contract.Result, reads []string) []*mismatch {
	out := make([]*mismatch, min(len(active.Turns), len(shadow.Turns)))
	if shadow.Need != nil { // it reads entries that the active code has not, and which may have changed by now
		return nil
	}
	activeVersion, activeState := stateAfter(e, active)
	shadowVersion, shadowState := stateAfter(e, shadow)
	sameVersion := activeVersion == shadowVersion || activeState == nil || shadowState == nil
	writer := len(out) - 1
	for i := range out {
		a, b := active.Turns[i], shadow.Turns[i]
		if activeVersion != shadowVersion && min(activeVersion, shadowVersion) > 0 { // one may migrate to a collection
			a.Writes, b.Writes = nil, nil
		}
		out[i] = compareOutcomes(a, b)
		commits := active.Turns[i].Commits() || shadow.Turns[i].Commits()
		if commits && !slices.Contains(reads, e.Turns[i].Command) {
			writer = i
		}
	}
	deleted := active.Turns[len(out)-1].Delete
	tooLarge := len(shadow.State) > max(contract.MaxState, len(activeState)) && !shadow.Turns[len(out)-1].Delete
	if tooLarge && out[writer] == nil {
		out[writer] = &mismatch{
			"size of the state", fmt.Sprint(len(activeState), " bytes"),
			fmt.Sprint(len(shadow.State), " bytes, above the limit of ", contract.MaxState),
		}
	}
	if len(active.Turns) == len(shadow.Turns) && sameVersion && !deleted && out[writer] == nil {
		out[writer] = compareJSON("state", activeState, shadowState)
	}
	return out
}

func stateAfter(e *contract.Entity, r *contract.Result) (version int, state json.RawMessage) {
	if r.State == nil {
		return e.Version, e.State
	}
	return r.Version, r.State
}

// compareOutcomes ignores the texts of bad and failed, which differ between languages and builds.
func compareOutcomes(active, shadow contract.Outcome) *mismatch {
	if active.Bad != nil && shadow.Bad != nil || active.Failed != nil && shadow.Failed != nil {
		return nil
	}
	a, _ := json.Marshal(active) // the decoder has validated its raw parts
	b, _ := json.Marshal(shadow)
	if outcomeKind(active) != outcomeKind(shadow) {
		return &mismatch{"outcome", clip(string(a)), clip(string(b))}
	}
	return compareJSON("", a, b)
}

func outcomeKind(o contract.Outcome) [3]bool {
	return [3]bool{o.Refused != nil, o.Bad != nil, o.Failed != nil}
}

// absent stands for a missing key, element or state, which is not the same as null.
type absent struct{}

// compareJSON compares values: the order of keys, white space, escapes and the notation of numbers do not count.
func compareJSON(path string, a, b []byte) *mismatch {
	if bytes.Equal(a, b) {
		return nil
	}
	return compareValues(path, parse(a), parse(b))
}

func parse(text []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&v) != nil {
		return absent{}
	}
	return v
}

func compareValues(path string, a, b any) *mismatch {
	switch a := a.(type) {
	case map[string]any:
		if b, ok := b.(map[string]any); ok {
			return compareObjects(path, a, b)
		}
	case []any:
		if b, ok := b.([]any); ok {
			return compareArrays(path, a, b)
		}
	case json.Number:
		if b, ok := b.(json.Number); ok && normalize(a) == normalize(b) {
			return nil
		}
	default:
		if a == b {
			return nil
		}
	}
	return &mismatch{clip(strings.TrimPrefix(path, ".")), show(a), show(b)}
}

func compareObjects(path string, a, b map[string]any) *mismatch {
	for key := range b {
		if _, ok := a[key]; !ok {
			a[key] = absent{}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(a)) {
		other, ok := b[key]
		if !ok {
			other = absent{}
		}
		if m := compareValues(clip(path+"."+key), a[key], other); m != nil {
			return m
		}
	}
	return nil
}

func compareArrays(path string, a, b []any) *mismatch {
	at := func(list []any, i int) any {
		if i < len(list) {
			return list[i]
		}
		return absent{}
	}
	for i := range max(len(a), len(b)) {
		if m := compareValues(clip(path+"["+strconv.Itoa(i)+"]"), at(a, i), at(b, i)); m != nil {
			return m
		}
	}
	return nil
}

// normalize writes a number as significant digits and an exponent. It does not round, nor expand 1e999999999.
func normalize(n json.Number) string {
	mantissa, power, hasPower := strings.Cut(strings.ToLower(string(n)), "e")
	exponent, err := strconv.ParseInt(power, 10, 32)
	if hasPower && err != nil {
		return string(n)
	}
	mantissa, negative := strings.CutPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "0")
	significant := strings.TrimRight(digits, "0")
	if significant == "" {
		return "0"
	}
	return fmt.Sprint(negative, " ", significant, " ", exponent+int64(len(digits)-len(significant)-len(fraction)))
}

func show(v any) string {
	if v == (absent{}) {
		return ""
	}
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // it was decoded from JSON
	return clip(strings.TrimSuffix(text.String(), "\n"))
}

const maxShown = 300 // bytes of a value, a path or an error

func clip(s string) string {
	if len(s) > maxShown {
		s = s[:maxShown] + "…"
	}
	return strings.ToValidUTF8(s, "")
}
