package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/cli/strategy"
)

// scenariosOf returns a scenario file with one scenario for each type of a state, or each class of its names.
func scenariosOf(ctx context.Context, state plan.State) ([]byte, error) {
	inputs, err := plan.Inputs(ctx, state)
	if err != nil {
		return nil, err
	}
	file := []byte("# Saved by drover cluster plan. Add events and expectations: see docs/strategies/scenarios.md.\n")
	for _, in := range inputs {
		table, err := clusterTable(in)
		if err != nil {
			return nil, fmt.Errorf("scenario of %s: %w", in.Snapshot.Type, err)
		}
		file = fmt.Appendf(file, "\n[[scenario]]\nname = %s\nop = \"play\"\nevents = []\nexpect.failures_at_most = 0\n",
			tomldoc.QuoteText(strings.TrimSpace(in.Snapshot.Type+" "+in.Class)))
		file = strategy.AppendTable(file, table)
	}
	return file, nil
}

// clusterTable returns the keys that describe the cluster of a scenario.
func clusterTable(in plan.Input) (table map[string]any, err error) {
	table, err = strategy.ClusterTable(in.Snapshot)
	if err != nil {
		return nil, err
	}
	delete(table, "limits") // the leader chooses them for each call
	if in.Require != "" {
		table["require"] = in.Require
	}
	var prefer []any
	for _, entry := range in.Prefer {
		prefer = append(prefer, entry)
		table["prefer"] = prefer
	}
	return table, nil
}
