package cli

import (
	"context"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/top"
)

// printHottest prints the hottest shards of a worker type, if it has any.
func printHottest(w io.Writer, t spec.WorkerTypeView) error {
	rows := top.HottestTable([]spec.WorkerTypeView{t}, math.MaxInt)
	if rows == nil {
		return nil
	}
	fmt.Fprintln(w)
	return command.Table(w, func(row func(...string)) {
		for _, cells := range rows {
			row(cells[1:]...) // without the type
		}
	})
}

// printHottestOf follows the shards of a type. It waits only briefly, because those can be shown without a leader.
func printHottestOf(ctx context.Context, w io.Writer, c *client.Client, shards spec.ShardsView) error {
	if !shards.Workers {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	v, _ := client.Call(ctx, c, spec.Load, spec.LoadQuery{})
	for _, t := range v.Workers {
		if t.Type == shards.Type {
			return printHottest(w, t)
		}
	}
	return nil
}
