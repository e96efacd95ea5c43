package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
)

func newEntityWatchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "watch TYPE ID JSON",
		Short: "Print the reply of a reading command whenever it changes",
		Long: `Run a reading command of a durable entity and print its reply, now and whenever it changes, until
you press Ctrl-C. Changes in quick succession may be printed as one. Refusals go to standard error.
If the node becomes unreachable, the command reconnects. --json prints one object per line, with
the member reply or refused.`,
		Example: `  drover entity watch counter user-42 '{"get":true}'`,
		Args:    command.Wants("TYPE", "ID", "JSON"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	addEscapedFlag(cmd)
	asJSON := command.JSONFlag(cmd)
	count := cmd.Flags().Uint("count", 0, "exit after `n` answers; 0 never exits")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ, id, body, err := message(cmd, c, args)
		if err != nil {
			return err
		}
		p := answerPrinter{out: cmd.OutOrStdout(), remarks: cmd.ErrOrStderr(), asJSON: *asJSON, count: *count}
		return p.follow(cmd.Context(), func() (*client.Watch, error) {
			return c.WatchEntity(cmd.Context(), typ, id, body)
		})
	})
}

type answerPrinter struct {
	out, remarks   io.Writer
	asJSON         bool
	count, printed uint
	last           string // as JSON
}

// follow prints a watch, and opens another one each time that it ends for a passing reason.
func (p *answerPrinter) follow(ctx context.Context, open func() (*client.Watch, error)) error {
	for interrupted := false; ; {
		watch, err := open()
		if err == nil {
			if interrupted {
				fmt.Fprintln(p.remarks, "drover: the watch has resumed")
			}
			interrupted, err = false, p.printAll(watch)
		}
		switch {
		case err == nil || ctx.Err() != nil:
			return nil
		case p.printed == 0 || !mayPass(err):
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

// warnOfRetries says why a stream was interrupted, and what to do other than wait.
func warnOfRetries(w io.Writer, err error) {
	fmt.Fprintf(w, "drover: warning: %s; retrying every second\n", client.Printable(err.Error()))
	if p, ok := errors.AsType[*client.Error](err); ok && p.Hint() != "" {
		fmt.Fprintf(w, "hint: %s\n", p.Hint())
	} else if !ok {
		fmt.Fprintln(w, "hint: if the node stays unreachable, use another one (--address)")
	}
}

// printAll returns nil once p.count answers are printed.
func (p *answerPrinter) printAll(watch *client.Watch) error {
	defer watch.Close()
	for p.count == 0 || p.printed < p.count {
		a, err := watch.Next()
		if err == nil {
			err = p.print(a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *answerPrinter) print(a client.Answer) error {
	line, err := json.Marshal(a)
	if err != nil || string(line) == p.last { // a watch that resumes begins with the present answer
		return err
	}
	p.last = string(line)
	p.printed++
	switch {
	case p.asJSON:
		_, err = fmt.Fprintln(p.out, printableJSON(line))
	case a.Refused == nil:
		_, err = fmt.Fprintln(p.out, printableJSON(a.Reply))
	case a.Refused.Code == "":
		fmt.Fprintln(p.remarks, client.Printable("drover: failed: "+a.Refused.Text))
	default:
		fmt.Fprintln(p.remarks, client.Printable("drover: refused ("+a.Refused.Code+"): "+a.Refused.Text))
	}
	return err
}

// printableJSON escapes the characters that JSON allows in strings and that could steer a terminal.
func printableJSON(text []byte) string {
	var b strings.Builder
	for _, r := range string(text) {
		if r == '\t' || unicode.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}
