package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

func changeLine(v spec.ChangeView, dryRun bool) string {
	line := v.Shown() + ": "
	changes := []keeper.Outcome{keeper.Reverted, keeper.Purged, keeper.Deleted}
	if dryRun && slices.Contains(changes, keeper.Outcome(v.Outcome)) {
		line += "would be "
	}
	line += v.Outcome
	if v.Outcome == string(keeper.Reverted) {
		line += fmt.Sprintf(" to the state of %s, by release %s", cmp.Or(v.Written, "an unknown time"),
			cmp.Or(v.Release, "unknown"))
	} else if v.Detail != "" {
		line += ": " + v.Detail
	}
	if v.LostFrom != "" {
		line += "; that state lacks the writes from " + v.LostFrom + " on"
	}
	return line
}

// bulkRun follows an operation through the pages of a type.
type bulkRun struct {
	cmd            *cobra.Command
	name           string
	typ            string // of the present pages, if the operation spans types
	dryRun, asJSON bool
	meter          *meter
	examined       int
	gaps           int // entities whose history lacks the state that a revert needs
	outcomes       map[keeper.Outcome]int
}

func newBulkRun(cmd *cobra.Command, name string, dryRun, asJSON bool) *bulkRun {
	return &bulkRun{
		cmd: cmd, name: name, dryRun: dryRun, asJSON: asJSON, meter: newMeter(cmd), outcomes: map[keeper.Outcome]int{},
	}
}

// pages prints a line for each entity that is not unchanged.
func (b *bulkRun) pages(do func(after string) (spec.ChangesView, error)) error {
	defer b.meter.show.End()
	for after := ""; ; {
		page, err := do(after)
		if err != nil && b.examined > 0 {
			return fmt.Errorf("the %s has stopped after %d entities, and a repeat resumes it: %w",
				b.name, b.examined, err)
		} else if err != nil {
			return err
		}
		b.examined += page.Unchanged + len(page.Entities)
		b.outcomes[keeper.Unchanged] += page.Unchanged
		for _, v := range page.Entities {
			b.meter.show.End()
			b.outcomes[keeper.Outcome(v.Outcome)]++
			if v.HistoryGap {
				b.gaps++
			}
			if err := b.printChange(v); err != nil {
				return err
			}
		}
		if after = page.Next; after == "" {
			return nil
		}
		b.meter.at(func() string { return fmt.Sprintf("%s: %d entities examined", b.name, b.examined) })
	}
}

func (b *bulkRun) printChange(v spec.ChangeView) error {
	line := changeLine(v, b.dryRun)
	if b.typ != "" {
		line = b.typ + " " + line
	}
	return b.print(struct {
		Type string `json:"type,omitempty"`
		spec.ChangeView
	}{b.typ, v}, line)
}

func (b *bulkRun) print(v any, text string) error {
	if !b.asJSON {
		return command.WriteText(b.cmd.OutOrStdout(), text+"\n")
	}
	encoder := json.NewEncoder(b.cmd.OutOrStdout())
	encoder.SetEscapeHTML(false)
	return encoder.Encode(v)
}

// finish prints the counts of some outcomes, and fails if an entity has rejected the operation.
func (b *bulkRun) finish(notes []string, shown ...keeper.Outcome) error {
	counts, totals := make([]string, len(shown)), map[keeper.Outcome]int{}
	for i, o := range shown {
		counts[i], totals[o] = fmt.Sprintf("%d %s", b.outcomes[o], o), b.outcomes[o]
	}
	text := strings.Join(append([]string{dryRunNote(b.dryRun) + strings.Join(counts, ", ")}, notes...), "\n")
	if err := b.print(map[string]any{"totals": totals}, text); err != nil || b.outcomes[keeper.Rejected] == 0 {
		return err
	}
	return command.WithHint(errors.New("the "+b.name+" is incomplete: some entities have rejected it"),
		"fix the causes that are listed, then run the same command again")
}
