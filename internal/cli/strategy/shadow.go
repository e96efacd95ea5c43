package strategy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newStrategyShadowCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "shadow TYPE [FILE|builtin:NAME|sha256:HEX]",
		Short: "Run a strategy in shadow mode and compare it with the active one",
		Long: `Run a strategy as the shadow of a type's active strategy. The shadow receives the same calls, but
its decisions are never applied. It inherits the active configuration and limits unless you set
them. If you set only a configuration or limits, the active module runs as the shadow with those
settings.

With only TYPE, show how the two compare: their fuel and time, and the moves that each proposed when
they last disagreed. The statistics start with the first call to both, and reset when the leader or
the active strategy changes.

Use "drover strategy promote" to activate the shadow, or --off to remove it.`,
		Example: "  drover strategy shadow counter mine.wasm\n  drover strategy shadow counter --watch\n  drover " +
			"strategy promote counter",
		Args: command.Wants("TYPE", "[STRATEGY]"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes, completeBuiltins)
	change := addChangeFlags(cmd)
	off := cmd.Flags().Bool("off", false, "remove the shadow")
	watch := cmd.Flags().Bool("watch", false,
		"print the comparison whenever it changes, until Ctrl-C or the shadow is removed")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ, w := args[0], cmd.OutOrStdout()
		body, source, err := change.body(args[1:])
		begins := source != "" || change.given
		switch {
		case err != nil:
			return err
		case *off && (begins || *watch) || *watch && begins:
			return command.UsageError(errors.New(
				"--off removes a shadow and --watch follows one: use only one, "+
					"without the arguments that start a shadow"), "drover strategy shadow "+typ+" --watch")
		case *off:
			v, err := client.Call(cmd.Context(), c, spec.EndShadow, spec.TypeRequest{Type: sharding.TypeName(typ)})
			if err != nil {
				return err
			}
			if *asJSON {
				return command.WriteJSON(w, v)
			}
			_, err = fmt.Fprintf(w, "%s has no shadow any more; it runs %s\n", client.Printable(string(v.Type)),
				whatOf(v))
			return err
		case begins:
			v, err := c.Swap(cmd.Context(), typ, sourceParam(source), true, body)
			if err != nil {
				return err
			}
			warn(cmd, v.Warnings)
			if *asJSON {
				return command.WriteJSON(w, v)
			}
			return shadowBegun(w, v.StrategyView)
		case *watch:
			return watchShadow(cmd.Context(), w, c, sharding.TypeName(typ), *asJSON)
		}
		v, err := strategyOf(cmd.Context(), c, sharding.TypeName(typ))
		if err != nil {
			return err
		}
		if v.Shadow == nil {
			return noShadow(v)
		}
		if *asJSON {
			return command.WriteJSON(w, v)
		}
		_, err = io.WriteString(w, comparison(v))
		return err
	})
}

func newStrategyPromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote TYPE",
		Short: "Make a type's shadow the active strategy",
		Long: `Make a type's shadow the active strategy, with the shadow's configuration and limits. With --digest,
nothing changes if the shadow has been replaced in the meantime. Use "drover strategy rollback" to
undo a promotion.

The shadow is first rehearsed, as for a swap. Its failed calls are a finding too.`,
		Example: "  drover strategy promote counter --wait 1m",
		Args:    command.Wants("TYPE"),
	}
	digest := cmd.Flags().String("digest", "", "promote only if the shadow has this `sha256:HEX` digest")
	force := forceFlag(cmd)
	return changeCommand(cmd, digest, func(ctx context.Context, c *client.Client, typ string) (spec.StrategyView,
		error) {
		body := spec.ChangeBody{Type: sharding.TypeName(typ), Digest: *digest, Force: *force}
		v, err := client.Call(ctx, c, spec.Promote, body)
		warn(cmd, v.Warnings)
		return v.StrategyView, err
	},
		func(v spec.StrategyView) string {
			return "go back: drover strategy rollback " + client.Printable(string(v.Type))
		})
}

func newStrategyRollbackCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollback TYPE",
		Short: "Roll back to a type's previous working strategy",
		Long: `Roll back to a type's previous working strategy, with the configuration and limits that it had. Each
further rollback goes back one more step.

With --from, nothing changes if a different strategy is active, so a retry cannot roll back twice.

A rollback needs --force if it takes shards out of the active policy's Require, or loosens one of
its hard limits.`,
		Example: "  drover strategy rollback counter",
		Args:    command.Wants("TYPE"),
	}
	from := cmd.Flags().String("from", "", "roll back only if the active strategy has this `sha256:HEX` digest")
	force := cmd.Flags().Bool("force", false, "roll back although shards leave a Require or a hard limit")
	return changeCommand(cmd, from, func(ctx context.Context, c *client.Client, typ string) (spec.StrategyView,
		error) {
		body := spec.ChangeBody{Type: sharding.TypeName(typ), Digest: *from, Force: *force}
		return client.Call(ctx, c, spec.Rollback, body)
	},
		func(v spec.StrategyView) string {
			if v.Previous == nil {
				return ""
			}
			return "another rollback goes back to " + previousText(v)
		})
}

// changeCommand finishes a command that activates a strategy which the cluster has.
func changeCommand(cmd *cobra.Command, only *string, do func(context.Context, *client.Client,
	string) (spec.StrategyView, error), next func(spec.StrategyView) string) *cobra.Command {
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	wait := waitFlag(cmd)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if err := checkWait(cmd, *wait); err != nil {
			return err
		}
		if *only != "" {
			if _, err := digest.Parse(*only); err != nil {
				return command.UsageError(err, "drover strategy list --json shows complete digests")
			}
		}
		v, err := do(cmd.Context(), c, args[0])
		if err != nil {
			return err
		}
		if *wait > 0 {
			if v, err = waitWorked(cmd.Context(), c, v, *wait); err != nil {
				return err
			}
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), swapped(v))
		if text := next(v); err == nil && text != "" {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
		}
		return err
	})
}

// strategyOf gives a type's entry.
func strategyOf(ctx context.Context, c *client.Client, t sharding.TypeName) (spec.StrategyView, error) {
	list, err := client.Get(ctx, c, spec.Strategies)
	if err != nil {
		return spec.StrategyView{}, err
	}
	var known []string
	for _, s := range list.Strategies {
		if s.Type == t {
			return s, nil
		}
		known = append(known, string(s.Type))
	}
	return spec.StrategyView{},
		command.WithHint(fmt.Errorf("the cluster has no type %s", client.Printable(fmt.Sprintf("%q", string(t)))),
			client.Printable("it has: "+command.OrDash(strings.Join(known, ", "))))
}

func noShadow(v spec.StrategyView) error {
	return command.WithHint(fmt.Errorf("%s has no shadow", client.Printable(string(v.Type))),
		fmt.Sprintf("start one: drover strategy shadow %s FILE", client.Printable(string(v.Type))))
}

// shadowBegun says what a shadow is beside, and how to go on.
func shadowBegun(w io.Writer, v spec.StrategyView) error {
	typ := client.Printable(string(v.Type))
	if v.Shadow == nil { // ended meanwhile
		return noShadow(v)
	}
	_, err := fmt.Fprintf(w, "%s runs beside %s of %s, without effect\nlook: drover strategy shadow %s; then: drover "+
		"strategy promote %s, or drover strategy shadow %s --off\n",
		whatOfShadow(v.Shadow), whatOf(v), typ, typ, typ, typ)
	return err
}

// watchPoll is how often a watched comparison is looked at.
const watchPoll = time.Second

// watchShadow shows the comparison whenever it has changed, until it is interrupted or there is no shadow any more.
func watchShadow(ctx context.Context, w io.Writer, c *client.Client, t sharding.TypeName, asJSON bool) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	clear := ""
	if command.ProgressOf(w).OnTerminal() {
		clear = "\x1b[H\x1b[2J"
	}
	for shown := ""; ; {
		v, err := strategyOf(ctx, c, t)
		switch {
		case ctx.Err() != nil:
			return nil // interrupted: all was shown
		case err != nil:
			return err
		case v.Shadow == nil && shown == "":
			return noShadow(v)
		case v.Shadow == nil:
			if !asJSON {
				_, err = fmt.Fprintf(w, "%s has no shadow any more; it runs %s\n", client.Printable(string(v.Type)),
					whatOf(v))
			}
			return err
		}
		text := comparison(v)
		if asJSON {
			line, err := json.Marshal(v)
			if err != nil {
				return err
			}
			text = string(line) + "\n"
		}
		if text != shown {
			fmt.Fprint(command.Unescaped(w), clear)
			if _, err := io.WriteString(w, text); err != nil {
				return err
			}
			shown = text
			if clear == "" && !asJSON {
				_, err = io.WriteString(w, "\n")
			}
			if err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(watchPoll):
		}
	}
}

func whatOfShadow(s *spec.ShadowView) string {
	return client.Printable(fmt.Sprintf("%s (%s)", command.OrDash(cmp.Or(s.Name, command.ShortDigest(s.Source))),
		command.ShortDigest(s.Digest)))
}

func previousText(v spec.StrategyView) string {
	p, with := v.Previous, ""
	if p.Digest == v.Digest {
		with = " with its previous configuration and limits"
	}
	return client.Printable(fmt.Sprintf("%s (%s)", command.OrDash(command.ShortDigest(p.Source)),
		command.ShortDigest(p.Digest))) + with
}

// verdictOfShadow says in a few words how a shadow compares.
func verdictOfShadow(s *spec.ShadowView) string {
	switch {
	case s.State != spec.ShadowRunning:
		return client.Printable(s.State.String())
	case s.Calls == 0:
		return "not asked yet"
	case s.Compared == 0:
		return "nothing to compare yet"
	case s.Agreed == 0 || s.Differed == 0:
		return fmt.Sprintf("%d of %d answers differ", s.Differed, s.Compared)
	}
	return fmt.Sprintf("%d of %d answers differ, the last %d agree", s.Differed, s.Compared, s.Agreed)
}

// comparison shows how a shadow compares, for people.
func comparison(v spec.StrategyView) string {
	var b strings.Builder
	s := v.Shadow
	fmt.Fprintf(&b, "%s: %s beside %s, %s\n", client.Printable(string(v.Type)), whatOfShadow(s), whatOf(v),
		verdictOfShadow(s))
	if s.Since == nil {
		fmt.Fprintf(&b, "shadow since %s; the leader has not called both strategies yet: it will at the next "+
			"rebalance interval in which a shard has an owner\n", clock(s.Set))
	} else {
		fmt.Fprintf(&b, "shadow since %s, compared by the current leader since %s\n", clock(s.Set),
			clock(*s.Since))
	}
	last := func(n *uint64, p99 *uint64, text func(*uint64) string) string { return text(n) + " / " + text(p99) }
	// The writer is memory, and cannot fail.
	_ = command.Table(&b, func(row func(...string)) {
		row("", "ACTIVE", "SHADOW")
		row("moves requested", fmt.Sprint(s.Moves.Active), fmt.Sprint(s.Moves.Shadow))
		row("fuel, last / p99", last(v.Fuel.Last, v.Fuel.P99, units), last(s.Fuel.Last, s.Fuel.P99, units))
		row("time, last / p99", last(v.Time.Last, v.Time.P99, micros), last(s.Time.Last, s.Time.P99, micros))
		row("calls", fmt.Sprint(v.Calls), fmt.Sprint(s.Calls))
		row("failures", fmt.Sprint(v.Failures), fmt.Sprint(s.Failures))
		row("skipped", "", fmt.Sprint(s.Skipped))
	})
	if f := s.LastFailure; f != nil {
		fmt.Fprintf(&b, "the shadow's last failure: %s\n", failureText(*f))
	}
	if d := s.Last; d != nil {
		differenceText(&b, d)
	}
	return b.String()
}

// clock shortens a time for people; one that it cannot read stays as it is.
func clock(text string) string {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return client.Printable(text)
	}
	return t.UTC().Format("2006-01-02 15:04:05") + " UTC"
}

// mostRows is how many shards of a difference are shown on a terminal.
const mostRows = 40

// differenceText shows side by side what both would do.
func differenceText(b *strings.Builder, d *spec.DifferenceView) {
	unmoved, nowhere := "stays", "anywhere"
	if d.Op == "allocate" {
		unmoved, nowhere = "-", "none"
		fmt.Fprintf(b, "last difference, in an allocation at %s, %d owners:\n", clock(d.At), d.Counts.Active)
	} else {
		fmt.Fprintf(b,
			"last difference, in a rebalance at %s: %d moves by the active strategy and %d by the shadow:\n",
			clock(d.At), d.Counts.Active, d.Counts.Shadow)
	}
	if len(d.Active)+len(d.Shadow) > 0 {
		ownerDifferenceText(b, d, unmoved, nowhere)
	}
	if d.Standbys != nil {
		standbyDifferenceText(b, d.Standbys)
	}
}

func ownerDifferenceText(b *strings.Builder, d *spec.DifferenceView, unmoved, nowhere string) {
	type row struct {
		name string
		from sharding.NodeID
		to   [2]string
	}
	rows := map[sharding.ShardID]*row{}
	var order []sharding.ShardID
	for i, moves := range [2][]spec.MoveView{d.Active, d.Shadow} {
		for _, m := range moves {
			r := rows[m.Shard]
			if r == nil {
				r = &row{name: m.Name, from: m.From, to: [2]string{unmoved, unmoved}}
				rows[m.Shard] = r
				order = append(order, m.Shard)
			}
			r.to[i] = cmp.Or(string(m.To), nowhere)
		}
	}
	slices.Sort(order)
	_ = command.Table(b, func(write func(...string)) {
		write("SHARD", "FROM", "ACTIVE", "SHADOW")
		for _, s := range order[:min(len(order), mostRows)] {
			r := rows[s]
			write(cmp.Or(client.Printable(r.name), fmt.Sprint(s)), command.OrDash(string(r.from)), r.to[0], r.to[1])
		}
	})
	if more := len(order) - mostRows; more > 0 {
		fmt.Fprintf(b, "and %d more shards; --json has up to 1 000 moves of each\n", more)
	}
}
