package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// entityCall is one run of a command whose arguments are TYPE ID [NUMBER].
type entityCall struct {
	cmd     *cobra.Command
	client  *client.Client
	typ, id string
	work    uint64 // 0: none was given
	asJSON  bool
}

// entityFlags are the flags of such a command.
type entityFlags struct{ asJSON *bool }

func addEntityFlags(cmd *cobra.Command) entityFlags {
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	addEscapedFlag(cmd)
	return entityFlags{asJSON: command.JSONFlag(cmd)}
}

func (f entityFlags) parse(cmd *cobra.Command, c *client.Client, args []string) (e entityCall, err error) {
	e = entityCall{cmd: cmd, client: c, typ: args[0], asJSON: *f.asJSON}
	if e.typ == "" {
		return e, command.UsageError(errors.New("the type is empty"), "name a [[type]] of node.toml")
	}
	if e.id, err = entityID(cmd, c, e.typ, args[1]); err != nil {
		return e, err
	}
	if err := sharding.CheckEntityID(e.id); err != nil {
		return e, command.UsageError(err, "drover entity stuck lists the entities that have stuck work")
	}
	if len(args) > 2 {
		if e.work, err = strconv.ParseUint(args[2], 10, 64); err != nil || e.work == 0 {
			return e, command.UsageError(fmt.Errorf("NUMBER is %q: want a whole number from 1", args[2]),
				"drover entity inspect shows the numbers of an entity's work")
		}
	}
	return e, nil
}

func entityCommand(cmd *cobra.Command, run func(entityCall) error) *cobra.Command {
	flags := addEntityFlags(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		e, err := flags.parse(cmd, c, args)
		if err != nil {
			return err
		}
		return run(e)
	})
}

// print writes v with --json, and otherwise the lines.
func (e entityCall) print(v any, lines ...string) error {
	if e.asJSON {
		return command.WriteJSON(e.cmd.OutOrStdout(), v)
	}
	return command.WriteText(e.cmd.OutOrStdout(), strings.Join(lines, "\n")+"\n")
}

// commandFor returns the command line of an operation on an entity.
func commandFor(op string, n spec.EntityName) string {
	if n.Shown() != n.ID {
		op += " --escaped"
	}
	return fmt.Sprintf("drover entity %s %s %s", op, n.Type, n.Shown())
}

func newInspectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect TYPE ID",
		Short: "Show the state and pending work of a durable entity",
		Long: `Show a durable entity's state, alarms and last error, and its pending Sends, effects and replies.
This works even if the entity's state is unreadable. If earlier messages hold up the request for
2 seconds, it fails with the entity's backlog and the duration of its current turn.
Requires the admin token.`,
		Example: "  drover entity inspect account ada",
		Args:    command.Wants("TYPE", "ID"),
	}
	return entityCommand(cmd, func(e entityCall) error {
		v, err := client.Call(e.cmd.Context(), e.client, spec.InspectEntity, spec.EntityRequest{
			Type: sharding.TypeName(e.typ), ID: e.id,
		})
		if err != nil {
			return err
		}
		if e.asJSON {
			return e.print(v)
		}
		return printEntity(e.cmd.OutOrStdout(), v)
	})
}

func printEntity(w io.Writer, v spec.EntityView) error {
	var b strings.Builder
	field := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, "%-12s%s\n", name, client.Printable(value))
		}
	}
	field("entity", fmt.Sprintf("%s %s (kind %s)", v.Type, v.Shown(), v.Kind))
	field("unreadable", v.Unreadable)
	field("work", fmt.Sprintf("%d open, %d stuck", v.Open, v.Stuck))
	field("last error", v.LastError)
	if v.Version > 0 {
		field("version", strconv.Itoa(v.Version))
	}
	field("release", v.Release)
	field("written", v.Written)
	field("etag", v.ETag)
	field("busy", v.Busy)
	for _, c := range v.Collections {
		field("collection", fmt.Sprintf("%s: %s, %s", c.Name, entryCount(c.Count), command.ByteSize(uint64(c.Bytes))))
	}
	if s := v.Senders; s != nil {
		size := fmt.Sprintf("%d, %s, kept to recognise duplicate Sends", s.Count, command.ByteSize(uint64(s.Bytes)))
		if s.More {
			size = "at least " + size
		}
		field("senders", size)
	}
	var state bytes.Buffer
	switch {
	case !v.Exists:
		field("state", "none: the entity is new or deleted")
	case json.Indent(&state, v.State, "", "  ") == nil:
		field("state", command.Counted(v.StateBytes, "byte"))
		fmt.Fprintln(&b, &state)
	default:
		field("state", command.Counted(v.StateBytes, "byte")+", not available as JSON")
		field("stored", v.StateText)
	}
	if len(v.Work) > 0 {
		b.WriteByte('\n')
		_ = command.Table(&b, func(row func(...string)) { // a strings.Builder does not fail
			row("NUMBER", "KIND", "NAME", "TO", "STATUS", "DUE", "TRIES", "MESSAGE", "ERROR")
			for _, k := range v.Work {
				row(fmt.Sprint(k.Number), k.Kind, k.Name, receiverOf(k), k.Status, timeCell(k.Due),
					fmt.Sprint(k.Tries), textCell(k.Message, 40), textCell(k.Error, errorWidth))
			}
		})
	}
	if more := v.Open - len(v.Work); more > 0 {
		fmt.Fprintf(&b, "and %d more\n", more)
	}
	switch {
	case v.Unreadable != "":
		fmt.Fprintf(&b, "\nnext: run a release that can read the entity, or delete it: %s --accept-data-loss\n",
			commandFor("delete", v.EntityName))
	case v.Stuck > 0:
		fmt.Fprintf(&b, "\nnext: fix the cause, then: %s\n      or skip the work: %s NUMBER\n",
			commandFor("retry", v.EntityName), commandFor("skip", v.EntityName))
	}
	return command.WriteText(w, b.String())
}

const errorWidth = 120

// textCell fits a user's text into one table cell. --json has all of it.
func textCell(text string, width int) string {
	runes := []rune(strings.Join(strings.Fields(text), " "))
	if len(runes) > width {
		runes = append(runes[:width-1], '…')
	}
	return command.OrDash(string(runes))
}

func timeCell(rfc3339 string) string {
	t, err := time.Parse(time.RFC3339, rfc3339)
	if err != nil {
		return "-"
	}
	return t.Format(time.RFC3339)
}

func findWork(v spec.EntityView, number uint64) (spec.WorkView, bool) {
	if i := slices.IndexFunc(v.Work, func(w spec.WorkView) bool { return w.Number == number }); i >= 0 {
		return v.Work[i], true
	}
	return spec.WorkView{}, false
}

func newRetryCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retry TYPE ID [NUMBER] | --all [TYPE]",
		Short: "Retry parked work now",
		Long: `Retry an entity's parked work now: the item NUMBER, or all items if you omit it. With --all, retry
the work of every entity that has stuck work.

The command does not wait for the result. Parked work is also retried automatically.`,
		Example: "  drover entity retry account ada 7\n  drover entity retry --all account",
	}
	all := cmd.Flags().Bool("all", false, "retry the stuck work of all entities, or of all entities of TYPE")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *all {
			return command.Wants("[TYPE]")(cmd, args)
		}
		return command.Wants("TYPE", "ID", "[NUMBER]")(cmd, args)
	}
	flags := addEntityFlags(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if *all {
			return retryAll(cmd, c, args, *flags.asJSON)
		}
		e, err := flags.parse(cmd, c, args)
		if err != nil {
			return err
		}
		v, err := client.Call(cmd.Context(), c, spec.RetryWork, spec.RetryRequest{
			Type: sharding.TypeName(e.typ), ID: e.id, Work: e.work,
		})
		if err != nil {
			return err
		}
		what := "all parked work"
		if e.work != 0 {
			what = fmt.Sprint("work ", e.work)
		}
		if w, listed := findWork(v, e.work); listed && w.Tries == 0 {
			return e.print(v, fmt.Sprintf("nothing to retry: %s is %s and has not failed", what, w.Status))
		}
		if len(v.Work) == 0 || v.Work[0].Tries == 0 { // parked work is listed first
			return e.print(v, "nothing to retry: the entity has no parked work")
		}
		return e.print(v, "retrying "+what, "next: see the outcome: "+commandFor("inspect", v.EntityName))
	})
}

func newSkipCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "skip TYPE ID NUMBER",
		Short: "Skip one item of an entity's pending work",
		Long: `Skip one item of an entity's pending work. An alarm or a reply is discarded. A Send or an effect
fails with the error code "skipped".

Skipping a Send notifies its receiver, which rejects the Send unless it has already applied it. The
command waits 3 seconds for confirmation. Without confirmation, the skip remains in effect and the
exit code is 1.`,
		Example: "  drover entity skip account ada 7",
		Args:    command.Wants("TYPE", "ID", "NUMBER"),
	}
	force := cmd.Flags().Bool("force", false,
		"fail a Send without consulting its receiver, which may already have applied it")
	unanswered := cmd.Flags().Bool("unanswered", false,
		"fail if the Send or effect has been answered meanwhile, instead of discarding its reply")
	return entityCommand(cmd, func(e entityCall) error {
		v, err := client.Call(e.cmd.Context(), e.client, spec.SkipWork, spec.SkipRequest{
			Type: sharding.TypeName(e.typ), ID: e.id, Work: e.work, Force: *force, Unanswered: *unanswered,
		})
		if err != nil {
			return err
		}
		w, open := findWork(v.EntityView, e.work)
		lines := []string{fmt.Sprintf("done: work %d is skipped, unless it had already taken effect", e.work)}
		switch {
		case !v.Done:
			why := cmp.Or(w.Error, "an earlier Send to the same receiver may block it")
			err = command.ExitWith(command.ExitFailure)
			lines = []string{
				fmt.Sprintf("still skipping work %d: the receiver has not confirmed it: %s", e.work,
					textCell(why, 2*errorWidth)),
				"next: the skip stays in force; watch it: " + commandFor("inspect", v.EntityName),
				fmt.Sprintf("      or refuse the Send, although it may have been applied: %s %d --force",
					commandFor("skip", v.EntityName), e.work),
			}
		case open:
			lines = append(lines,
				fmt.Sprintf("its reply is still pending under the same number, for the command %s", w.Name),
				"next: "+commandFor("inspect", v.EntityName))
		}
		return cmp.Or(e.print(v, lines...), err)
	})
}
