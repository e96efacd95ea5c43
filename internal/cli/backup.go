package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

func newBackupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup DIR|FILE|URL|-",
		Short: "Back up the state of all entities to a file",
		Long: `Back up the state of all entities to a file while the cluster keeps running. All shards are
captured at the same point in time, for which writes pause briefly. The lists of named types are included.

If you give a directory or s3://BUCKET/PREFIX, the file is named after the current time and the
cluster. It appears under its final name only when it is complete, and never overwrites another file.
Purges are recorded beside it, so that a restore of an earlier backup there does not undo them.

The file is encrypted to each --recipient, or else to the cluster's backup.recipients, if it has any.

With -, the backup goes to standard output and the summary to standard error. Keep the output only if
the command succeeds.`,
		Example: "  drover cluster backup /var/backups/drover/",
		Args:    command.Wants("DIR|FILE"),
	}
	endpoint, asJSON := endpointFlag(cmd), command.JSONFlag(cmd)
	expected := cmd.Flags().String("expected-size", "",
		"approximate `SIZE` of the backup, such as 500GiB; only for a first backup to S3 of more than 156GiB")
	parseRecipients := recipientFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		recipients, err := parseRecipients()
		if err != nil {
			return err
		}
		if args[0] == standardStream {
			return streamBackup(ctx, cmd, c, recipients, *asJSON)
		}
		target, err := newBackupTarget(ctx, args[0], *endpoint)
		if err != nil {
			return err
		}
		missing := target.MissingBucket(ctx)
		if missing != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning:", missing)
		}
		if err := target.makeRoom(ctx, *expected); err != nil {
			return err
		}
		var sum backup.Summary
		err = c.Backup(ctx, func(body client.BackupStream) (err error) {
			target.recipients, err = recipientsOrDefault(ctx, c, &body, recipients)
			if err != nil {
				return err
			}
			if target.unnamed {
				var e location.Entry
				e, _, body.Reader, err = location.Identify(body.Reader, time.Now(), "")
				if err != nil {
					return command.WithHint(err, nothingSaved)
				}
				target.name = e.Name
			}
			return target.write(ctx, func(file io.Writer) (err error) {
				sum, err = target.copyBackup(file, body, meterOf(cmd, "saved", 0))
				return err
			})
		})
		if err != nil {
			return err
		}
		if err := target.recordPurges(ctx, sum); err != nil {
			return err
		}
		return tellBackup(cmd.OutOrStdout(), *asJSON, target.Path(target.name), "is written", sum)
	})
}

// backupTarget is where a new backup goes.
type backupTarget struct {
	*location.Location
	name       string
	unnamed    bool // the argument is a location, so name is only a default
	recipients []age.Recipient
}

const (
	nothingSaved = "no file was saved: fix the cause, and run the same command again"
	notWritable  = "no file was saved: name a writable location, or - for standard output"
)

func newBackupTarget(ctx context.Context, arg, endpoint string) (t backupTarget, err error) {
	if arg == "" {
		return t, command.UsageError(errors.New("DIR|FILE is empty"), "drover cluster backup backups/")
	}
	if t.Location, t.name, err = location.Target(ctx, arg, endpoint); err != nil {
		return t, command.WithHint(err, "name a new file, a directory, s3://BUCKET/PREFIX, or - for standard output")
	}
	t.unnamed = t.name == ""
	if t.unnamed {
		t.name = location.Name(time.Now(), "")
	}
	if err := t.Prepare(true); err != nil {
		return t, command.WithHint(err, notWritable)
	}
	return t, nil
}

// makeRoom sizes the parts of an upload after the flag, or else after the largest backup in the location.
func (t *backupTarget) makeRoom(ctx context.Context, expected string) error {
	if expected != "" {
		size, err := config.ParseBytes(expected)
		if err != nil {
			return command.UsageError(fmt.Errorf("--expected-size: %w", err), "write a size such as 500GiB")
		}
		t.Location = t.Expect(int64(size))
	} else if t.IsBucket() {
		earlier, _ := t.Impatient().List(ctx) // the upload reports what is wrong with the bucket
		for _, e := range earlier {
			t.Location = t.Expect(e.Bytes)
		}
	}
	return nil
}

// write adds a hint to the errors of the location itself.
func (t backupTarget) write(ctx context.Context, fill func(io.Writer) error) error {
	var failed error
	err := t.Write(ctx, t.name, func(to io.Writer) error {
		failed = fill(to)
		return failed
	})
	if errors.Is(err, location.ErrTooLarge) {
		return command.WithHint(errors.New(err.Error()), "no file was saved: give its size with --expected-size")
	}
	if err != nil && !errors.Is(err, failed) {
		return withLocationHint(err, notWritable)
	}
	return err
}

// copyBackup checks a backup while it writes it to a file.
func (t backupTarget) copyBackup(file io.Writer, from io.Reader, m *backupMeter) (backup.Summary, error) {
	sum, err := storeBackup(file, from, t.recipients, m)
	if err != nil {
		return sum, command.WithHint(err, nothingSaved)
	}
	return sum, nil
}

// recordPurges keeps the earlier backups in the location from restoring what was purged before this one.
func (t backupTarget) recordPurges(ctx context.Context, sum backup.Summary) error {
	err := t.RecordPastPurges(ctx, &sum)
	if err != nil {
		err = fmt.Errorf("%s is written, but its purges are not recorded beside it, so an earlier backup could undo "+
			"them: %w", t.Path(t.name), err)
		return withLocationHint(err, "fix that, and take another backup")
	}
	return nil
}

// readBackup checks a backup from its beginning to its end.
func readBackup(from io.Reader, m *backupMeter) (backup.Summary, error) {
	return readErased(from, nil, m)
}

// readErased is readBackup, and counts the entities that were purged later.
func readErased(from io.Reader, purges backup.Purges, m *backupMeter) (backup.Summary, error) {
	return readPrepared(from, m, func(r *backup.Reader) { r.Erase(purges) })
}

// readNew is readBackup, and collects the purges that came before the backup.
func readNew(from io.Reader, m *backupMeter) (backup.Summary, error) {
	return readPrepared(from, m, (*backup.Reader).CollectPurges)
}

func readPrepared(from io.Reader, m *backupMeter, prepare func(*backup.Reader)) (backup.Summary, error) {
	defer m.show.End()
	r, err := backup.NewReader(from)
	if err != nil {
		return backup.Summary{}, err
	}
	prepare(r)
	err = r.Each(func(backup.Page) error {
		m.at(r.Summary)
		return nil
	})
	return r.Summary, err
}

// backupMeter shows how much of a backup has passed.
type backupMeter struct {
	show         *command.Progress
	what         string
	size         uint64 // 0 if it is not known: the bar counts shards then
	began, drawn time.Time
}

func meterOf(cmd *cobra.Command, what string, size uint64) *backupMeter {
	return &backupMeter{show: command.ProgressOf(cmd.ErrOrStderr()), what: what, size: size, began: time.Now()}
}

func (m *backupMeter) at(s backup.Summary) {
	if time.Since(m.drawn) < time.Second/10 {
		return
	}
	m.drawn = time.Now()
	rate := float64(s.Bytes) / max(time.Since(m.began).Seconds(), 0.1)
	t := transfer{bytes: s.Bytes, total: m.size, rate: uint64(rate)}
	if m.size == 0 {
		m.show.Draw(t.line(s.Whole, s.Shards, fmt.Sprintf("%d of %d shards %s", s.Whole, s.Shards, m.what)))
		return
	}
	if s.Bytes >= 1<<20 && s.Bytes < m.size {
		t.left = time.Duration(float64(m.size-s.Bytes) / rate * float64(time.Second))
	}
	m.show.Draw(t.line(s.Bytes, m.size, m.what))
}

// backupReport is what --json says of a backup.
type backupReport struct {
	File  string               `json:"file"`
	ID    sharding.Incarnation `json:"id"`
	Began string               `json:"began"`
	Types []backupType         `json:"types"`
	Rows  uint64               `json:"rows"`
	Bytes uint64               `json:"bytes"`
	Epoch sharding.Epoch       `json:"epoch"`
	// Consistent says that all shards are as of one point in time.
	Consistent bool                `json:"consistent"`
	PausedMS   int64               `json:"pausedMs"`
	Omitted    []sharding.TypeName `json:"omitted"`
	// Cluster is empty if the backup does not name it.
	Cluster string `json:"cluster,omitempty"`
	// Settings has the values of drover cluster set, by name.
	Settings map[string]string `json:"settings,omitempty"`
	// Separate are the types that have their own scheduled backups.
	Separate []sharding.TypeName `json:"separate,omitempty"`
	// StateVersions counts the states of each service by version.
	StateVersions map[sharding.TypeName]keeper.VersionCounts `json:"stateVersions,omitempty"`
	// Strategies has the source of each swapped strategy, by type.
	Strategies map[sharding.TypeName]string `json:"strategies,omitempty"`
	// Purged counts the entities that the backup's location records as purged since.
	Purged int `json:"purged,omitempty"`
	// Named are the named types, which are not among Types.
	Named []backupList `json:"named,omitempty"`
}

type backupList struct {
	Name   sharding.TypeName `json:"name"`
	Names  int               `json:"names"`
	Paused int               `json:"paused"`
	Pinned int               `json:"pinned"`
}

func summarizeList(l backup.List) backupList {
	counts := backupList{Name: l.Type, Names: l.Count}
	for _, n := range l.Names {
		if n.Paused {
			counts.Paused++
		}
		if n.Pin != "" {
			counts.Pinned++
		}
	}
	return counts
}

type backupType struct {
	Name   sharding.TypeName `json:"name"`
	Shards uint32            `json:"shards"`
	Kind   string            `json:"kind"` // empty if it is not known

	KeySeparator string `json:"key_separator,omitempty"`
}

func tellBackup(to io.Writer, asJSON bool, path, verdict string, s backup.Summary) error {
	r := backupReport{File: path, ID: s.ID, Types: []backupType{}, Rows: s.Rows, Bytes: s.Bytes, Epoch: s.Epoch}
	r.Began = time.UnixMilli(s.Began).UTC().Format(time.RFC3339)
	if !s.Cluster.IsZero() {
		r.Cluster = s.Cluster.String()
	}
	r.Consistent, r.PausedMS = s.Consistent, s.Paused
	r.Omitted = append([]sharding.TypeName{}, s.Omitted...)
	for _, t := range s.Types {
		r.Types = append(r.Types, backupType(t))
	}
	for _, l := range s.Lists {
		r.Named = append(r.Named, summarizeList(l))
	}
	r.StateVersions = s.StateVersions
	r.Separate, r.Settings = s.Separate, map[string]string{}
	for _, setting := range s.Settings {
		r.Settings[setting.Name()] = setting.Value
	}
	r.Purged, r.Strategies = s.Purged, map[sharding.TypeName]string{}
	for _, g := range s.Strategies {
		r.Strategies[g.Type] = g.Spec.Source
	}
	if asJSON {
		return command.WriteJSON(to, r)
	}
	if path == standardStream {
		path = "the backup"
	}
	return command.Table(to, func(row func(...string)) {
		size := fmt.Sprintf("%s, %s", command.Counted(int(s.Rows), "row"), command.ByteSize(s.Bytes))
		if s.Rows == 0 && len(s.Types) == 0 && len(s.Lists) > 0 {
			size = "only names of shards"
		}
		row(fmt.Sprintf("%s %s: %s", path, verdict, size))
		row("  backup", fmt.Sprintf("%s of %s, epochs up to %d", s.ID, r.Began, s.Epoch))
		if r.Cluster != "" {
			row("  cluster", r.Cluster)
		}
		if s.Recipients > 0 {
			row("  encrypted", "to "+command.Counted(s.Recipients, "key"))
		}
		if s.Consistent {
			row("  consistent", fmt.Sprintf("yes: one point in time, for which writes paused up to %d ms", s.Paused))
		} else {
			row("  consistent", "no: its shards may be from different points in time")
		}
		for _, t := range s.Types {
			about := fmt.Sprintf("%s, %s", t.Name, command.Counted(int(t.Shards), "shard"))
			if t.KeySeparator != "" {
				about += fmt.Sprintf(", key separator %q", t.KeySeparator)
			}
			if t.Kind != "" {
				about += fmt.Sprintf(", entity kind %q", t.Kind)
			}
			if _, newest := s.StateVersions[t.Name].Above(1); newest > 0 {
				about += fmt.Sprintf(", needs code of state version %d or later", newest)
			}
			row("  type", about)
		}
		for _, l := range r.Named {
			row("  type", fmt.Sprintf("%s, %s: %d paused, %d pinned", l.Name, command.Counted(l.Names, "name"),
				l.Paused, l.Pinned))
		}
		for _, p := range s.Pins {
			row("  pinned", fmt.Sprintf("%s of %s", command.Counted(len(p.All), "shard"), p.Type))
		}
		if s.Salvaged && !s.HasLog {
			row("  salvaged", "without a Raft log, so it lacks any names of shards, rules and settings")
		}
		for _, name := range slices.Sorted(maps.Keys(r.Settings)) {
			row("  setting", fmt.Sprintf("%s = %q", name, r.Settings[name]))
		}
		for _, g := range s.Strategies {
			row("  strategy", fmt.Sprintf("%s of %s", g.Spec.Source, g.Type))
		}
		if s.Purged > 0 {
			row("  purged", fmt.Sprintf("%d of its entities since the backup: a restore leaves their data out",
				s.Purged))
		}
		for _, t := range s.Separate {
			row("  separate", fmt.Sprintf("%s is not in this backup: restore it from its own backup.to", t))
		}
		for _, t := range s.Omitted {
			row("  omitted",
				fmt.Sprintf("%s, which was in the node.toml of no running node: its state is missing", t))
		}
	})
}
