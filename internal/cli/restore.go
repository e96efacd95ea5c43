package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding"
)

func newRestoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore DIR|FILE|URL|-",
		Short: "Restore a backup into an empty cluster",
		Long: `Restore a backup into an empty cluster. If you give a directory or s3://BUCKET/PREFIX, the newest
backup there is used, unless the backups come from several clusters, or from copies of one.

The cluster must have every restored type, each with the same entity kind. The number of shards,
the number of nodes and the persistence setting can differ. A named type must have no names yet.

The backup's placement rules, pins, settings and swapped strategies are applied, unless this cluster
has its own. Later purges are applied too, if they are recorded in the backup's location or in the
node's backup.to.

With --type, only the named types are restored, and only they must be empty. Other types stay served.

With --hold, the cluster runs no workers' shards, effects, alarms, feeds or scheduled backups until
"drover cluster release". Use it for a drill. A backup from before cluster version 14 is always held if
it has overdue work. With --type, such a backup is refused without --hold, which affects all types.

The command verifies the whole file before it uploads anything. No restored shard is served until all
are restored. If the restore is interrupted, run the same command again.

With -, the backup comes from standard input and is verified as it is uploaded. If it turns out to be
damaged, the shards stay sealed until you restore an intact copy.`,
		Example: "  drover cluster restore /var/backups/drover/",
		Args:    command.Wants("DIR|FILE"),
	}
	check := cmd.Flags().Bool("check", false, "only verify the file and summarize its contents; needs no cluster")
	only := cmd.Flags().StringArray("type", nil, "restore only the type `NAME`; can be repeated")
	hold := cmd.Flags().Bool("hold", false, "hold workers, effects, alarms, feeds and scheduled backups")
	unreadable := cmd.Flags().Bool("allow-unreadable", false, "restore states that are newer than their service's code")
	source, asJSON := backupSourceFlags(cmd), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, node *client.Client, args []string) error {
		c := restorer{Client: node, hold: *hold, allowUnreadable: *unreadable}
		if *check && len(*only) > 0 {
			return command.UsageError(errors.New("--check verifies the whole backup"), "leave out --type")
		}
		if args[0] == standardStream {
			return streamRestore(cmd, c, source, *only, *check, *asJSON)
		}
		f, err := source.open(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		defer f.Close()
		c.purges, err = source.purges(cmd.Context(), args[0], f)
		if err != nil {
			return withLocationHint(err, "nothing was restored: fix that, and run the same command again")
		}
		sum, err := readErased(f.Reader(), c.purges, meterOf(cmd, "checking", uint64(f.Size)))
		if err != nil {
			return withLocationHint(fmt.Errorf("%s: %w", f.Path, err),
				"nothing was restored: use another copy or backup")
		}
		if f.Ambiguous && sum.Rows == 0 && !sum.HasNames() {
			return emptyNewest(f.Path)
		}
		if f.Ambiguous {
			fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning: the location also has older backups that do not name "+
				"their cluster: if you want one of those, name its file")
		}
		if *check {
			return tellChecked(cmd, c, *asJSON, f.Path, sum)
		}
		if err := c.checkCode(cmd.Context(), sum, *only); err != nil {
			return command.WithHint(err, "nothing was restored: deploy the newer code first, or add --allow-unreadable")
		}
		// machine clock: the node checks again, but only after it has sealed the types
		if len(*only) > 0 && !c.hold && sum.NeedsHold(time.Now(), typeNames(*only)) {
			return command.WithHint(backup.ErrNeedsHold,
				"nothing was restored: add --hold, and afterwards run drover cluster release")
		}
		if sum.Purged == 0 {
			c.purges = nil // so the file is sent as it is
		}
		err = sendBackup(cmd.Context(), c, f.Reader(), *only, meterOf(cmd, "restoring", sum.Bytes))
		if err != nil {
			return restoreFailed(err)
		}
		return tellRestored(cmd, c, *asJSON, f.Path, *only, sum)
	})
}

// restorer is a client that restores with or without a hold.
type restorer struct {
	*client.Client
	hold, allowUnreadable bool
	purges                backup.Purges // that it applies to the backup
}

// purges reads the records in the location of a backup.
func (s backupSource) purges(ctx context.Context, arg string, f *location.File) (backup.Purges, error) {
	r, unreadable := backup.NewReader(f.Reader())
	if unreadable != nil {
		return nil, nil //nolint:nilerr // the check of the backup reports it
	}
	return location.PurgesBeside(ctx, arg, *s.endpoint, r.Cluster.String())
}

// checkCode returns an error if a service is known to be older than its states in a backup.
func (c restorer) checkCode(ctx context.Context, sum backup.Summary, only []string) error {
	if c.allowUnreadable || len(sum.StateVersions) == 0 {
		return nil
	}
	v, _ := client.Get(ctx, c.Client, spec.Services) // a restore reports what is wrong with the cluster
	var errs []error
	for _, s := range v.Services {
		n, newest := sum.StateVersions[s.Type].Above(s.Active.Version)
		if n > 0 && s.Active.Version > 0 && (len(only) == 0 || slices.Contains(only, string(s.Type))) {
			errs = append(errs, fmt.Errorf("the code of %s is too old for %s of the backup: it has state version %d, "+
				"and needs %d", s.Type, command.Counted(n, "state"), s.Active.Version, newest))
		}
	}
	return errors.Join(errs...)
}

// tellChecked summarizes an intact backup. If the user has named a cluster, it also warns of code that is too old.
func tellChecked(cmd *cobra.Command, c restorer, asJSON bool, path string, sum backup.Summary) error {
	if cmd.Flags().Changed("address") || os.Getenv("DROVER_ADDRESS") != "" {
		ctx, cancel := context.WithTimeout(cmd.Context(), 5*time.Second)
		defer cancel()
		if err := c.checkCode(ctx, sum, nil); err != nil {
			fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning:", err)
		}
	}
	return tellBackup(cmd.OutOrStdout(), asJSON, path, "is whole", sum)
}

func (c restorer) Restore(ctx context.Context, from io.Reader, only ...string) error {
	if len(c.purges) > 0 {
		erased, to := io.Pipe()
		defer erased.Close()
		go func(whole io.Reader) { to.CloseWithError(backup.Rewrite(to, whole, c.purges)) }(from)
		from = erased
	}
	if c.hold {
		return c.RestoreHeld(ctx, from, only...)
	}
	return c.Client.Restore(ctx, from, only...)
}

// emptyNewest is the error for an ambiguous backup without rows.
func emptyNewest(path string) error {
	return command.WithHint(fmt.Errorf("the newest backup, %s, is empty: a new cluster with [backup] has "+
		"probably taken it", path), "name the backup to use; drover cluster backups LOCATION lists them")
}

func typeNames(only []string) (names []sharding.TypeName) {
	for _, name := range only {
		names = append(names, sharding.TypeName(name))
	}
	return names
}

// tellRestored summarizes a backup, and lists only the types that were restored.
func tellRestored(
	cmd *cobra.Command, c restorer, asJSON bool, path string, only []string, sum backup.Summary,
) error {
	names := typeNames(only)
	sum.Settings = sum.SettingsFor(names)
	warnOfSettings(cmd, c.Client, sum.Settings)
	if len(only) > 0 {
		warnOfLostSends(cmd, c.Client, names)
	}
	warnOfStrategies(cmd, c.Client, sum.StrategiesFor(names))
	needsHold := sum.NeedsHold(time.Now(), names) // machine clock: the node has decided, and this only tells
	if needsHold {
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning:", backup.HoldCause)
	}
	if c.hold || needsHold {
		fmt.Fprintln(cmd.ErrOrStderr(), "drover:", spec.HeldWarning)
	}
	verdict, all := "is restored", len(sum.Types)+len(sum.Lists)
	sum.Lists = slices.DeleteFunc(slices.Clone(sum.Lists), func(l backup.List) bool {
		return !(backup.Scope{Only: names}).Has(l.Type)
	})
	sum.Types = slices.DeleteFunc(slices.Clone(sum.Types), func(t backup.Type) bool {
		return len(only) > 0 && !slices.Contains(only, string(t.Name))
	})
	if restored := len(sum.Types) + len(sum.Lists); restored < all {
		verdict = fmt.Sprintf("is restored for %d of its %d types; the whole backup has", restored, all)
	}
	for _, t := range sum.Omitted {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: type %s is not restored, because the backup omits it: "+
			"restore it from an earlier backup with --type %[1]s\n", t)
	}
	err := tellBackup(cmd.OutOrStdout(), asJSON, path, verdict, sum)
	if sum.Purged == 0 && len(sum.Types) > 0 && !asJSON { // the JSON has the count
		fmt.Fprintln(cmd.ErrOrStderr(), "drover: no later purge is recorded beside the backup; the node has applied "+
			"those in its backup.to, if it has one")
	}
	return err
}

// warnOfStrategies names the types that do not run the module that they had in a restored backup.
func warnOfStrategies(cmd *cobra.Command, c *client.Client, strategies []backup.Strategy) {
	if len(strategies) == 0 {
		return
	}
	v, _ := client.Get(cmd.Context(), c, spec.Strategies) // the restore has succeeded, and the node has logged the same
	for _, s := range strategies {
		for _, active := range v.Strategies {
			if active.Type == s.Type && active.Digest != digest.Digest(s.Spec.Digest).String() {
				fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s has the strategy %s in the backup, but keeps %s "+
					"in this cluster: change it with drover strategy swap\n", s.Type, s.Spec.Source, active.Source)
			}
		}
	}
}

// warnOfSettings names the settings of a restored backup that have another value in the cluster.
func warnOfSettings(cmd *cobra.Command, c *client.Client, settings []backup.Setting) {
	if len(settings) == 0 {
		return
	}
	v, err := client.Get(cmd.Context(), c, spec.Settings)
	if err != nil { // the restore has succeeded, and the node has logged the same
		return
	}
	values := map[string]string{}
	for _, s := range v.Settings {
		values[s.Name] = s.Value
	}
	for _, s := range settings {
		value, remedy := values[s.Name()], "set"
		if s.Key == backup.KeyShards {
			remedy = "reshard"
			now, _ := client.Call(cmd.Context(), c, spec.ReshardStatus, spec.ReshardTarget{Type: s.Type})
			if now.Workers {
				value = fmt.Sprint(now.Goal)
			}
		}
		if !s.Inherited && value != s.Value {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s is %q in the backup, but stays %q in this cluster: "+
				"change it with drover cluster %s\n", s.Name(), s.Value, value, remedy)
		}
	}
}

func restoreFailed(err error) error {
	if _, broken := errors.AsType[*client.UnreachableError](err); broken && !reach.Refused(err) {
		return command.WithHint(err, "run the same command again, at any node: it finishes the restore")
	}
	return err
}

func sendBackup(ctx context.Context, c restorer, from io.Reader, only []string, m *backupMeter) error {
	defer m.show.End()
	var sent byteCount
	ended := make(chan error, 1)
	source := &failingSource{from: from}
	go func() { ended <- c.Restore(ctx, io.TeeReader(source, &sent), only...) }()
	for {
		select {
		case err := <-ended:
			if unread := source.err.Load(); err != nil && unread != nil { // the node is not to blame
				return command.WithHint(*unread, "run the same command again once the backup can be read: it "+
					"finishes the restore")
			}
			return err
		case <-time.After(movePoll):
		}
		if sent.Load() == m.size {
			m.what = "waiting for the shards"
		}
		m.at(backup.Summary{Bytes: sent.Load()})
	}
}

// failingSource remembers why a backup could not be read.
type failingSource struct {
	from io.Reader
	err  atomic.Pointer[error]
}

func (s *failingSource) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err.Store(&err)
	}
	return n, err
}

// byteCount counts what is written to it.
type byteCount struct{ atomic.Uint64 }

func (n *byteCount) Write(p []byte) (int, error) {
	n.Add(uint64(len(p)))
	return len(p), nil
}
