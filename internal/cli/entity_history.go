package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newHistoryCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history TYPE ID",
		Short: "Show the earlier states of a durable entity",
		Long: `Show the present state of a durable entity and the saved ones, newest first, each with the time and
the release that wrote it. --json has the whole states.

States are saved if the type sets history in node.toml. Requires the admin token.`,
		Example: "  drover entity history ticket t1",
		Args:    command.Wants("TYPE", "ID"),
	}
	return entityCommand(cmd, func(e entityCall) error {
		var all []spec.PastStateView
		for r := (spec.HistoryRequest{Type: sharding.TypeName(e.typ), ID: e.id}); ; {
			v, err := client.Call(e.cmd.Context(), e.client, spec.History, r)
			if err != nil {
				return err
			}
			if all, r.Before = append(all, v.States...), v.Next; v.Next != 0 {
				continue
			}
			if v.States = append(v.States[:0:0], all...); e.asJSON {
				return e.print(v)
			}
			return e.print(v, historyLines(v)...)
		}
	})
}

func historyLines(v spec.HistoryView) (lines []string) {
	var table strings.Builder
	_ = command.Table(&table, func(row func(...string)) { // a strings.Builder does not fail
		row("NUMBER", "WRITTEN", "RELEASE", "VERSION", "STATE")
		for _, s := range v.States {
			number, version, state := fmt.Sprint(s.Number), fmt.Sprint(s.Version), string(s.State)
			if s.Number == 0 {
				number = "present"
			}
			if s.State == nil {
				version, state = "-", "("+cmp.Or(s.Omitted, "deleted")+")"
			}
			if s.OtherEntries {
				state = "(other entries) " + state
			}
			row(number, command.OrDash(s.Written), command.OrDash(s.Release), version, textCell(state, 80))
		}
	})
	if lines = strings.Split(strings.TrimSuffix(table.String(), "\n"), "\n"); len(v.States) == 0 {
		lines = []string{fmt.Sprintf("%s %s has no state and no history", v.Type, v.Shown())}
	}
	if slices.ContainsFunc(v.States, func(s spec.PastStateView) bool { return s.OtherEntries }) {
		lines = append(lines, "the earlier entries of collections are not shown, but a revert restores them")
	}
	if v.RetentionSeconds == 0 {
		lines = append(lines, `the type saves no states: set history = "24h" in its [[type]] on every node`)
	} else if len(v.States) > 1 {
		lines = append(lines, "next: to go back to a state: "+commandFor("revert", v.EntityName)+" --number NUMBER")
	}
	return lines
}
