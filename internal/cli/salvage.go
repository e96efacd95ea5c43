package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replication"
)

const nameDataDirs = "name the data_dir of each node of the cluster once, or a copy that was made after it had stopped"

const addMissingStores = "add what is missing with --from; if it is permanently lost, add --accept-data-loss"

func newSalvageCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "salvage DIR|FILE --from DATA_DIR [--from DATA_DIR]...",
		Short: "Build a backup from the disks of a cluster that can no longer run",
		Long: `Build a backup from the data directories of stopped nodes. Use this when a majority of the voters
have lost the replicated log.

The backup contains the newest replica of each shard with persistence = "embedded", and the names,
rules, pins, settings and swapped strategies of the newest Raft log. The command changes no data in
the directories, and lists the nodes whose stores are missing. Use "drover cluster restore" to load
the backup into a new cluster.`,
		Example: "  drover cluster salvage state.backup --from data-a --from data-b --from data-c",
		Args:    command.Wants("DIR|FILE"),
	}
	from := cmd.Flags().StringArray("from", nil,
		"the `DATA_DIR` of a stopped node, or its store directory; repeat for each node")
	accept := cmd.Flags().Bool("accept-data-loss", false, "continue without the missing nodes")
	asJSON, parseRecipients := command.JSONFlag(cmd), recipientFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(*from) == 0 {
			return command.UsageError(errors.New("--from is missing"), nameDataDirs)
		}
		recipients, err := parseRecipients()
		if err != nil {
			return err
		}
		stores, err := openStopped(*from)
		defer func() {
			for _, store := range stores {
				_ = store.Close() // nothing was written
			}
		}()
		if errors.Is(err, journal.ErrDamaged) {
			return command.WithHint(err,
				"provide a complete copy of that store; or leave it out, and add --accept-data-loss")
		}
		if err != nil {
			return command.WithHint(err, nameDataDirs)
		}
		dataDirs := dataDirsOf(*from)
		s, err := backup.NewSalvage(stores, readStoppedLogs(dataDirs)...)
		if err != nil {
			return command.WithHint(err, nameDataDirs)
		}
		s.UseLog(config.Default().Sharding.LeaseTTL, modulesIn(dataDirs))
		warnOfDiverged(cmd.ErrOrStderr(), stores)
		if err := judgeLoss(cmd.ErrOrStderr(), s, *accept); err != nil {
			return err
		}
		target, err := newBackupTarget(cmd.Context(), args[0], "")
		if err != nil {
			return err
		}
		target.recipients = recipients
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		sum, err := writeSalvage(ctx, s, target, meterOf(cmd, "saved", 0))
		if errors.Is(err, context.Canceled) {
			return command.WithHint(errors.New("the salvage was interrupted"),
				"no file was saved: run the same command again")
		}
		if err != nil {
			return err
		}
		if err := target.recordPurges(ctx, sum); err != nil {
			return err
		}
		return tellBackup(cmd.OutOrStdout(), *asJSON, target.Path(target.name), "is written", sum)
	}
	return cmd
}

// warnOfDiverged names the stores that the nodes have set aside, and that are not among the given ones.
func warnOfDiverged(stderr io.Writer, stores []*pebblestore.Stopped) {
	for _, store := range stores {
		for _, dir := range pebblestore.DivergedBeside(store.Dir) {
			fmt.Fprintf(stderr, "drover: warning: %s is left out, and has writes that the cluster has lost: to "+
				"recover them, name it with --from instead of %s\n", dir, store.Dir)
		}
	}
}

// judgeLoss says what a backup may lack, and refuses to go on unless that is accepted.
func judgeLoss(stderr io.Writer, s *backup.Salvage, accepted bool) error {
	for _, warning := range s.Warnings {
		fmt.Fprintln(stderr, "drover: warning:", warning)
	}
	for _, t := range s.Retired() {
		fmt.Fprintf(stderr, "drover: warning: type %s is left out: no node.toml had it any more\n", t)
	}
	if diverged, others, mixed := s.Histories(); mixed {
		loss := fmt.Sprintf("the stores have two histories; shards from diverged stores, without the writes since "+
			"the cluster went back: %d; shards from the others, without the writes that it lost: %d", diverged, others)
		if !accepted {
			return command.WithHint(errors.New(loss), "salvage each history by itself, or add --accept-data-loss")
		}
		fmt.Fprintln(stderr, "drover: warning:", loss)
	}
	if types := s.Storeless(); len(types) > 0 {
		loss := fmt.Sprintf("the Raft log has the embedded types %s, but no store has their state", types)
		if !accepted {
			return command.WithHint(errors.New(loss), addMissingStores)
		}
		fmt.Fprintln(stderr, "drover: warning:", loss)
	}
	if len(s.Missing) == 0 {
		return nil
	}
	loss := holders(s.Missing) + " may have changes that these stores lack"
	for _, t := range s.Types {
		if n := s.Absent(t); n > 0 {
			loss += fmt.Sprintf("; shards of %s that are only there, or were never used: %d of %d", t.Name, n, t.Shards)
		}
	}
	if !accepted {
		return command.WithHint(errors.New(loss), addMissingStores)
	}
	fmt.Fprintln(stderr, "drover: warning:", loss)
	return nil
}

func holders(all []replication.Holder) string {
	var names []string
	for _, h := range all {
		if h.Node == "" {
			names = append(names, fmt.Sprintf("the node with store %s in its node.json", h.Store))
		} else {
			names = append(names, fmt.Sprintf("node %s", h.Node))
		}
	}
	slices.Sort(names)
	return strings.Join(names, " and ")
}

// writeSalvage checks the backup on its way to the file, like one that comes from a node.
func writeSalvage(
	ctx context.Context, s *backup.Salvage, to backupTarget, m *backupMeter,
) (sum backup.Summary, err error) {
	r, w := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.CloseWithError(s.Write(ctx, w))
	}()
	err = to.write(ctx, func(file io.Writer) (err error) {
		sum, err = to.copyBackup(file, r, m)
		return err
	})
	r.CloseWithError(err)
	<-ended
	return sum, err
}
