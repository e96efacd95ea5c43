package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/sharding"
)

func newImportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import TYPE FILE|-",
		Short: "Load states from JSON Lines",
		Long: `Load states from a file with one line {"id":ID,"state":STATE} per entity, as export writes it.

Missing entities are created, and equal ones are skipped, so repeating an import resumes it. An entity
with a different state is a conflict, unless the line has its present etag. So is a deleted entity
whose line has an etag. Conflicts and bad lines are listed, the other lines are imported, and the
exit code is 1. The missing end of an export that was cut off counts as a bad line.

An entry of a collection has the line {"id":ID,"collection":NAME,"key":KEY,"value":VALUE}, after that
of its entity's state, and follows the same rules. An import deletes no entry.

Logs and alarms in the file are imported on request, and otherwise counted. Requires the admin token.`,
		Example: "  drover entity import ticket tickets.jsonl --dry-run",
		Args:    command.Wants("TYPE", "FILE"),
	}
	var r spec.ImportRequest
	cmd.Flags().BoolVar(&r.Overwrite, "overwrite", false, "replace states that differ")
	cmd.Flags().BoolVar(&r.Log, "log", false, "also import log entries, at their positions")
	cmd.Flags().BoolVar(&r.Alarms, "alarms", false, "also import alarms; those that are due run at once")
	cmd.Flags().IntVar(&r.Version, "version", 0, "version of the states whose lines name none")
	dryRun, asJSON := dryRunFlag(cmd), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if args[0] == "" {
			return errNoTypeName
		}
		if cmd.Flags().Changed("version") && r.Version < 1 {
			return command.UsageOf(cmd)("--version must be at least 1")
		}
		r.Type, r.DryRun = sharding.TypeName(args[0]), *dryRun
		in := cmd.InOrStdin()
		if args[1] != standardStream {
			f, err := os.Open(args[1])
			if err != nil {
				return command.UsageError(err, "name a file of JSON Lines, or - for standard input")
			}
			defer f.Close()
			in = f
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		im := &fileImport{
			cmd: cmd, client: c, meter: newMeter(cmd), asJSON: *asJSON,
			ids: map[int]string{}, failed: map[string]bool{},
			request: r, total: spec.ImportView{Failures: []spec.LineView{}},
		}
		err := im.run(ctx, interruptible(ctx, in))
		if im.meter.show.End(); err != nil && ctx.Err() != nil {
			return command.WithHint(fmt.Errorf("the import was interrupted after %s", im.progress()),
				"run the same command again: it skips what is already there")
		}
		return im.finish(err)
	})
}

// interruptible returns a reader that fails once ctx ends, even while it waits for a pipe or a terminal.
func interruptible(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() {
		_, err := io.Copy(w, in)
		w.CloseWithError(err)
	}()
	return r
}

const olderOwnerHint = "upgrade the nodes that drover cluster upgrade lists, then run the same command again"

// importBytes is the size from which a batch of lines is sent.
const importBytes = 4 << 20

// fileImport sends a file in batches, each so small that the node lists all of its failures.
type fileImport struct {
	cmd     *cobra.Command
	client  *client.Client
	request spec.ImportRequest
	meter   *meter
	asJSON  bool
	total   spec.ImportView

	unanswered bool // a batch was sent, and total lacks its result
	olderOwner int  // lines that were rejected because an owner needs an upgrade

	batch      []byte
	numbers    []int           // in the file, of the lines of batch
	unreadable []spec.LineView // lines among them that are not text, or are missing
	repeats    repeats

	// The node skips the entries of an entity whose state it has not imported, but knows only one batch.
	ids    map[int]string // of the lines of batch that have a state, by their numbers
	failed map[string]bool
}

// add puts a line into the batch, unless it is skipped.
func (im *fileImport) add(line savedtext.Line) {
	switch l, err := export.Parse(line.Text); {
	case err != nil:
		im.ids[line.Number] = l.ID
	case l.FollowsState() && im.failed[l.ID]:
		im.total.Skipped++
		return
	case l.State != nil || l.Stored != nil:
		im.ids[line.Number] = l.ID
		delete(im.failed, l.ID)
		im.repeats.note(line.Number, l.ID)
	}
	im.batch, im.numbers = append(append(im.batch, line.Text...), '\n'), append(im.numbers, line.Number)
}

func (im *fileImport) run(ctx context.Context, in io.Reader) error {
	var ends export.Ends
	last := 0
	for line, err := range savedtext.Lines(in, export.MaxLine) {
		if err != nil {
			return command.WithHint(err, "check the file, then run the same command again")
		}
		last = line.Number
		if line.Err != nil {
			im.reject(line.Number, line.Err)
		} else {
			line.Text = ends.Take(line.Number, line.Text) // the node would take a batch for an export that is cut off
			im.add(line)
		}
		if len(im.numbers)+len(im.unreadable) < spec.MaxImportFailures && len(im.batch) < importBytes {
			continue
		}
		if err := im.send(ctx); err != nil {
			return err
		}
		if im.total.Rejected >= spec.MaxImportFailures && im.total.Rejected == im.lines() {
			hint := "check the type, and that each line of the file is one JSON object"
			if im.olderOwner > 0 {
				hint = olderOwnerHint
			}
			return command.WithHint(fmt.Errorf("the first %d lines are all rejected", im.lines()), hint)
		}
	}
	if cut := ends.Err(); cut != nil {
		im.reject(last+1, cut)
	}
	return im.send(ctx)
}

// reject notes a line that is not sent, because it is not text or is missing.
func (im *fileImport) reject(number int, cause error) {
	failure := spec.ChangeView{Outcome: string(keeper.Rejected), Detail: cause.Error()}
	im.unreadable = append(im.unreadable, spec.LineView{Line: number, ChangeView: failure})
}

func (im *fileImport) send(ctx context.Context) error {
	body := append([]byte("\ufeff"), im.batch...) // the mark keeps the node from guessing another encoding
	v, err := im.client.Import(ctx, im.request, bytes.NewReader(body))
	if err != nil {
		im.unanswered = true
		return err
	}
	for i, f := range v.Failures {
		if reason.OfOperation(reason.Named(f.Reason), f.Detail) == reason.OlderRelease {
			im.olderOwner++
		}
		if f.Line >= 1 && f.Line <= len(im.numbers) {
			v.Failures[i].Line = im.numbers[f.Line-1]
		}
		if id, ok := im.ids[v.Failures[i].Line]; ok {
			im.failed[id] = true
		}
	}
	clear(im.ids)
	failures := append(v.Failures, im.unreadable...)
	failures = im.repeats.annotate(failures, im.request.DryRun)
	slices.SortFunc(failures, func(a, b spec.LineView) int { return cmp.Compare(a.Line, b.Line) })
	t := &im.total
	t.Created, t.Replaced, t.Unchanged = t.Created+v.Created, t.Replaced+v.Replaced, t.Unchanged+v.Unchanged
	t.Conflicts, t.Rejected = t.Conflicts+v.Conflicts, t.Rejected+v.Rejected+len(im.unreadable)
	t.LogEntries, t.Alarms, t.Skipped = t.LogEntries+v.LogEntries, t.Alarms+v.Alarms, t.Skipped+v.Skipped
	t.IgnoredLogEntries, t.IgnoredAlarms = t.IgnoredLogEntries+v.IgnoredLogEntries, t.IgnoredAlarms+v.IgnoredAlarms
	for _, w := range v.Warnings {
		t.Warn(w)
	}
	im.batch, im.numbers, im.unreadable = im.batch[:0], im.numbers[:0], nil
	for _, f := range failures {
		if err := im.report(f); err != nil {
			return err
		}
	}
	im.meter.at(func() string { return "importing: " + im.counts() })
	return nil
}

func (im *fileImport) report(f spec.LineView) error {
	if im.asJSON && f.Outcome != repeatWarning {
		if len(im.total.Failures) < spec.MaxImportFailures {
			im.total.Failures = append(im.total.Failures, f)
		}
		return nil
	}
	im.meter.show.End()
	where := fmt.Sprint("line ", f.Line)
	if f.Collection != "" {
		where += fmt.Sprintf(" (%s, %s %.80q)", f.Shown(), f.Collection, f.Key)
	} else if f.ID != "" {
		where += " (" + f.Shown() + ")"
	}
	return command.WriteText(im.cmd.ErrOrStderr(), fmt.Sprintf("%s: %s: %s\n", where, f.Outcome, f.Detail))
}

func (im *fileImport) lines() int {
	t := im.total
	return t.Created + t.Replaced + t.Unchanged + t.Conflicts + t.Rejected
}

func (im *fileImport) counts() string {
	t := im.total
	return fmt.Sprintf("%d created, %d replaced, %d unchanged, %s, %d rejected", t.Created, t.Replaced, t.Unchanged,
		command.Counted(t.Conflicts, "conflict"), t.Rejected)
}

// progress describes what an unfinished import is known to have done.
func (im *fileImport) progress() string {
	counts := im.counts()
	if im.request.Log || im.request.Alarms {
		counts += "; " + im.added()
	}
	if im.unanswered && !im.request.DryRun {
		counts += "; more may have been stored"
	}
	return fmt.Sprintf("%s (%s)", command.Counted(im.lines(), "line"), counts)
}

func (im *fileImport) added() string {
	return logEntries(im.total.LogEntries) + " added, " + command.Counted(im.total.Alarms, "alarm") + " set"
}

// parts returns the lines of the summary about logs and alarms.
func (im *fileImport) parts() (text string) {
	t := im.total
	if im.request.Log || im.request.Alarms {
		text = im.added() + "\n"
	}
	if t.Skipped > 0 {
		text += "skipped: " + command.Counted(t.Skipped, "line") + " of entities whose states were not imported\n"
	}
	if t.IgnoredAlarms > 0 {
		text += "not imported: " + command.Counted(t.IgnoredAlarms, "alarm") + "; add --alarms\n"
	}
	if t.IgnoredLogEntries > 0 {
		text += "not imported: " + logEntries(t.IgnoredLogEntries) + "; add --log\n"
	}
	return text
}

// finish prints the summary, unless the import has failed before it got anywhere.
func (im *fileImport) finish(failure error) (err error) {
	for _, w := range im.total.Warnings {
		fmt.Fprintf(im.cmd.ErrOrStderr(), "drover: warning: %s\n", client.Printable(w))
	}
	if im.total.Alarms > 0 {
		fmt.Fprintln(im.cmd.ErrOrStderr(), "drover: note: if the exported entities still exist elsewhere, delete "+
			"them, or their alarms run in both places")
	}
	switch {
	case failure != nil && im.lines()+im.total.LogEntries+im.total.Alarms == 0:
		return failure
	case failure != nil:
		return fmt.Errorf("the import has stopped after %s, and a repeat resumes it: %w", im.progress(), failure)
	case im.asJSON:
		err = command.WriteJSON(im.cmd.OutOrStdout(), im.total)
	default:
		err = command.WriteText(im.cmd.OutOrStdout(), dryRunNote(im.request.DryRun)+im.counts()+"\n"+im.parts())
	}
	failed := im.total.Conflicts + im.total.Rejected
	if err != nil || failed == 0 {
		return err
	} else if im.asJSON {
		return command.ExitWith(command.ExitFailure)
	}
	hint := "correct the file, then run the same command again"
	if im.olderOwner == failed {
		hint = olderOwnerHint
	} else if im.olderOwner > 0 {
		hint = "correct the file, and " + olderOwnerHint
	}
	if im.total.Conflicts > 0 {
		hint += "; if entities have changed since an export, export and edit them again; " +
			"--overwrite discards their present states"
	}
	err = fmt.Errorf("%s of %d cannot be imported", command.Counted(failed, "line"), im.lines())
	return command.WithHint(err, hint)
}
