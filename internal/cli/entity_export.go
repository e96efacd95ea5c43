package cli

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/entity/export"
	"github.com/droverhq/drover/sharding"
)

func newExportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export TYPE",
		Short: "Write the states of a type as JSON Lines",
		Long: `Write the states of a type to standard output, one JSON line per entity, as of one point in time.
Writes to the type pause briefly, as for a backup. No service is called.

Logs and alarms are exported on request, and pending Sends and effects never. The summary counts what
stays behind.

With --written-by, a line also has "before": the state before that release's first write, if the
history has it. Copy the damaged fields from there, and import the result. Such an export has no
entries of collections.

Keep the output only if the command succeeds. Requires the admin token, except with --from.`,
		Example: `  drover entity export ticket > tickets.jsonl
  drover entity export ticket --written-by 3f9c2a71b0de > written.jsonl
  drover entity export ticket --prefix acme/ --from state.backup`,
		Args: command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	prefix := cmd.Flags().String("prefix", "", "only entities whose ID begins with this `text`")
	withLog := cmd.Flags().Bool("log", false, "add the entries of each entity's log")
	withAlarms := cmd.Flags().Bool("alarms", false, "add each entity's alarms")
	writtenBy := cmd.Flags().String("written-by", "", "only entities that this `release` has written")
	from := cmd.Flags().String("from", "", "read this `backup` instead of a cluster: any that cluster restore takes")
	source := backupSourceFlags(cmd)
	addEscapedFlag(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print the summary on standard error as JSON")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		r := spec.ExportRequest{
			Type: sharding.TypeName(args[0]), Prefix: *prefix, Log: *withLog, Alarms: *withAlarms,
			WrittenBy: *writtenBy, Summary: *writtenBy == "",
		}
		if r.Type == "" {
			return errNoTypeName
		} else if cmd.Flags().Changed("written-by") && (r.WrittenBy == "" || r.Log || r.Alarms) {
			return command.UsageOf(cmd)("--written-by is empty, or is given with --log or --alarms")
		}
		if cmd.Flags().Changed("from") { // no cluster can say which IDs exist
			r.Prefix, err = decodeID(cmd, "prefix", args[0], r.Prefix, func(string) (bool, error) { return false, nil })
		} else {
			r.Prefix, err = idPrefix(cmd, c, spec.ListRequest{Type: r.Type, Prefix: r.Prefix})
		}
		if err != nil {
			return err
		}
		out := &exportWriter{to: command.Unescaped(cmd.OutOrStdout()), meter: newMeter(cmd)}
		out.noEntries = r.WrittenBy != ""
		if isTerminal(out.to) {
			out.to, out.meter = cmd.OutOrStdout(), &meter{show: &command.Progress{}}
		}
		if cmd.Flags().Changed("from") {
			err = exportBackup(cmd, source, *from, r, out)
		} else {
			err = c.Export(cmd.Context(), r, out)
		}
		out.meter.show.End()
		if err != nil && out.Bytes > 0 {
			return fmt.Errorf("the export is incomplete, so discard it: %w", err)
		} else if err != nil {
			return err
		}
		return out.summarize(cmd.ErrOrStderr(), *asJSON)
	})
}

var errNoTypeName = command.UsageError(errors.New("the type is empty"), "name a [[type]] of node.toml")

// exportBackup exports from standard input, or from any location that a restore takes.
func exportBackup(
	cmd *cobra.Command, source backupSource, location string, r spec.ExportRequest, out *exportWriter,
) (err error) {
	var in io.Reader
	if location == standardStream {
		in, err = source.stdin(cmd)
		if err != nil {
			return err
		}
	} else {
		f, err := source.open(cmd.Context(), location)
		if err != nil {
			return err
		}
		defer f.Close()
		in, location = f.Reader(), f.Path
		if f.Ambiguous {
			// The export reports a damaged backup.
			sum, err := readBackup(f.Reader(), meterOf(cmd, "checking", uint64(f.Size)))
			if err == nil && sum.Rows == 0 {
				return emptyNewest(f.Path)
			}
		}
	}
	err = export.Write(out, in, export.Options{
		Type: r.Type, Prefix: r.Prefix, Log: r.Log, Alarms: r.Alarms, Summary: r.Summary, WrittenBy: r.WrittenBy,
	})
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return command.WithHint(errors.New(p.Detail), p.Hint)
	} else if err != nil && !out.failed {
		return withLocationHint(fmt.Errorf("%s: %w", location, err), "use another copy or backup")
	}
	return err
}

// exportWriter counts the lines of an export on their way to the output.
type exportWriter struct {
	export.Counts
	to     io.Writer
	meter  *meter
	failed bool

	left      *export.LeftBehind // nil: not known
	noEntries bool               // the export has only states
}

func (w *exportWriter) Write(text []byte) (int, error) {
	lines, left := export.CutSummary(text)
	if left != nil {
		w.left = left
	}
	n, err := w.to.Write(lines)
	if w.Add(lines); err != nil {
		w.failed = true
		return n, command.WithHint(err, "make room for the output, or write it elsewhere, then export again")
	}
	w.meter.at(func() string { return "exporting: " + w.String() })
	return len(text), nil
}

func (w *exportWriter) String() string {
	text := command.Counted(w.States, "state") + ", "
	if w.Entries > 0 {
		text += entryCount(w.Entries) + ", "
	}
	if w.LogEntries > 0 {
		text += logEntries(w.LogEntries) + ", "
	}
	if w.Alarms > 0 {
		text += command.Counted(w.Alarms, "alarm") + ", "
	}
	return text + command.ByteSize(w.Bytes)
}

// leftBehind returns a line for each part of the entities that the export lacks.
func (w *exportWriter) leftBehind() (text string) {
	if w.noEntries {
		return "not exported: entries of collections, if the type has any; take their old values from a backup " +
			"with --from, or revert\n"
	} else if w.left == nil {
		return ""
	}
	if n := w.left.Alarms; n > 0 {
		text += "not exported: " + command.Counted(n, "alarm") + "; add --alarms\n"
	}
	if n := w.left.LogEntries; n > 0 {
		text += "not exported: " + logEntries(n) + "; add --log\n"
	}
	if n := w.left.Pending; n > 0 {
		text += fmt.Sprintf("not exported: pending Sends and effects: %d; they finish only in this type\n", n)
	}
	return text
}

func logEntries(n int) string {
	if n == 1 {
		return "1 log entry"
	}
	return fmt.Sprint(n, " log entries")
}

func (w *exportWriter) summarize(to io.Writer, asJSON bool) (err error) {
	if asJSON {
		summary := map[string]any{
			"states": w.States, "logEntries": w.LogEntries, "alarms": w.Alarms, "unreadable": w.Unreadable,
			"bytes": w.Bytes,
		}
		if w.Entries > 0 {
			summary["entries"] = w.Entries
		}
		if w.noEntries {
			summary["entriesOmitted"] = true
		}
		if w.left != nil {
			summary["leftBehind"] = w.left
		}
		err = command.WriteJSON(to, summary)
	} else {
		err = command.WriteText(to, "exported "+w.String()+"\n"+w.leftBehind())
	}
	if err != nil || w.Unreadable == 0 {
		return err
	}
	return command.WithHint(
		fmt.Errorf("a state, an alarm or a log entry is unreadable in %s", command.Counted(w.Unreadable, "line")),
		`the other lines are complete; see the key "unreadable" for the cause`)
}

// meter draws the progress of a command ten times a second at most.
type meter struct {
	show  *command.Progress
	drawn time.Time
}

func newMeter(cmd *cobra.Command) *meter { return &meter{show: command.ProgressOf(cmd.ErrOrStderr())} }

func (m *meter) at(line func() string) {
	if m.show.OnTerminal() && time.Since(m.drawn) >= time.Second/10 {
		m.drawn = time.Now()
		m.show.Draw(line())
	}
}
