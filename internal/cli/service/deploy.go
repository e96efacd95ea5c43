package service

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/sharding"
)

func newSwapCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "swap TYPE [URL|FILE|sha256:HEX]",
		Short: "Replace a service's code without a restart",
		Long: `Replace a service's code with a URL, a module file, or a module that the cluster already has. If
FILE.sig exists, the signature is uploaded too. A URL must have the origin of url in node.toml, or
one in service.allow.

Every host that is up first compiles the module or gets an answer from the URL. If one cannot,
nothing changes. Calls under way end on the old code, so keep the old process running: for a
minute, the cluster returns to it if most turns fail.

From the first swap on, nodes ignore the code in their node.toml, also after a restart. --from-config
returns to it.`,
		Example: "  drover service swap cart http://127.0.0.1:9001/\n  drover service swap cart cart.wasm --one-way",
		Args:    command.Wants("TYPE", "[CODE]"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes)
	change := deploy.Change{Op: deploy.Swap}
	fromConfig := cmd.Flags().Bool("from-config", false, "run the code in each node's node.toml")
	oneWayFlag(cmd, &change)
	forceFlag(cmd, &change)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if *fromConfig == (len(args) == 2) {
			return command.UsageError(errors.New("want either a URL, a module or a digest, or --from-config"),
				"drover service swap "+client.Printable(args[0])+" http://127.0.0.1:9001/")
		}
		return applyChange(cmd, c, change, args, *asJSON)
	})
}

func newPromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "promote TYPE",
		Short:   "Activate a service's shadow",
		Long:    `Activate a service's shadow. This is a swap to the shadow's code, and ends the shadow.`,
		Example: "  drover service promote cart",
	}
	change := &deploy.Change{Op: deploy.Promote}
	oneWayFlag(cmd, change)
	return changeCommand(cmd, change)
}

func newRollbackCommand() *cobra.Command {
	return changeCommand(&cobra.Command{
		Use:   "rollback TYPE",
		Short: "Return to a service's previous code",
		Long: `Return to the code that was active before the last swap or promotion. A URL must still answer.
The states that the newer code has written stay as they are.`,
		Example: "  drover service rollback cart",
	}, &deploy.Change{Op: deploy.Rollback})
}

func changeCommand(cmd *cobra.Command, change *deploy.Change) *cobra.Command {
	cmd.Args = command.Wants("TYPE")
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	forceFlag(cmd, change)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		return applyChange(cmd, c, *change, args, *asJSON)
	})
}

func oneWayFlag(cmd *cobra.Command, change *deploy.Change) {
	cmd.Flags().BoolVar(&change.OneWay, "one-way", false,
		"allow a higher state version, which the present code cannot read")
}

func forceFlag(cmd *cobra.Command, change *deploy.Change) {
	cmd.Flags().BoolVar(&change.Force, "force", false,
		"allow a service of another name, a lower state version, or code that does not fit the stored data")
	cmd.Flags().BoolVar(&change.AllowUnreadable, "allow-unreadable", false,
		"with --force: go ahead although some states are newer than the code, and leave them unavailable")
}

// applyChange makes a change to the type in args[0], with the code in args[1] if there is one.
func applyChange(cmd *cobra.Command, c *client.Client, change deploy.Change, args []string, asJSON bool) (err error) {
	change.Type = sharding.TypeName(args[0])
	var upload deploy.Upload
	if len(args) > 1 {
		if upload, err = takeCode(&change, args[1]); err != nil {
			return err
		}
	}
	v, err := c.ChangeService(cmd.Context(), change, upload)
	if err != nil {
		return err
	}
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), v)
	}
	for _, line := range append(nodeErrors(v), v.Warnings...) {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s\n", client.Printable(line))
	}
	lines := []string{fmt.Sprintf("%s runs %s", v.Type, codeText(v.Active))}
	switch {
	case change.Op == deploy.EndShadow:
		lines[0] += ", without a shadow"
	case change.Op == deploy.Shadow && v.Shadow != nil:
		lines = []string{
			fmt.Sprintf("%s has the shadow %s", v.Type, codeText(v.Shadow.ServiceCodeView)),
			fmt.Sprintf("see how it compares: drover service shadow %s", v.Type),
		}
	case v.Previous != nil && v.PreviousError != "":
		lines = append(lines, noRollback(v))
	case v.Probation:
		lines = append(lines, "if most turns fail in the first minute, it returns to "+codeText(*v.Previous))
	}
	if change.Op == deploy.Shadow && v.Shadow != nil && v.Shadow.Version > v.Active.Version {
		lines = append(lines, fmt.Sprintf("try it on all entities: drover entity upgrade %s --shadow", v.Type))
	} else if change.OneWay && (v.Previous == nil || v.Previous.Version < v.Active.Version) && v.Active.Version > 1 {
		lines = append(lines, "indexes and feeds have the older states until you run drover entity upgrade "+args[0])
	}
	return writeLines(cmd.OutOrStdout(), lines)
}

func takeCode(change *deploy.Change, arg string) (upload deploy.Upload, err error) {
	switch {
	case strings.Contains(arg, "://"):
		change.Code.URL = arg
	case strings.HasPrefix(arg, digest.Prefix):
		change.Code.Module, err = digest.Parse(arg)
		if err == nil && change.Code.Module == (digest.Digest{}) {
			err = errors.New("no module has a digest of zeros")
		}
		if err != nil {
			return upload, command.UsageError(err, "drover service list --json shows complete digests")
		}
	default:
		if upload, change.Code.Source, err = deploy.ReadModule(arg); err != nil {
			return upload, command.WithHint(err, "name a .wasm file, or a URL such as http://127.0.0.1:9001/")
		}
	}
	return upload, nil
}

// writeLines prints text that holds names from other programs.
func writeLines(w io.Writer, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, client.Printable(line)); err != nil {
			return err
		}
	}
	return nil
}
