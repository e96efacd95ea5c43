package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/api/spec"
)

const (
	// repeatWindow is the number of lines within which a repeated ID is always found. It bounds the memory.
	repeatWindow = 100_000
	// repeatWarning is shown in the place of an outcome, for a line that repeats an ID and has not failed.
	repeatWarning = "warning"
)

// repeats finds the lines of an import that have the ID of an earlier line.
type repeats struct {
	recent, older map[uint64]int  // line numbers, by the hash of the ID; each has up to repeatWindow
	found         []spec.LineView // since the last call of annotate
}

func (r *repeats) note(number int, id string) {
	hash := xxhash.Sum64String(id)
	if earlier := cmp.Or(r.recent[hash], r.older[hash]); earlier != 0 {
		name := spec.NameOf("", id)
		r.found = append(r.found, spec.LineView{Line: number, ChangeView: spec.ChangeView{
			ID: name.ID, EscapedID: name.EscapedID, Outcome: repeatWarning,
			Detail: fmt.Sprintf("line %d has the same ID", earlier),
		}})
	}
	if r.recent == nil || len(r.recent) == repeatWindow {
		r.recent, r.older = map[uint64]int{}, r.recent
	}
	r.recent[hash] = number
}

// annotate adds the repeats of a batch to its failures: to the line's own, or else as a warning.
func (r *repeats) annotate(failures []spec.LineView, dryRun bool) []spec.LineView {
	for _, repeat := range r.found {
		if i := slices.IndexFunc(failures, func(f spec.LineView) bool { return f.Line == repeat.Line }); i >= 0 {
			failures[i].Detail += "; " + repeat.Detail
			continue
		}
		if dryRun {
			repeat.Detail += ", so this line may conflict in the real import"
		}
		failures = append(failures, repeat)
	}
	r.found = nil
	return failures
}
