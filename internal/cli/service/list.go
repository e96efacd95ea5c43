package service

import (
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

func newListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List a cluster's services and the code that they run",
		Long: `List a cluster's services and the code that they run. NODES counts only the hosts that are up: those
without an error, and all of them. "drover cluster members" lists the nodes that are down.`,
		Args: cobra.NoArgs,
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.Services)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return writeServices(cmd.OutOrStdout(), v.Services)
	})
}

func writeServices(w io.Writer, list []spec.ServiceView) error {
	if len(list) == 0 {
		return writeLines(w, []string{`no node that is up hosts a type whose entity is "http" or "wasm"`})
	}
	var notes []string
	err := command.Table(w, func(row func(...string)) {
		row("TYPE", "NAME", "RELEASE", "VERSION", "CODE", "SET BY", "NODES")
		for _, s := range list {
			version := "-"
			if s.Active.Version > 0 {
				version = strconv.Itoa(s.Active.Version)
			}
			row(string(s.Type), command.OrDash(s.Active.Name), command.OrDash(s.Active.Release), version,
				locationText(s.Active), s.Cause, fmt.Sprintf("%d/%d", len(s.Nodes)-len(nodeErrors(s)), len(s.Nodes)))
			for _, note := range serviceNotes(s) {
				notes = append(notes, string(s.Type)+": "+note)
			}
		}
	})
	if err != nil {
		return err
	}
	return writeLines(w, notes)
}

func serviceNotes(s spec.ServiceView) (notes []string) {
	if s.Unreadable > 0 {
		notes = append(notes, fmt.Sprintf("the code cannot read %s of a newer version: deploy the newer code again, "+
			"or see drover entity revert --help", command.Counted(s.Unreadable, "state")))
	}
	notes = append(notes, s.Warnings...)
	if s.Failure != "" {
		notes = append(notes, "newer code was rolled back automatically: "+s.Failure)
	}
	if s.RollbackError != "" {
		notes = append(notes, "the automatic rollback has failed: "+s.RollbackError)
	}
	if s.Previous != nil && s.PreviousError != "" {
		notes = append(notes, noRollback(s))
	} else if s.Previous != nil {
		notes = append(notes, "a rollback returns to "+codeText(*s.Previous))
	}
	if s.Shadow != nil {
		notes = append(notes, shadowSummary(s.Shadow))
	}
	for _, n := range s.Nodes {
		if n.Drift != nil {
			notes = append(notes,
				fmt.Sprintf("node.toml of node %s names other code, %s", n.Node, locationText(*n.Drift)))
		}
		if n.Running != nil && *n.Running != s.Active && n.Running.Version > 0 {
			notes = append(notes, fmt.Sprintf("node %s runs %s", n.Node, codeText(*n.Running)))
		}
	}
	return append(notes, nodeErrors(s)...)
}

func noRollback(s spec.ServiceView) string {
	return fmt.Sprintf("a rollback to %s is not possible now: %s", codeText(*s.Previous), s.PreviousError)
}

func nodeErrors(s spec.ServiceView) (lines []string) {
	for _, n := range s.Nodes {
		if n.Error != "" {
			lines = append(lines, fmt.Sprintf("node %s: %s", n.Node, n.Error))
		}
	}
	return lines
}

func locationText(c spec.ServiceCodeView) string {
	if c.Source != "" {
		return c.Source + " " + command.ShortDigest(c.Digest)
	}
	return cmp.Or(c.URL, command.ShortDigest(c.Digest), "the code in node.toml")
}

func codeText(c spec.ServiceCodeView) string {
	switch {
	case c.Version == 0:
		return locationText(c)
	case c.Release == "":
		return fmt.Sprintf("%s (state version %d)", locationText(c), c.Version)
	}
	return fmt.Sprintf("%s (release %s, state version %d)", locationText(c), c.Release, c.Version)
}
