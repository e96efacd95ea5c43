package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
)

func endpointFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("endpoint", "", "`URL` of the S3 server (default AWS_ENDPOINT_URL, or else Amazon S3)")
}

// backupSource has the flags that choose a backup to read.
type backupSource struct{ endpoint, cluster, identity *string }

func backupSourceFlags(cmd *cobra.Command) backupSource {
	return backupSource{endpointFlag(cmd), cmd.Flags().String("cluster", "",
		"in a location with the backups of several clusters, choose the one whose `ID` begins so"),
		cmd.Flags().String("identity", "", "`FILE` with the age private key of an encrypted backup")}
}

// open opens a backup, or the newest of a location.
func (s backupSource) open(ctx context.Context, arg string) (*location.File, error) {
	keys, err := readIdentities(*s.identity)
	if err != nil {
		return nil, err
	}
	f, err := location.Open(ctx, arg, *s.endpoint, *s.cluster)
	if err != nil {
		return nil, withLocationHint(err, "name a backup or its location; drover cluster backups LOCATION lists them")
	}
	f.Keys = keys
	return f, nil
}

// stdin returns the backup on standard input, decrypted.
func (s backupSource) stdin(cmd *cobra.Command) (io.Reader, error) {
	keys, err := readIdentities(*s.identity)
	return backup.Decrypt(cmd.InOrStdin(), keys...), err
}

// withLocationHint adds a hint about the location or the file, unless the fault lies with the key or the S3 server.
func withLocationHint(err error, hint string) error {
	if _, ok := errors.AsType[*location.ServerError](err); ok {
		hint = "check that the S3 server runs at --endpoint or AWS_ENDPOINT_URL, and that AWS_ACCESS_KEY_ID and " +
			"AWS_SECRET_ACCESS_KEY give access to the bucket; then run the same command again"
	}
	if errors.Is(err, backup.ErrEncrypted) || errors.Is(err, backup.ErrWrongKey) {
		hint = identityHint
	}
	return command.WithHint(err, hint)
}

func newBackupsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backups [LOCATION]",
		Short: "List backups, and show the state of the scheduled ones",
		Long: `Without an argument, ask the cluster for its schedule, the last success and failure, and the backups
in its location. With a directory or an s3:// URL, list the backups there; that needs no cluster.

The exit code is 1 if backups are failing or overdue, omit a type, or cannot be listed, or if their
recipients differ.`,
		Example: "  drover cluster backups\n  drover cluster backups s3://bucket/drover",
		Args:    cobra.MaximumNArgs(1),
	}
	endpoint, asJSON := endpointFlag(cmd), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		var v spec.BackupsView
		if len(args) == 0 {
			v, err = client.Call(cmd.Context(), c, spec.Backups, spec.BackupsRequest{List: true})
		} else {
			v, err = listBackups(cmd.Context(), args[0], *endpoint)
		}
		switch {
		case err != nil:
			return err
		case *asJSON:
			err = command.WriteJSON(cmd.OutOrStdout(), v)
		default:
			err = writeBackups(cmd.OutOrStdout(), v)
		}
		if err == nil && v.Failing {
			return command.ExitWith(command.ExitFailure) // the warnings say why
		}
		return err
	})
}

func listBackups(ctx context.Context, where, endpoint string) (v spec.BackupsView, err error) {
	l, err := location.New(where, endpoint)
	if err != nil {
		return v, command.UsageError(err, "drover cluster backups s3://bucket/drover")
	}
	backups, err := l.List(ctx)
	if err != nil {
		return v, command.WithHint(err, "check the location, and for a bucket --endpoint and the AWS_ variables")
	}
	v = spec.BackupsView{To: l.Path(""), Warnings: location.Warnings(backups, l.Source(ctx))}
	for _, e := range backups {
		v.Backups = append(v.Backups, spec.BackupView{
			Path: l.Path(e.Name), Began: e.Began.Format(time.RFC3339Nano), Bytes: uint64(e.Bytes),
			Cluster: e.Cluster, Manual: e.Manual, Empty: e.Empty, Incomplete: e.Incomplete,
		})
	}
	return v, nil
}

func writeBackups(to io.Writer, v spec.BackupsView) error {
	if v.To == "" && len(v.TypeSchedules)+len(v.Warnings) == 0 {
		return command.WriteText(to, "no backups are scheduled: set backup.to in the node.toml of the coordinators\n")
	}
	err := command.Table(to, func(row func(...string)) {
		if v.To != "" {
			row("BEGAN", "SIZE", "BACKUP")
		}
		for _, b := range v.Backups {
			row(b.Began, command.ByteSize(b.Bytes), b.Path)
		}
	})
	if err != nil || v.Every == "" && len(v.Warnings)+len(v.TypeSchedules) == 0 {
		return err
	}
	return command.Table(to, func(row func(...string)) {
		row()
		if v.Every != "" {
			row("schedule", fmt.Sprintf("to %s, every %s, keep %s", v.To, v.Every, v.Keep))
		}
		writeBackupOutcomes(row, v.LastSuccess, v.LastFailure)
		for _, s := range v.TypeSchedules {
			row("schedule", fmt.Sprintf("%s to %s, every %s, keep %s", strings.Join(s.Types, ", "), s.To, s.Every,
				s.Keep))
			writeBackupOutcomes(row, s.LastSuccess, s.LastFailure)
		}
		if len(v.Recipients) > 0 && !v.RecipientsDiffer {
			row("encrypted", "to "+command.Counted(len(v.Recipients), "key"))
		}
		for _, w := range v.Warnings {
			row("warning", w)
		}
	})
}

func writeBackupOutcomes(row func(...string), success, failure *spec.BackupView) {
	if success != nil {
		row("last success", success.Began)
		if success.Versioned {
			row("note", location.VersionedWarning)
		}
	}
	if failure != nil {
		row("last failure", failure.Began+": "+failure.Error)
	}
}
