package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func newEntityLogCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "log TYPE ID",
		Short: "Print the log of an entity, or follow it",
		Long: `Print the entries of a durable entity's log, oldest first: on each line a position, a tab and a value.
With --follow, go on printing new entries until you press Ctrl-C, and reconnect if the node becomes
unreachable. --json prints one object per line, with the members position, value and cursor.

To resume, pass the cursor of the last entry to --after. Unlike a position, it makes the command fail if
the log was replaced meanwhile, as by a restore.`,
		Example: `  drover entity log room lobby
  drover entity log room lobby -f --tail 10`,
		Args: command.Wants("TYPE", "ID"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	addEscapedFlag(cmd)
	asJSON := command.JSONFlag(cmd)
	follow := cmd.Flags().BoolP("follow", "f", false, "wait for new entries")
	after := cmd.Flags().String("after", "", "print only the entries after this position or `cursor`, or after end")
	tail := cmd.Flags().Uint64("tail", 0, "begin with the last `n` entries")
	count := cmd.Flags().Uint64("count", 0, "exit after `n` entries; 0 is no limit")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		id, err := entityID(cmd, c, args[0], args[1])
		if err != nil {
			return err
		}
		if err := sharding.CheckEntityID(id); err != nil {
			return command.UsageError(err, "name an entity, with 1 to 1,024 bytes")
		}
		if cmd.Flags().Changed("after") && cmd.Flags().Changed("tail") {
			return command.UsageError(errors.New("--after and --tail both say where to begin"), "use one of them")
		}
		from, ok := keeper.ParseLogCursor(*after)
		if !ok && cmd.Flags().Changed("after") && *after != "end" {
			return command.UsageError(fmt.Errorf("--after is %q: want a position or a cursor", *after),
				"--json prints both for each entry")
		}
		p := logPrinter{
			client: c, typ: args[0], id: id, out: cmd.OutOrStdout(), remarks: cmd.ErrOrStderr(),
			asJSON: *asJSON, count: *count, after: from.Position,
		}
		query := url.Values{"after": {"end"}}
		if from.Mark != 0 { // the node checks it, even if no entry follows
			query = url.Values{"after": {*after}, "limit": {"1"}}
		}
		ends, err := c.ReadLog(cmd.Context(), p.typ, p.id, query)
		switch {
		case err != nil:
			return err
		case cmd.Flags().Changed("tail"):
			p.after = max(ends.First-1, ends.Last-min(ends.Last, *tail))
		case *after == "end":
			p.after = ends.Last
		case !cmd.Flags().Changed("after"):
			p.after = ends.First - 1
		case p.after > ends.Last:
			return fmt.Errorf("the log ends at position %d, before position %d: check the entity's id, or leave out "+
				"--after if the cluster was restored from a backup", ends.Last, p.after)
		}
		p.cursor = keeper.LogCursor{Position: p.after, Mark: from.Mark}.String()
		if *follow {
			return p.follow(cmd.Context())
		}
		return p.read(cmd.Context(), ends.Last)
	})
}

type logPrinter struct {
	client         *client.Client
	typ, id        string
	out, remarks   io.Writer
	asJSON         bool
	after          uint64
	cursor         string // from which the next request continues
	count, printed uint64
}

func (p *logPrinter) done() bool { return p.count > 0 && p.printed >= p.count }

// read prints pages until it has reached a position.
func (p *logPrinter) read(ctx context.Context, last uint64) error {
	for p.after < last && !p.done() {
		page, err := p.nextPage(ctx)
		if err != nil {
			return err
		}
		if p.skipTo(page.First); len(page.Entries) == 0 {
			break
		}
		for i, e := range page.Entries {
			cursor := ""
			if i < len(page.Cursors) {
				cursor = page.Cursors[i]
			}
			if err := p.print(e, cursor); err != nil || p.done() {
				return err
			}
		}
		p.cursor = page.Cursor
	}
	return nil
}

func (p *logPrinter) nextPage(ctx context.Context) (spec.LogView, error) {
	query := url.Values{"after": {p.cursor}, "limit": {strconv.Itoa(keeper.MaxPageEntries)}}
	if p.asJSON {
		query.Set("cursors", "1")
	}
	return p.client.ReadLog(ctx, p.typ, p.id, query)
}

// follow prints a stream, and opens another one each time that it ends for a passing reason.
func (p *logPrinter) follow(ctx context.Context) error {
	for interrupted := false; ; {
		stream, err := p.client.FollowLog(ctx, p.typ, p.id, p.cursor)
		if err == nil {
			interrupted, err = false, p.printAll(stream)
			p.cursor = cmp.Or(stream.Cursor(), p.cursor)
		}
		switch {
		case err == nil || ctx.Err() != nil:
			return nil
		case !mayPass(err):
			return err
		case !interrupted:
			warnOfRetries(p.remarks, err)
			interrupted = true
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
	}
}

func (p *logPrinter) printAll(stream *client.LogStream) error {
	defer stream.Close()
	for !p.done() {
		e, err := stream.Next()
		if err == nil {
			err = p.print(e, stream.Cursor())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// skipTo reports the entries before a position that were trimmed before they could be printed.
func (p *logPrinter) skipTo(position uint64) {
	if position > p.after+1 {
		fmt.Fprintf(p.remarks, "drover: warning: the entries %d to %d were trimmed\n", p.after+1, position-1)
		p.after = position - 1
	}
}

// print uses the position as the cursor if the node has sent none.
func (p *logPrinter) print(e contract.Entry, cursor string) (err error) {
	p.skipTo(e.Position)
	p.after = e.Position
	if p.printed++; p.asJSON {
		_, err = fmt.Fprintln(p.out, printableJSON(fmt.Appendf(nil, `{"position":%d,"value":%s,"cursor":%q}`,
			e.Position, e.Value, cmp.Or(cursor, strconv.FormatUint(e.Position, 10)))))
	} else {
		_, err = fmt.Fprintf(p.out, "%d\t%s\n", e.Position, printableJSON(e.Value))
	}
	return err
}
