package cli

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/placement/health"
)

func newRepurgeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "repurge FILE... --since TIME",
		Short: "Repeat the purges in audit logs after a restore",
		Long: `Repeat the purges that a restore has undone. Name the audit files or the logs of all nodes of the old
cluster, or - for standard input. TIME is that of the backup, which "drover cluster restore" prints.

Run it before clients return, because it also purges what they have written since. The unfinished Sends
and effects of the purged entities are abandoned. Repeating the command is safe until then.

If records are missing or damaged, it repeats the other purges, names the gaps, and exits with code 1.
It does the same if an entity exists that was purged in the minute before TIME, since clocks may differ.`,
		Example: "  drover entity repurge audit-*.jsonl --since 2026-03-02T09:00:00Z --dry-run",
		Args:    cobra.ArbitraryArgs,
	}
	var logged loggedPurges
	since := cmd.Flags().String("since", "", "repeat the purges from this `TIME` on, in RFC 3339")
	cmd.Flags().StringVar(&logged.cluster, "cluster", "", "only the purges of the cluster whose `ID` begins so")
	cmd.Flags().StringArrayVar(&logged.types, "type", nil, "only the purges of the type `NAME`; can be repeated")
	accept := cmd.Flags().Bool("accept-data-loss", false, "confirm that the states will be lost permanently")
	dryRun := cmd.Flags().Bool("dry-run", false, "report what would happen, and change nothing")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, files []string) (err error) {
		logged.since, err = time.Parse(time.RFC3339, *since)
		switch {
		case len(files) == 0:
			return command.UsageOf(cmd)("FILE is missing")
		case err != nil:
			return command.UsageError(errors.New("--since needs the time of the backup, such as 2026-03-02T09:00:00Z"),
				"drover cluster restore --check prints it")
		case logged.since.After(time.Now()):
			return command.UsageError(errors.New("--since is in the future, so no purge would be repeated"),
				"give the time that drover cluster restore --check prints, and check this machine's clock")
		case !*accept && !*dryRun:
			return command.UsageError(errors.New("a purge cannot be undone"),
				"check it with --dry-run, then add --accept-data-loss")
		}
		if err := logged.read(cmd, files); err != nil {
			return err
		}
		err = logged.repeat(c, newBulkRun(cmd, "purge", *dryRun, *asJSON))
		if err == nil {
			err = logged.checkUncertain(cmd.Context(), c, cmd.ErrOrStderr())
		}
		return cmp.Or(err, logged.checkComplete(cmd.ErrOrStderr()))
	})
}

// loggedPurges collects the purges in audit logs.
type loggedPurges struct {
	since   time.Time
	cluster string
	types   []string

	records, damaged int
	uncertain        []audit.Record // the purges within health.MaxSkew before since
	coverage         audit.Coverage
	clusters         map[string]bool
	purges           []audit.Purge // each once, in the order of the files
	seen             map[audit.Purge]bool
}

const maxLogLine = 16 << 20

func (l *loggedPurges) read(cmd *cobra.Command, files []string) error {
	const hint = "name the audit files or logs of the old cluster's nodes, as text or gzip"
	l.clusters, l.seen, l.coverage = map[string]bool{}, map[audit.Purge]bool{}, audit.Coverage{}
	for _, path := range files {
		before := l.records
		if err := l.readFile(cmd, path); err != nil {
			return command.WithHint(err, hint)
		}
		if l.records == before && len(files) > 1 {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %q has no audit record of the cluster\n", path)
		}
	}
	if l.records == 0 {
		return command.WithHint(errors.New("the files have no audit record of the cluster"), hint)
	}
	if len(l.clusters) > 1 {
		return command.WithHint(
			fmt.Errorf("the files have purges of several clusters: %q", slices.Sorted(maps.Keys(l.clusters))),
			"run the command with --cluster ID for each cluster that has served this data since the backup")
	}
	return nil
}

func (l *loggedPurges) readFile(cmd *cobra.Command, path string) error {
	in := cmd.InOrStdin()
	if path != standardStream {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}
	in, err := gunzipIfCompressed(in)
	if err != nil {
		return fmt.Errorf("%q: %w", path, err)
	}
	var hasRecords bool
	var notText error // of the first line that is not
	lines := bufio.NewScanner(savedtext.NewReader(in))
	lines.Buffer(nil, maxLogLine)
	for number := 1; lines.Scan(); number++ {
		r, isRecord := audit.Parse(lines.Text())
		hasRecords = hasRecords || isRecord && slices.Contains(audit.Outcomes, r.Outcome)
		if e, ok := errors.AsType[*savedtext.Error](savedtext.Check(lines.Bytes())); ok && notText == nil {
			notText = fmt.Errorf("%q, line %d: %s", path, number, e.Message)
		}
		switch {
		case !isRecord:
		case !slices.Contains(audit.Outcomes, r.Outcome):
			l.damaged++
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %q, line %d: the audit record is damaged\n", path, number)
		case strings.HasPrefix(r.Cluster, l.cluster):
			l.add(r)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("%q: %w", path, err)
	}
	if !hasRecords { // a log may have some binary output between its records
		return notText
	}
	return nil
}

func gunzipIfCompressed(in io.Reader) (io.Reader, error) {
	const magic = "\x1f\x8b"
	buffered := bufio.NewReader(in)
	start, err := buffered.Peek(len(magic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if string(start) == magic {
		return gzip.NewReader(buffered)
	}
	return buffered, nil
}

// add takes a purge that has succeeded, or has failed and may have taken effect.
func (l *loggedPurges) add(r audit.Record) {
	l.records++
	l.coverage.Add(r)
	p, isPurge := r.Purge()
	if !isPurge || r.Outcome != audit.OK && r.Outcome != audit.Failed ||
		len(l.types) > 0 && !slices.Contains(l.types, string(p.Type)) {
		return
	}
	if r.Time.Before(l.since) {
		if l.since.Sub(r.Time) <= health.MaxSkew {
			l.uncertain = append(l.uncertain, r)
		}
		return
	}
	l.clusters[r.Cluster] = true
	if !l.seen[p] {
		l.purges, l.seen[p] = append(l.purges, p), true
	}
}

// Purges of single entities run concurrently, so that they share the syncs of their shards and of the audit log.
const (
	concurrentPurges = 16
	purgesPerPage    = 256
)

// purgePage repeats purges of single entities. It returns the results in order, up to the first failure.
func purgePage(ctx context.Context, c *client.Client, page []audit.Purge, dryRun bool) ([]spec.ChangeView, error) {
	results, errs := make([]spec.ChangeView, len(page)), make([]error, len(page))
	group, failed := errgroup.WithContext(context.WithoutCancel(ctx))
	group.SetLimit(concurrentPurges)
	for i := 0; i < len(page) && failed.Err() == nil; i++ {
		group.Go(func() error {
			results[i], errs[i] = client.Call(ctx, c, spec.Purge, spec.PurgeRequest{
				Type: page[i].Type, ID: page[i].ID, AcceptDataLoss: true, Force: true, DryRun: dryRun,
			})
			return errs[i]
		})
	}
	if err := group.Wait(); err != nil {
		first := slices.IndexFunc(errs, func(err error) bool { return err != nil })
		return results[:first], errs[first]
	}
	return results, nil
}

// leadingPage returns the first purges, up to that of a prefix.
func leadingPage(purges []audit.Purge) []audit.Purge {
	n := 0
	for n < min(len(purges), purgesPerPage) && purges[n].Prefix == "" {
		n++
	}
	return purges[:n]
}

// repeat forces each purge: work that the backup has as unfinished had ended or was abandoned before the original.
func (l *loggedPurges) repeat(c *client.Client, run *bulkRun) error {
	ctx := run.cmd.Context()
	c.KeepConnections(concurrentPurges)
	var results []spec.ChangeView // of the next purges
	var failure error             // of the purge after those
	for i, p := range l.purges {
		run.typ = string(p.Type)
		err := run.pages(func(after string) (spec.ChangesView, error) {
			if p.Prefix != "" {
				return client.Call(ctx, c, spec.PurgeAll, spec.PurgeAllRequest{
					Type: p.Type, Prefix: p.Prefix, After: after,
					AcceptDataLoss: true, Force: true, DryRun: run.dryRun,
				})
			}
			if len(results) == 0 && failure == nil {
				results, failure = purgePage(ctx, c, leadingPage(l.purges[i:]), run.dryRun)
			}
			if len(results) == 0 {
				return spec.ChangesView{}, failure
			}
			next := results[:1]
			results = results[1:]
			return spec.ChangesView{Entities: next}, nil
		})
		if err != nil {
			return err
		}
	}
	note := "the logs have " + command.Counted(len(l.purges), "purge") + " since " + l.since.Format(time.RFC3339)
	return run.finish([]string{note}, keeper.Purged, keeper.Unchanged)
}

// checkComplete says how far the records reach, and fails if some are missing or damaged.
func (l *loggedPurges) checkComplete(stderr io.Writer) error {
	for _, node := range slices.Sorted(maps.Keys(l.coverage)) {
		fmt.Fprintf(stderr, "drover: the records of node %s end at %s\n", node,
			l.coverage.End(node).Format(time.RFC3339))
		for _, end := range l.coverage.EarlierEnds(node, l.since) {
			fmt.Fprintf(stderr, "drover: warning: the records of node %s start again at 1, as after the loss of its "+
				"disk; the earlier ones end at %s, and any after that are missing\n", node, end.Format(time.RFC3339))
		}
	}
	gaps := l.coverage.Gaps(l.since)
	for _, g := range gaps {
		fmt.Fprintf(stderr, "drover: warning: records %d to %d of node %s are missing; the last of them is from %s\n",
			g.First, g.Last, g.Node, g.Until.Format(time.RFC3339))
	}
	if len(gaps) > 0 {
		return command.WithHint(
			fmt.Errorf("the audit records have %s, so purges may be missing", command.Counted(len(gaps), "gap")),
			"run the command again, and also name the rotated files and the logs of those nodes")
	}
	if l.damaged == 0 {
		return nil
	}
	return command.WithHint(errors.New("some audit records are damaged, so purges may be missing"),
		"read those lines, and repeat any purge with drover entity delete --purge")
}
