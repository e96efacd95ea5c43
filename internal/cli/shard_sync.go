package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	maxSyncLine = 64 << 10
	// syncRetryFor is how long an edit is repeated while there is no leader, or deleted shards have yet to make room.
	syncRetryFor = 2 * time.Minute
)

// syncReport is the result of a sync. Its lists are sorted.
type syncReport struct {
	DryRun    bool     `json:"dryRun"`
	Created   []string `json:"created"`
	Changed   []string `json:"changed"`
	Deleted   []string `json:"deleted"`
	Unchanged int      `json:"unchanged"`
}

func newShardSyncCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sync TYPE FILE",
		Short: "Make the shards of a named type equal to a list",
		Long: `Make the shards of a named type equal to a file of JSON Lines, or to standard input if FILE is -:

  {"name":"gate-3","data":{"url":"rtsp://10.0.0.3/live"},"require":"site=oslo"}

data and require are optional. Names that the input lacks are deleted, and paused shards stay paused.
The whole input is checked first, and only the differences are sent. Those of a large sync take
several edits; if it is interrupted, run it again.`,
		Example: "  drover shard sync camera cameras.jsonl --dry-run\n" +
			"  psql -Atc 'select row_to_json(c) from cameras c' >rows && drover shard sync camera rows",
		Args: command.Wants("TYPE", "FILE"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes)
	prefix := cmd.Flags().String("prefix", "", "sync only the names that begin with this `TEXT`, and keep all others")
	dryRun := cmd.Flags().Bool("dry-run", false, "list the differences; change nothing")
	confirm := cmd.Flags().Bool("confirm", false, "accept an empty input, or the deletion of over half of the names")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		in := cmd.InOrStdin()
		if args[1] != standardStream {
			f, err := os.Open(args[1])
			if err != nil {
				return command.UsageError(err, "name a file of JSON Lines, or - for standard input")
			}
			defer f.Close()
			in = f
		}
		wanted, err := readNameLines(in, *prefix)
		if err != nil {
			return command.UsageError(err, "nothing was changed")
		}
		q := spec.NamesQuery{Type: sharding.TypeName(args[0]), Prefix: *prefix, Data: true}
		list, err := allNames(cmd.Context(), c, q)
		if err != nil {
			return err
		}
		if !list.WithData {
			return errNoData
		}
		edits, report, err := planSync(list, wanted)
		if err != nil {
			return command.UsageError(err, "nothing was changed")
		}
		report.DryRun = *dryRun
		if !*confirm && (len(wanted) == 0 || 2*len(report.Deleted) > len(list.Shards)) {
			doubt := fmt.Sprintf("the input has %s, and would delete %d of %d", command.Counted(len(wanted), "name"),
				len(report.Deleted), len(list.Shards))
			if !*dryRun {
				return command.UsageError(errors.New(doubt+"; nothing was changed"),
					"check that the input is complete, and add --confirm")
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s, which needs --confirm\n", doubt)
		}
		for k := 0; !*dryRun && k < len(edits); k++ {
			if err := sendEdit(cmd.Context(), c, edits[k]); err != nil {
				return fmt.Errorf("%d of %s are done, and another sync continues from there: %w", k,
					command.Counted(len(edits), "edit"), err)
			}
		}
		return printEdit(cmd, *asJSON, report, report.text(q.Type))
	})
}

func sendEdit(ctx context.Context, c *client.Client, r spec.EditRequest) error {
	for deadline := time.Now().Add(syncRetryFor); ; {
		_, err := client.Call(ctx, c, spec.EditNames, r)
		if !isUnavailable(err) || time.Now().After(deadline) {
			return err
		}
		if err := wait.For(ctx, time.Second); err != nil {
			return err
		}
	}
}

func (r syncReport) text(t sharding.TypeName) string {
	var b strings.Builder
	for k, names := range [...][]string{r.Created, r.Changed, r.Deleted} {
		for i := 0; r.DryRun && i < len(names); i++ {
			fmt.Fprintln(&b, [...]string{"create", "change", "delete"}[k], shownName(names[i]))
		}
	}
	return fmt.Sprintf("%s%s%s: %d created, %d changed, %d deleted, %d unchanged", b.String(), dryRunNote(r.DryRun), t,
		len(r.Created), len(r.Changed), len(r.Deleted), r.Unchanged)
}

// readNameLines returns the normalized items of an input. It stops at the limits that every type has.
func readNameLines(in io.Reader, prefix string) (items []spec.NameItem, _ error) {
	lineOf, size := map[string]int{}, 0
	for line, err := range savedtext.Lines(in, maxSyncLine) {
		if err != nil {
			return nil, fmt.Errorf("read the input: %w", err)
		}
		it, err := parseNameLine(line)
		size += len(it.Name) + len(it.Data)
		switch {
		case err != nil:
		case lineOf[it.Name] != 0:
			err = fmt.Errorf("the name %q is in line %d too: keep one", it.Name, lineOf[it.Name])
		case !strings.HasPrefix(it.Name, prefix):
			err = fmt.Errorf("the name %q does not begin with --prefix %q", it.Name, prefix)
		case len(items) == sharding.MaxShards || size > protocol.MaxNameBytes:
			err = fmt.Errorf("a type may have %d names, and %d bytes of names and data: use several types",
				sharding.MaxShards, protocol.MaxNameBytes)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line.Number, err)
		}
		items, lineOf[it.Name] = append(items, it), line.Number
	}
	return items, nil
}

func parseNameLine(line savedtext.Line) (it spec.NameItem, err error) {
	if line.Err != nil {
		return it, line.Err
	}
	it, err = jsonvalue.Decode[spec.NameItem](line.Text)
	if err == nil && it.Name == "" {
		return it, errors.New(`it has no name: write it like {"name":"gate-3"}`)
	}
	if err == nil {
		err = it.Normalize()
		return it, err
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(line.Text, &fields) != nil {
		if json.Valid(line.Text) {
			return it, errors.New(`it is not a JSON object: write one object on each line, like {"name":"gate-3"}`)
		}
		return it, fmt.Errorf(`it is cut off, or not one JSON object like {"name":"gate-3"}: %w`,
			cmp.Or(savedtext.OddJSON(line.Text), err))
	}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if key != "name" && key != "data" && key != "require" {
			return it, fmt.Errorf(`the field %.64q is not name, data or require: nest your own fields under `+
				`"data", as in select json_build_object('name', c.id::text, 'data', c) from cameras c`, key)
		}
		if key != "data" && json.Unmarshal(fields[key], new(string)) != nil {
			return it, fmt.Errorf("the field %q is not a string: quote it, or cast it in SQL, as in id::text", key)
		}
	}
	return it, fmt.Errorf("name and require must be strings, and each field may appear once: %w", err)
}
