package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/net/pki"
)

func newTLSCopyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy --from DIR --to DIR --name NODE",
		Short: "Copy one node's certificates and keys to another directory",
		Long: `Copy the files that one node needs: ca.pem, NODE.pem and NODE-key.pem, and NODE-http.pem and
NODE-http-key.pem if they exist. The keys of the CA and of other nodes are left out. Files that
differ are replaced, and only their owner can read the copies.

With --watch, the command checks for changes every second until it is interrupted. It reports a
missing or unreadable file, keeps the previous copies, and continues. The Helm chart runs it beside
each node, so that the node's container sees only its own keys.`,
	}
	flags := cmd.Flags()
	from := flags.String("from", "", "`directory` with the files of all nodes")
	to := flags.String("to", "", "output `directory`; created if necessary")
	name := flags.String("name", "", "`node` name, as in node.toml (default: DROVER_NAME)")
	watch := flags.Bool("watch", false, "keep the copies up to date")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		// A container's hook cannot pass the name of its pod as an argument.
		*name = cmp.Or(*name, os.Getenv("DROVER_NAME"))
		if *from == "" || *to == "" || *name == "" {
			return command.UsageError(errors.New("--from, --to and --name are needed"),
				"for example: drover tls copy --from certs --to a --name a")
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		for reported := ""; ; {
			changed, err := pki.CopyNode(*from, *to, *name)
			for _, file := range changed {
				fmt.Fprintln(cmd.OutOrStdout(), "copied", file)
			}
			switch {
			case err == nil && !*watch:
				return nil
			case err == nil:
				reported = ""
			case errors.Is(err, pki.ErrNodeName):
				return command.UsageError(err, "run 'drover tls copy --help'")
			case !*watch && errors.Is(err, fs.ErrNotExist):
				return command.WithHint(err, "--from needs ca.pem and the files of: drover tls cert --name "+*name)
			case !*watch:
				return command.WithHint(err, "check that --from is readable and --to is writable")
			case err.Error() != reported:
				reported = err.Error()
				fmt.Fprintln(cmd.ErrOrStderr(), "waiting:", err)
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Second):
			}
		}
	}
	return cmd
}
