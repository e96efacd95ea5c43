package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func dryRunFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("dry-run", false, "report what would happen, and change nothing")
}

func ifMatchFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("if-match", "", "fail unless the state has this `etag`, which inspect shows; "+
		keeper.NoState+": unless there is no state")
}

var errEmptyIfMatch = command.UsageError(errors.New("--if-match is empty"),
	"drover entity inspect shows the etag; for an entity without a state, pass "+keeper.NoState)

// dryRunNote begins the summary of a dry run.
func dryRunNote(dryRun bool) string {
	if dryRun {
		return "dry run, nothing has changed: "
	}
	return ""
}

func newPutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put TYPE ID JSON",
		Short: "Replace the state of a durable entity",
		Long: `Replace the state of a durable entity, in order with its commands. Its collections, alarms, pending
work and log stay. Pass - as JSON to read the state from standard input.

No handler checks the state of a service. Requires the admin token.`,
		Example: `  drover entity put ticket t1 '{"open":false}' --if-match 5f1d3c0a9b7e4d21`,
		Args:    command.Wants("TYPE", "ID", "JSON"),
	}
	flags, dryRun := addEntityFlags(cmd), dryRunFlag(cmd)
	ifMatch := ifMatchFlag(cmd)
	version := cmd.Flags().Int("version", 0, "version of the state; needed if the code reads more than one")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if cmd.Flags().Changed("if-match") && *ifMatch == "" {
			return errEmptyIfMatch
		}
		e, err := flags.parse(cmd, c, args[:2])
		if err != nil {
			return err
		}
		state, err := readMessage(cmd, args[2])
		if err != nil {
			return err
		}
		v, err := client.Call(cmd.Context(), c, spec.PutState, spec.PutRequest{
			Type: sharding.TypeName(e.typ), ID: e.id, State: state, Version: *version, IfMatch: *ifMatch,
			DryRun: *dryRun,
		})
		if err != nil {
			return err
		}
		if v.Warning != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s\n", client.Printable(v.Warning))
		}
		lines := []string{fmt.Sprintf("%s%s %s: %s, etag %s", dryRunNote(*dryRun), e.typ, v.Shown(), v.Outcome, v.ETag)}
		if strings.Contains(v.ETag, ".") { // the second part stands for the entries
			lines = append(lines, "the entries of its collections stay; drover entity import changes those")
		}
		return e.print(v, lines...)
	})
}
