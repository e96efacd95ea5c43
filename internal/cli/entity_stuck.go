package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newStuckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stuck [TYPE]",
		Short: "List work that keeps failing, across the cluster",
		Long: `List the alarms, Sends, effects and replies that have failed three times in a row, across the
cluster. If a node or an entity does not respond, the command names it in a warning and exits with
code 1. Requires the admin token.`,
		Args: command.Wants("[TYPE]"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	limit := cmd.Flags().Int("limit", spec.DefaultStuckLimit,
		fmt.Sprintf("maximum number of entities to list, from 1 to %d", spec.MaxStuckLimit))
	after := cmd.Flags().String("after", "", "continue from the `cursor` printed with the previous page")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ, err := optionalType(args)
		if err != nil {
			return err
		}
		if *limit < 1 || *limit > spec.MaxStuckLimit {
			return command.UsageError(fmt.Errorf("--limit is %d: want 1 to %d", *limit, spec.MaxStuckLimit),
				"list further entities with --after")
		}
		if _, err := entityadmin.ParseCursor(*after); err != nil {
			return command.UsageError(fmt.Errorf("--after is %q: want the cursor of the previous page", *after),
				"leave it out for the first page")
		}
		v, err := client.Call(cmd.Context(), c, spec.Stuck, spec.StuckRequest{
			Type: sharding.TypeName(typ), After: *after, Limit: *limit,
		})
		switch {
		case err != nil:
		case *asJSON:
			err = command.WriteJSON(cmd.OutOrStdout(), v)
		default:
			err = printStuck(cmd.OutOrStdout(), v, typ, *limit)
		}
		if err != nil {
			return err
		}
		return warnSilent(cmd, v.Silent, *asJSON)
	})
}

// optionalType refuses an empty TYPE, which is more likely an unset variable than a request for all types.
func optionalType(args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	if args[0] == "" {
		return "", command.UsageError(errors.New("the type is empty"), "name a [[type]] of node.toml, or leave it out")
	}
	return args[0], nil
}

func printStuck(w io.Writer, v spec.StuckView, typ string, limit int) error {
	if len(v.Totals) == 0 {
		if len(v.SilentNodes) > 0 {
			return command.WriteText(w, "no work is stuck on the nodes that replied\n")
		}
		return command.WriteText(w, "no work is stuck\n")
	}
	var b strings.Builder
	if len(v.Entities) > 0 {
		_ = command.Table(&b, func(row func(...string)) { // a strings.Builder does not fail
			row("TYPE", "ID", "NUMBER", "KIND", "NAME", "TO", "STATUS", "TRIES", "SINCE", "ERROR")
			for _, e := range v.Entities {
				t, id := string(e.Type), e.Shown()
				for _, k := range e.Work {
					row(t, id, fmt.Sprint(k.Number), k.Kind, k.Name, receiverOf(k), k.Status,
						fmt.Sprint(k.Tries), timeCell(k.FailingSince), textCell(k.Error, errorWidth))
				}
				if more := e.Stuck - len(e.Work); more > 0 {
					row(t, id, "-", "-", "-", "-", "-", "-", "-", fmt.Sprintf("and %d more: inspect the entity", more))
				}
			}
		})
		b.WriteByte('\n')
	}
	for _, t := range v.Totals {
		fmt.Fprintf(&b, "%s: %d stuck in %s\n", t.Type, t.Work, countedEntities(t.Entities))
	}
	if slices.ContainsFunc(v.Entities, func(e spec.StuckEntityView) bool { return e.Shown() != e.ID }) {
		b.WriteString("an ID with % is percent-encoded: pass it with --escaped\n")
	}
	if typ != "" {
		typ = " " + typ
	}
	if v.Next != "" {
		fmt.Fprintf(&b, "more: drover entity stuck%s --limit %d --after %s\n", typ, limit, v.Next)
	}
	if len(v.Entities) > 0 {
		first := v.Entities[0].EntityName
		fmt.Fprintf(&b, "next: see the details: %s\n", commandFor("inspect", first))
		fmt.Fprintf(&b, "      fix the cause, then: drover entity retry --all%s\n", typ)
		fmt.Fprintf(&b, "      or skip the work: %s NUMBER\n", commandFor("skip", first))
	}
	return command.WriteText(w, b.String())
}

func countedEntities(n int) string {
	if n == 1 {
		return "1 entity"
	}
	return fmt.Sprint(n, " entities")
}

// warnSilent names what did not reply, and makes the command fail if there is any. JSON output has the names already.
func warnSilent(cmd *cobra.Command, s spec.Silent, asJSON bool) error {
	var warnings []string
	for _, n := range s.SilentNodes {
		warnings = append(warnings, fmt.Sprintf("the stuck work of node %s is not included: %s", n.Node, n.Reason))
	}
	for _, e := range s.SilentEntities {
		warnings = append(warnings, fmt.Sprintf("the stuck work of %s %s is not included: %s", e.Type,
			e.Shown(), e.Reason))
	}
	if len(warnings) == 0 {
		return nil
	}
	if !asJSON {
		if err := tellWarnings(cmd, warnings); err != nil {
			return err
		}
	}
	return command.ExitWith(command.ExitFailure)
}

// retryAll goes through all pages. The cursor only advances, so work that fails again is not retried twice.
func retryAll(cmd *cobra.Command, c *client.Client, args []string, asJSON bool) error {
	typ, err := optionalType(args)
	if err != nil {
		return err
	}
	sum := spec.RetriedView{Silent: spec.Silent{
		SilentNodes: []spec.SilentNodeView{}, SilentEntities: []spec.SilentEntityView{},
	}}
	for more := true; more; more = sum.Next != "" {
		page, err := client.Call(cmd.Context(), c, spec.RetryStuck, spec.StuckRequest{
			Type: sharding.TypeName(typ), After: sum.Next, Limit: spec.MaxStuckLimit,
		})
		if err != nil {
			return err
		}
		sum.Work, sum.Entities, sum.Next = sum.Work+page.Work, sum.Entities+page.Entities, page.Next
		sum.SilentEntities = append(sum.SilentEntities, page.SilentEntities...)
		for _, n := range page.SilentNodes {
			if !slices.Contains(sum.SilentNodes, n) {
				sum.SilentNodes = append(sum.SilentNodes, n)
			}
		}
	}
	switch w := cmd.OutOrStdout(); {
	case asJSON:
		err = command.WriteJSON(w, sum)
	case sum.Entities == 0:
		err = command.WriteText(w, "no work was retried\n")
	default:
		err = command.WriteText(w, fmt.Sprintf("retrying %d stuck in %s\nnext: see what remains: %s\n", sum.Work,
			countedEntities(sum.Entities), strings.TrimSpace("drover entity stuck "+typ)))
	}
	if err != nil {
		return err
	}
	return warnSilent(cmd, sum.Silent, asJSON)
}
