package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A sync takes several edits, and the list must be within its limits after each. Deletions come first and creations
// last, so only the changes between them need an order. If those that shrink go first, the bytes always fit. If the
// rules then do not, the changes are ordered so that they free one old rule after the other.

// syncStep replaces an item. A creation has no old name, and a deletion no new one.
type syncStep struct{ old, new spec.NameItem }

func (s syncStep) growth() int {
	return len(s.new.Name) + len(s.new.Data) - len(s.old.Name) - len(s.old.Data)
}

func (s syncStep) size() int { return cmp.Or(s.new.Size(), len(s.old.Name)) }

// listUsage is what a list uses of the limits.
type listUsage struct {
	bytes int
	rules map[string]int // how many names have each
}

func (u *listUsage) apply(s syncStep) {
	u.bytes += s.growth()
	u.rules[s.new.Require]++
	u.rules[s.old.Require]--
	if u.rules[s.old.Require] == 0 {
		delete(u.rules, s.old.Require)
	}
	delete(u.rules, "")
}

func (u listUsage) after(steps []syncStep) listUsage {
	u.rules = maps.Clone(u.rules)
	for _, s := range steps {
		u.apply(s)
	}
	return u
}

// planSync returns the edits that turn a list into the wanted one.
func planSync(list spec.NamesView, wanted []spec.NameItem) ([]spec.EditRequest, syncReport, error) {
	report := syncReport{Created: []string{}, Changed: []string{}, Deleted: []string{}}
	before, present := listUsage{list.Bytes, map[string]int{}}, make(map[string]spec.NameItem, len(list.Shards))
	for _, s := range list.Shards {
		present[s.Name] = s.NameItem
		before.rules[s.Require]++
	}
	delete(before.rules, "")
	var deletions, changes, creations []syncStep
	slices.SortFunc(wanted, func(a, b spec.NameItem) int { return cmp.Compare(a.Name, b.Name) })
	for _, it := range wanted {
		old, exists := present[it.Name]
		delete(present, it.Name)
		switch {
		case !exists:
			creations, report.Created = append(creations, syncStep{new: it}), append(report.Created, it.Name)
		case old.Require != it.Require || !bytes.Equal(old.Data, it.Data):
			changes, report.Changed = append(changes, syncStep{old, it}), append(report.Changed, it.Name)
		default:
			report.Unchanged++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		deletions, report.Deleted = append(deletions, syncStep{old: present[name]}), append(report.Deleted, name)
	}

	final := before.after(slices.Concat(deletions, changes, creations))
	switch total := list.Total + len(creations) - len(deletions); {
	case len(creations) > 0 && total > list.MaxNames:
		return nil, report, fmt.Errorf("%s would have %d names, and may have %d: raise shards in node.toml, up to %d, "+
			"and %d in all types", list.Type, total, list.MaxNames, sharding.MaxShards, sharding.MaxAllShards)
	case final.bytes > protocol.MaxNameBytes:
		return nil, report, fmt.Errorf("the names and data of %s would have %d bytes, and the limit is %d: store the "+
			"data elsewhere, and pass its keys", list.Type, final.bytes, protocol.MaxNameBytes)
	case len(final.rules) > protocol.MaxSelectors:
		return nil, report, fmt.Errorf("the input has %d different rules, and the limit is %d: let names share them",
			len(final.rules), protocol.MaxSelectors)
	}

	var first []spec.EditRequest
	if list.Total+len(creations) > sharding.MaxShards { // a deleted name keeps its place until a later edit
		first, _ = packEdits(list.Type, before, deletions)
		before, deletions = before.after(deletions), nil
	}
	byGrowth := func(a, b syncStep) int { return a.growth() - b.growth() }
	addsRule := func(s syncStep) int {
		if s.new.Require == "" || before.rules[s.new.Require] > 0 && final.rules[s.new.Require] > 0 {
			return 0
		}
		return 1
	}
	byRule := func(a, b syncStep) int {
		return cmp.Or(addsRule(a)-addsRule(b), min(final.rules[a.old.Require], 1)-min(final.rules[b.old.Require], 1),
			cmp.Compare(b.old.Require, a.old.Require), cmp.Compare(a.new.Require, b.new.Require))
	}
	for _, order := range [...]func(a, b syncStep) int{byGrowth, byRule} {
		slices.SortStableFunc(changes, order)
		if edits, fits := packEdits(list.Type, before, slices.Concat(deletions, changes, creations)); fits {
			return append(first, edits...), report, nil
		}
	}
	return nil, report, fmt.Errorf("so many rules change that the list would be over a limit between two edits (%d "+
		"rules, %d bytes): sync some of the names out first, and then in again", protocol.MaxSelectors,
		protocol.MaxNameBytes)
}

// packEdits divides steps into the longest edits after which the list is within its limits, or reports false.
func packEdits(t sharding.TypeName, u listUsage, steps []syncStep) (edits []spec.EditRequest, fits bool) {
	for len(steps) > 0 {
		end, size, trial := 0, 0, u.after(nil)
		for k, s := range steps[:min(len(steps), protocol.MaxEditNames)] {
			size += s.size()
			trial.apply(s)
			if size <= protocol.MaxEditBytes && trial.bytes <= protocol.MaxNameBytes &&
				len(trial.rules) <= protocol.MaxSelectors {
				end = k + 1
			}
		}
		if end == 0 {
			return nil, false
		}
		r := spec.EditRequest{Type: t}
		for _, s := range steps[:end] {
			if s.new.Name == "" {
				r.Delete = append(r.Delete, s.old.Name)
			} else {
				r.Put = append(r.Put, s.new)
			}
		}
		edits, u, steps = append(edits, r), u.after(steps[:end]), steps[end:]
	}
	return edits, true
}
