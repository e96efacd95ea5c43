package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"filippo.io/age"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/storage/backup"
)

// standardStream stands for standard output in a backup, and for standard input in a restore.
const standardStream = "-"

// withoutTerminal ends the hint for a user who did redirect, but on the other side of a remote terminal.
const withoutTerminal = "; with ssh, docker exec or kubectl exec, leave out -t"

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// streamBackup writes a backup to standard output, and checks it on the way.
func streamBackup(ctx context.Context, cmd *cobra.Command, c *client.Client, to []age.Recipient, asJSON bool) error {
	if isTerminal(command.Unescaped(cmd.OutOrStdout())) {
		return command.UsageError(errors.New("standard output is a terminal, and a backup is binary"),
			"drover cluster backup - > state.backup"+withoutTerminal)
	}
	var sum backup.Summary
	err := c.Backup(ctx, func(body client.BackupStream) (err error) {
		to, err = recipientsOrDefault(ctx, c, &body, to)
		if err != nil {
			return err
		}
		sum, err = storeBackup(cmd.OutOrStdout(), body, to, meterOf(cmd, "saved", 0))
		if err != nil {
			return command.WithHint(err, "discard the output, fix the cause, and run the same command again")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return tellBackup(cmd.ErrOrStderr(), asJSON, standardStream, "is written", sum)
}

// streamRestore restores the backup on standard input, or only checks it.
func streamRestore(cmd *cobra.Command, c restorer, source backupSource, only []string, check, asJSON bool) error {
	in, err := source.stdin(cmd)
	if err != nil {
		return err
	}
	if isTerminal(cmd.InOrStdin()) {
		return command.UsageError(errors.New("standard input is a terminal"),
			"drover cluster restore - < state.backup"+withoutTerminal)
	}
	untouched := func(err error) error {
		return withLocationHint(fmt.Errorf("standard input: %w", err),
			"nothing was restored: use another copy or backup")
	}
	if check {
		sum, err := readBackup(in, meterOf(cmd, "checked", 0))
		if err != nil {
			return untouched(err)
		}
		return tellChecked(cmd, c, asJSON, standardStream, sum)
	}
	var head bytes.Buffer // input that is no backup at all never reaches the cluster
	if _, err := backup.NewReader(io.TeeReader(in, &head)); err != nil {
		return untouched(err)
	}
	sum, err := uploadChecked(cmd.Context(), c, io.MultiReader(&head, in), only, meterOf(cmd, "sent", 0))
	if err != nil {
		return err
	}
	if err := tellRestored(cmd, c, asJSON, standardStream, only, sum); err != nil {
		return err
	}
	if err := c.checkCode(cmd.Context(), sum, only); err != nil {
		return command.WithHint(err, "the backup is restored: deploy the newer code to make those entities available")
	}
	return nil
}

// uploadChecked sends a backup that can be read only once.
func uploadChecked(
	ctx context.Context, c restorer, in io.Reader, only []string, m *backupMeter,
) (backup.Summary, error) {
	body, upload := io.Pipe()
	defer body.Close()
	type outcome struct {
		sum backup.Summary
		err error
	}
	read := make(chan outcome, 1)
	go func() {
		sum, err := readBackup(io.TeeReader(in, upload), m)
		read <- outcome{sum, err}
		upload.CloseWithError(err)
	}()
	err := c.Restore(ctx, body, only...)
	select {
	case r := <-read:
		if r.err != nil && !errors.Is(r.err, io.ErrClosedPipe) {
			return r.sum, command.WithHint(fmt.Errorf("standard input: %w", r.err),
				"the shards may be sealed: restore an intact copy of the same backup, or begin with a new cluster")
		}
		return r.sum, restoreFailed(err)
	default: // the node has answered before the end of the input, which may never come
		return backup.Summary{}, restoreFailed(cmp.Or(err, errors.New("the node has not read the whole backup")))
	}
}
