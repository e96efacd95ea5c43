package cli

import (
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
type syncStep struct {
	old, new spec.NameItem
	paused   spec.Optional[bool] // absent unless the pause changes
}

func (s syncStep) growth() int {
	return s.new.Shard().ListedSize() - s.old.Shard().ListedSize()
}

// cost returns what the step counts towards the limits of an edit. A change of the pause repeats the name.
func (s syncStep) cost() (names, bytes int) {
	bytes = cmp.Or(s.new.Size(), len(s.old.Name))
	if s.paused.Present {
		return 2, bytes + len(s.new.Name)
	}
	return 1, bytes
}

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
func planSync(list spec.NamesView, wanted []syncItem) ([]spec.EditRequest, syncReport, error) {
	report := syncReport{Created: []string{}, Changed: []string{}, Deleted: []string{}}
	before, present := listUsage{list.Bytes, map[string]int{}}, make(map[string]spec.NameView, len(list.Shards))
	for _, s := range list.Shards {
		present[s.Name] = s
		before.rules[s.Require]++
	}
	delete(before.rules, "")
	var deletions, changes, creations []syncStep
	slices.SortFunc(wanted, func(a, b syncItem) int { return cmp.Compare(a.Name, b.Name) })
	for _, it := range wanted {
		old, exists := present[it.Name]
		delete(present, it.Name)
		step := syncStep{old: old.NameItem, new: it.NameItem}
		if err := checkDeclaredLoad(list, step); err != nil {
			return nil, report, err
		}
		if it.Paused != nil && *it.Paused != old.Paused {
			step.paused = spec.Some(*it.Paused)
		}
		switch {
		case !exists:
			creations, report.Created = append(creations, step), append(report.Created, it.Name)
		case step.paused.Present || !old.Shard().Equal(it.Shard()):
			changes, report.Changed = append(changes, step), append(report.Changed, it.Name)
		default:
			report.Unchanged++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(present)) {
		deletions = append(deletions, syncStep{old: present[name].NameItem})
		report.Deleted = append(report.Deleted, name)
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
		end, names, size, trial := 0, 0, 0, u.after(nil)
		for k, s := range steps {
			moreNames, moreBytes := s.cost()
			names += moreNames
			size += moreBytes
			if names > protocol.MaxEditNames || size > protocol.MaxEditBytes {
				break
			}
			trial.apply(s)
			if trial.bytes <= protocol.MaxNameBytes && len(trial.rules) <= protocol.MaxSelectors {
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
				put := s.new.Replacing(s.old)
				put.Paused = s.paused
				r.Put = append(r.Put, put)
			}
		}
		edits, u, steps = append(edits, r), u.after(steps[:end]), steps[end:]
	}
	return edits, true
}
