package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/backup"
	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/reach"
)

func newRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore DIR|FILE",
		Short: "Bring a backup into an empty cluster",
		Long: `Bring a backup into an empty cluster. Of a directory it takes the newest one. The cluster needs the types
of the backup, each with as many shards. It may have any number of nodes, and another persistence.

The command checks the whole file before it sends any of it. No shard is served before all have their state. If the
restore is interrupted, run the same command again.`,
		Example: "  drover cluster restore /var/backups/drover/",
		Args:    wants("DIR|FILE"),
	}
	check := cmd.Flags().Bool("check", false, "only check the file and say what it has; this needs no cluster")
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		f, size, err := openBackup(args[0])
		if err != nil {
			return withHint(err, "name a file that drover cluster backup has written, or its directory")
		}
		defer f.Close()
		sum, err := readBackup(f, meterOf(cmd, "checking", uint64(size)))
		if err != nil {
			return withHint(fmt.Errorf("%s: %w", f.Name(), err), "nothing was restored: take another copy or backup")
		}
		if *check {
			return tellBackup(cmd, *asJSON, f.Name(), "is whole", sum)
		}
		err = sendBackup(cmd.Context(), c, io.NewSectionReader(f, 0, size), meterOf(cmd, "restoring", sum.Bytes))
		if _, broken := errors.AsType[*client.UnreachableError](err); broken && !reach.Refused(err) {
			return withHint(err, "run the same command again, at any node: it finishes the restore")
		}
		if err != nil {
			return err
		}
		return tellBackup(cmd, *asJSON, f.Name(), "is restored", sum)
	})
}

// openBackup opens a file, or the newest backup of a directory.
func openBackup(path string) (f *os.File, size int64, err error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, 0, err
	case info.Mode().IsRegular():
		f, err = os.Open(path)
		return f, info.Size(), err
	case !info.IsDir():
		return nil, 0, fmt.Errorf("%s is no plain file, and a backup is read twice", path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, 0, err
	}
	for _, e := range slices.Backward(entries) {
		if _, err := time.Parse(backupNames, e.Name()); err == nil {
			return openBackup(filepath.Join(path, e.Name()))
		}
	}
	return nil, 0, fmt.Errorf("%s has no file with a name like drover-TIME.backup", path)
}

func sendBackup(ctx context.Context, c *client.Client, from io.Reader, m *backupMeter) error {
	defer m.show.end()
	var sent byteCount
	ended := make(chan error, 1)
	go func() { ended <- c.Restore(ctx, io.TeeReader(from, &sent)) }()
	for {
		select {
		case err := <-ended:
			return err
		case <-time.After(movePoll):
		}
		if sent.Load() == m.size {
			m.what = "waiting for the shards"
		}
		m.at(backup.Summary{Bytes: sent.Load()})
	}
}

// byteCount counts what is written to it.
type byteCount struct{ atomic.Uint64 }

func (n *byteCount) Write(p []byte) (int, error) {
	n.Add(uint64(len(p)))
	return len(p), nil
}
