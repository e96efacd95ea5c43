package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"reflect"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
)

func newMigrationsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrations",
		Short: "Show the progress of shard migrations and new standbys",
		Long: `Show the shards that are migrating or getting a new standby, and how much of their state has been
copied. The total size and the remaining time are estimates.`,
	}
	watch := cmd.Flags().Bool("watch", false, "print every change until Ctrl-C; with --json, one line per change")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if *watch {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
			defer stop()
			return watchMigrations(ctx, cmd, c, *asJSON)
		}
		v, err := client.Get(cmd.Context(), c, spec.Migrations)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return printMigrations(cmd, v)
	})
}

func watchMigrations(ctx context.Context, cmd *cobra.Command, c *client.Client, asJSON bool) error {
	w := cmd.OutOrStdout()
	between := "\n"
	if command.ProgressOf(w).OnTerminal() {
		between = "\x1b[H\x1b[2J"
	}
	var last *spec.MigrationsView
	for more := true; more; more = wait.For(ctx, time.Second) == nil {
		v, err := client.Get(ctx, c, spec.Migrations)
		switch {
		case err != nil || reflect.DeepEqual(&v, last):
		case asJSON:
			err = json.NewEncoder(w).Encode(v)
		default:
			if last != nil {
				fmt.Fprint(command.Unescaped(w), between)
			}
			err = printMigrations(cmd, v)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		last = &v
	}
	return nil
}

func printMigrations(cmd *cobra.Command, v spec.MigrationsView) error {
	var warnings []string
	for _, node := range v.Silent {
		warnings = append(warnings, fmt.Sprintf("node %s did not reply: its migrations are unknown", node))
	}
	return errors.Join(listMigrations(cmd.OutOrStdout(), v.Migrations), tellWarnings(cmd, warnings))
}

func listMigrations(w io.Writer, all []spec.MigrationView) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(w, "no shard is migrating or getting a standby")
		return err
	}
	return command.Table(w, func(row func(...string)) {
		row("TYPE", "SHARD", "FROM", "TO", "PURPOSE", "PHASE", "COPIED", "RATE", "LEFT", "NOTE")
		for _, m := range all {
			t := transferOf(m)
			row(string(m.Type), fmt.Sprint(m.Shard), string(m.From), string(m.To), m.Purpose, m.Phase,
				command.OrDash(t.amount()), command.OrDash(t.speed()), command.OrDash(t.timeLeft()),
				command.OrDash(m.Note))
		}
	})
}

// transferOf adds migrations up. They take as long as the slowest one, if each has an estimate.
func transferOf(all ...spec.MigrationView) (t transfer) {
	estimated := true
	for _, m := range all {
		t.bytes += m.Bytes
		t.total += max(m.Total, m.Bytes)
		t.rate += m.Rate
		t.note = cmp.Or(t.note, m.Note)
		if m.SecondsLeft == nil {
			estimated = false
		} else {
			t.left = max(t.left, time.Duration(*m.SecondsLeft)*time.Second)
		}
	}
	if !estimated {
		t.left = 0
	}
	return t
}
