package service

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/sharding"
)

func newShadowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "shadow TYPE [URL|FILE|sha256:HEX]",
		Short: "Run new code on a sample of live calls and compare the outcomes",
		Long: `Run code as the shadow of a service. It gets a sample of the calls, with the same states, after the
active code has answered. Its outcomes are compared and discarded, and it gets no effects.

With only TYPE, show the counts by command and, with the admin token, the latest differences.
Use "drover service promote" to activate the shadow, or --off to remove it.`,
		Example: "  drover service shadow cart http://127.0.0.1:9001/\n  drover service shadow cart\n" +
			"  drover service promote cart",
		Args: command.Wants("TYPE", "[CODE]"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes)
	off := cmd.Flags().Bool("off", false, "remove the shadow")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		switch {
		case *off && len(args) > 1:
			return command.UsageError(errors.New("--off removes the shadow, and takes no code"),
				"drover service shadow "+client.Printable(args[0])+" --off")
		case *off:
			return applyChange(cmd, c, deploy.Change{Op: deploy.EndShadow}, args, *asJSON)
		case len(args) > 1:
			return applyChange(cmd, c, deploy.Change{Op: deploy.Shadow}, args, *asJSON)
		}
		return showShadow(cmd, c, args[0], *asJSON)
	})
}

// shadowReport is what "service shadow TYPE" shows.
type shadowReport struct {
	spec.ServiceView
	Differences []spec.ServiceDifferenceView `json:"differences"` // nil without the admin token
}

func showShadow(cmd *cobra.Command, c *client.Client, typ string, asJSON bool) error {
	list, err := client.Get(cmd.Context(), c, spec.Services)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Services, func(s spec.ServiceView) bool { return string(s.Type) == typ })
	if i < 0 {
		return command.WithHint(fmt.Errorf("no node that is up hosts a service %q", typ), "see drover service list")
	}
	latest, err := client.Call(cmd.Context(), c, spec.ServiceDifferences, spec.TypeRequest{
		Type: sharding.TypeName(typ),
	})
	if p, ok := errors.AsType[*client.Error](err); err != nil && (!ok || p.Kind() != problem.Forbidden) {
		return err
	}
	report := shadowReport{list.Services[i], latest.Differences}
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), report)
	}
	return writeShadow(cmd.OutOrStdout(), report)
}

const shownDifferences = 5

func writeShadow(w io.Writer, r shadowReport) error {
	s := r.Shadow
	if s == nil {
		return writeLines(w, []string{
			fmt.Sprintf("%s has no shadow; set one: drover service shadow %[1]s CODE", r.Type),
		})
	}
	lines := []string{fmt.Sprintf("%s runs %s", r.Type, codeText(r.Active)), shadowSummary(s)}
	if s.LastError != "" {
		lines = append(lines, "its last error: "+s.LastError)
	}
	if err := writeLines(w, append(lines, nodeErrors(r.ServiceView)...)); err != nil || len(s.Commands) == 0 {
		return err
	}
	fmt.Fprintln(w)
	err := command.Table(w, func(row func(...string)) {
		row("COMMAND", "COMPARED", "DIFFERENT")
		for _, c := range s.Commands {
			row(c.Command, fmt.Sprint(c.Compared), fmt.Sprint(c.Different))
		}
	})
	if err != nil {
		return err
	}
	lines = nil
	if r.Differences == nil && s.Different > 0 {
		lines = []string{"", "the admin token also shows the latest differences"}
	}
	for _, d := range r.Differences[:min(len(r.Differences), shownDifferences)] {
		lines = append(lines, "", fmt.Sprintf("%q, %s %s: differs at %s", d.ID, d.Command, d.Message, d.Path),
			"  active: "+cmp.Or(d.Active, "(absent)"), "  shadow: "+cmp.Or(d.Shadow, "(absent)"))
	}
	return writeLines(w, lines)
}

func shadowSummary(s *spec.ServiceShadowView) string {
	text := fmt.Sprintf("shadow %s: %d turns compared, %d different, %d skipped, %d with errors",
		codeText(s.ServiceCodeView), s.Compared, s.Different, s.Skipped, s.Errors)
	if s.NewerState > 0 {
		text += fmt.Sprintf("; %d were skipped because their state has a newer version than the shadow's", s.NewerState)
	}
	return text
}
