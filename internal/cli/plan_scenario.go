package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

// scenariosOf returns a scenario file with one scenario for each type of a state.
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
			tomldoc.QuoteText(in.Snapshot.Type))
		for _, key := range slices.Sorted(maps.Keys(table)) {
			file = fmt.Appendf(file, "%s = %s\n", key, tomldoc.FormatValue(withoutNulls(table[key])))
		}
	}
	return file, nil
}

// clusterTable returns the keys that describe the cluster of a scenario.
func clusterTable(in plan.Input) (table map[string]any, err error) {
	text, err := json.Marshal(lab.FromSnapshot(in.Snapshot))
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&table); err != nil {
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

// withoutNulls replaces each null in a JSON value by "", which stands for it in a scenario.
func withoutNulls(v any) any {
	switch v := v.(type) {
	case nil:
		return ""
	case []any:
		for i := range v {
			v[i] = withoutNulls(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = withoutNulls(v[key])
		}
	}
	return v
}
