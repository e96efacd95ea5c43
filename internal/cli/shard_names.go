package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/top"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func checkNameArgs(names ...string) error {
	for _, name := range names {
		if err := protocol.CheckShardName(name); err != nil {
			return command.UsageError(err, "")
		}
	}
	return nil
}

func newShardPutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put TYPE NAME",
		Short: "Create or change a shard of a named type",
		Long: `Create a shard of a named type, or change it. What you omit is kept: --data null removes the data,
--require '' the rule, and --load '' the declared load. New data restarts the shard.

The data is stored in the Raft log, so pass the name of a secret, never a secret.`,
		Example: `  drover shard put camera gate-3 --data '{"url":"rtsp://10.0.0.3/live"}' --require site=oslo`,
		Args:    command.Wants("TYPE", "NAME"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes, command.CompleteShards)
	data := cmd.Flags().String("data", "", "the shard's data as `JSON`, or - to read it from standard input")
	require := cmd.Flags().String("require", "", "run it only on workers that match this `SELECTOR`")
	load := cmd.Flags().StringSlice("load", nil, "declare the load that it needs, as `METRIC=NUMBER`,...")
	paused := cmd.Flags().Bool("paused", false, "pause it, so that a new shard does not start")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		it := spec.NamePut{Name: args[1]}
		if cmd.Flags().Changed("require") {
			it.Require = spec.Some(*require)
		}
		if cmd.Flags().Changed("paused") {
			it.Paused = spec.Some(*paused)
		}
		if cmd.Flags().Changed("load") {
			declared, err := parseLoadFlag(*load)
			if err != nil {
				return err
			}
			it.Load = spec.Some(declared)
		}
		if cmd.Flags().Changed("data") {
			it.Data, err = readJSONArg(cmd, "data", *data)
		}
		if err != nil {
			return err
		}
		if _, _, err := it.Split(); err != nil {
			return command.UsageError(err, "")
		}
		r := spec.EditRequest{Type: sharding.TypeName(args[0]), Put: []spec.NamePut{it}}
		v, err := client.Call(cmd.Context(), c, spec.EditNames, r)
		if err != nil {
			return err
		}
		outcome := "unchanged"
		if v.Created > 0 {
			outcome = "created"
		} else if v.Changed > 0 {
			outcome = "changed"
		}
		return printEdit(cmd, *asJSON, v, fmt.Sprintf("%s %q is %s", r.Type, it.Name, outcome))
	})
}

func printEdit(cmd *cobra.Command, asJSON bool, v any, text string) error {
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), v)
	}
	return command.WriteText(cmd.OutOrStdout(), text+"\n")
}

// newNamesCommand makes the command that fills one list of an edit.
func newNamesCommand(verb, short string, list func(*spec.EditRequest) *[]string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     verb + " TYPE NAME...",
		Short:   short,
		Example: "  drover shard " + verb + " camera gate-3 gate-4",
		Args: func(cmd *cobra.Command, args []string) error {
			return command.Wants("TYPE", "NAME")(cmd, args[:min(len(args), 2)])
		},
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes, command.CompleteShards)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		r := spec.EditRequest{Type: sharding.TypeName(args[0])}
		names := slices.Compact(slices.Sorted(slices.Values(args[1:])))
		if err := checkNameArgs(names...); err != nil {
			return err
		}
		*list(&r) = names
		v, err := client.Call(cmd.Context(), c, spec.EditNames, r)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("%s: %s %sd", r.Type, command.Counted(v.Changed+v.Deleted, "shard"), verb)
		if same := len(names) - v.Changed - v.Deleted - len(v.Missing); same > 0 {
			text += fmt.Sprintf(", %d unchanged", same)
		}
		err = printEdit(cmd, *asJSON, v, text)
		if err != nil || len(v.Missing) == 0 {
			return err
		}
		missing := strings.Trim(fmt.Sprintf("%q", v.Missing), "[]")
		return command.WithHint(fmt.Errorf("%s has no shard %s", r.Type, missing),
			fmt.Sprintf("drover shard list %s shows the names", r.Type))
	})
}

func newShardDeleteCommand() *cobra.Command {
	return newNamesCommand("delete", "Stop shards of a named type, and remove their names",
		func(r *spec.EditRequest) *[]string { return &r.Delete })
}

func newShardPauseCommand() *cobra.Command {
	return newNamesCommand("pause", "Stop shards of a named type until they are resumed",
		func(r *spec.EditRequest) *[]string { return &r.Pause })
}

func newShardResumeCommand() *cobra.Command {
	return newNamesCommand("resume", "Start paused shards again",
		func(r *spec.EditRequest) *[]string { return &r.Resume })
}

func newShardListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list TYPE",
		Short: "List the shards of a named type",
		Long: `List the shards of a named type, sorted by name. LOAD has the measured value of each metric, or "?",
and the declared one. NOTE says why a shard waits, and how it has failed last.
--json includes the data if the token may edit the type.

--lines prints the name, data, rule, declared load and pause of each shard as JSON Lines, which
drover shard sync reads.`,
		Example: "  drover shard list camera --state waiting\n  drover shard list camera --lines > cameras.jsonl",
		Args:    command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	var q spec.NamesQuery
	cmd.Flags().StringVar(&q.Prefix, "prefix", "", "list only the names that begin with this `TEXT`")
	cmd.Flags().StringVar(&q.State, "state", "", "list only one `STATE`: "+strings.Join(spec.NameStates, ", "))
	cmd.Flags().StringVar((*string)(&q.Owner), "worker", "", "list only the shards of this `WORKER`")
	lines, asJSON := cmd.Flags().Bool("lines", false, "print input for drover shard sync"), command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if *lines && *asJSON {
			return command.UsageOf(cmd)("--lines and --json exclude each other")
		}
		q.Type, q.Data = sharding.TypeName(args[0]), *lines || *asJSON
		v, err := allNames(cmd.Context(), c, q)
		switch {
		case err != nil:
			return err
		case *asJSON:
			return command.WriteJSON(cmd.OutOrStdout(), v)
		case *lines && !v.WithData:
			return errNoData
		case *lines:
			return writeNameLines(cmd.OutOrStdout(), v.Shards)
		case len(v.Shards) == 0:
			return command.WriteText(cmd.ErrOrStderr(), fmt.Sprintf("no shard to list; %s has %s\n", v.Type,
				command.Counted(v.Total, "name")))
		}
		return printNames(cmd.OutOrStdout(), v)
	})
}

var errNoData = command.WithHint(errors.New("this token may not read the data of shards, or edit them"),
	"use the admin token, or a client token that may write")

// allNames reads all pages. The totals are those of the last one. The revision is that of the first, so that it is
// outdated if the list has changed meanwhile.
func allNames(ctx context.Context, c *client.Client, q spec.NamesQuery) (spec.NamesView, error) {
	q.Limit = spec.MaxNamesPage
	all, revision := []spec.NameView{}, ""
	for {
		v, err := client.Call(ctx, c, spec.Names, q)
		all = append(all, v.Shards...)
		if q.After == "" {
			revision = v.Revision
		}
		if err != nil || v.Next == "" {
			v.Shards, v.Revision = all, revision
			return v, err
		}
		q.After = v.Next
	}
}

func writeNameLines(w io.Writer, shards []spec.NameView) error {
	out := bufio.NewWriter(w)
	for _, s := range shards {
		it := syncItem{NameItem: s.NameItem}
		if s.Paused {
			it.Paused = new(true)
		}
		line, err := codec.JSON(nil, it)
		if err != nil {
			return err
		}
		_, _ = out.Write(append(line, '\n')) // Flush has the error
	}
	return out.Flush()
}

func printNames(w io.Writer, v spec.NamesView) error {
	const loadColumn = 5
	out := bufio.NewWriter(w)
	err := command.Table(out, func(write func(...string)) {
		row := func(cells ...string) {
			if len(v.Metrics) == 0 {
				cells = slices.Delete(cells, loadColumn, loadColumn+1)
			}
			write(cells...)
		}
		row("NAME", "STATE", "WORKER", "EPOCH", "REQUIRE", "LOAD", "NOTE")
		for _, s := range v.Shards {
			epoch := "-"
			if s.Owner != "" {
				epoch = strconv.FormatUint(uint64(s.Epoch), 10)
			}
			row(shownName(s.Name), s.State, command.OrDash(string(s.Owner)), epoch, command.OrDash(s.Require),
				top.ShardLoad(v.Metrics, s.Measured, s.Load), nameNote(s))
		}
	})
	return cmp.Or(err, out.Flush())
}

// shownName quotes a name that has characters which a terminal would not show, such as a zero-width joiner.
func shownName(name string) string {
	if client.Printable(name) != name {
		return strconv.Quote(name)
	}
	return name
}

func nameNote(s spec.NameView) string {
	var notes []string
	if s.Target != "" {
		notes = append(notes, "to "+string(s.Target))
	}
	if s.Pinned != "" {
		notes = append(notes, "pinned to "+string(s.Pinned))
	}
	if s.Blocked != "" {
		notes = append(notes, s.Blocked)
	}
	if s.FailedOn != "" {
		notes = append(notes, fmt.Sprintf("last failure on %s: %s", s.FailedOn, s.Failure))
	}
	return strings.Join(notes, "; ")
}
