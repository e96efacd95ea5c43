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

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/httpapi"
)

func newMigrationsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "migrations",
		Short: "Show the shards that move or get a standby",
		Long: `Show the shards that move or get a standby, and how much of their state is copied. The total and the time
that is left are estimates.`,
	}
	watch := cmd.Flags().Bool("watch", false, "show each change until Ctrl-C; with --json, one line for each")
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if *watch {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
			defer stop()
			return watchMigrations(ctx, cmd, c, *asJSON)
		}
		v, err := c.Migrations(cmd.Context())
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), v)
		}
		return printMigrations(cmd, v)
	})
}

func watchMigrations(ctx context.Context, cmd *cobra.Command, c *client.Client, asJSON bool) error {
	w := cmd.OutOrStdout()
	between := "\n"
	if progressOf(w).w != nil {
		between = "\x1b[H\x1b[2J"
	}
	var last *httpapi.MigrationsView
	for more := true; more; more = rested(ctx, time.Second) {
		v, err := c.Migrations(ctx)
		switch {
		case err != nil || reflect.DeepEqual(&v, last):
		case asJSON:
			err = json.NewEncoder(w).Encode(v)
		default:
			if last != nil {
				fmt.Fprint(unescaped(w), between)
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

// rested waits for a time. It returns false if the context has ended first.
func rested(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func printMigrations(cmd *cobra.Command, v httpapi.MigrationsView) error {
	var warnings []string
	for _, node := range v.Silent {
		warnings = append(warnings, fmt.Sprintf("node %s did not answer: what it copies is not known", node))
	}
	return errors.Join(listMigrations(cmd.OutOrStdout(), v.Migrations), tellWarnings(cmd, warnings))
}

func listMigrations(w io.Writer, all []httpapi.MigrationView) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(w, "no shard moves or gets a standby")
		return err
	}
	return table(w, func(row func(...string)) {
		row("TYPE", "SHARD", "FROM", "TO", "PURPOSE", "PHASE", "COPIED", "RATE", "LEFT", "NOTE")
		for _, m := range all {
			t := transferOf(m)
			row(string(m.Type), fmt.Sprint(m.Shard), string(m.From), string(m.To), m.Purpose, m.Phase,
				orDash(t.amount()), orDash(t.speed()), orDash(t.timeLeft()), orDash(m.Note))
		}
	})
}

// transferOf adds migrations up. They take as long as the slowest one, if each has an estimate.
func transferOf(all ...httpapi.MigrationView) (t transfer) {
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
