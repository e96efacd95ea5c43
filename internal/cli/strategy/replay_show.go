package strategy

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
)

// shownCall is what replay --show prints.
type shownCall struct {
	recordView
	Input    map[string]any `json:"input"`
	Decision *decisionView  `json:"decision"` // nil if the call failed
	Log      []string       `json:"log"`
}

// inspect prints the newest of the selected records, saves it as a scenario, or both.
func (r *replayRequest) inspect(w io.Writer) error {
	r.last = 1
	return r.each(func(e records.Entry, _, _ int) error {
		in, err := inputOf(e)
		if err != nil {
			return command.WithHint(fmt.Errorf("record %d: %w", e.Number, err), "choose another: see --list")
		}
		if r.scenario != "" {
			err = saveCall(r.scenario, e.Record, in)
		}
		switch {
		case err != nil:
		case r.show || r.json:
			err = showCall(w, e, in)
		default:
			_, err = fmt.Fprintf(w, "saved record %d in %s\n", e.Number, r.scenario)
		}
		return err
	})
}

func inputOf(e records.Entry) (*snapshotfile.File, error) {
	if e.Err != nil {
		return nil, e.Err
	}
	if e.Record.Input == nil {
		return nil, errors.New("its input was too large to be kept")
	}
	return snapshotfile.Parse(e.Record.Input)
}

func showCall(w io.Writer, e records.Entry, in *snapshotfile.File) error {
	table, err := ClusterTable(&in.Snapshot)
	if err != nil {
		return err
	}
	table["op"] = in.Op.String()
	if in.Op == pluginapi.OpAllocate {
		table["shards"] = in.Shards
	}
	call := shownCall{recordView: viewOf(e), Input: table, Log: []string{}}
	if e.Record.Verdict == host.VerdictOK {
		call.Decision = recordedDecision(e.Record.Output, in)
	}
	for _, line := range e.Record.Log {
		call.Log = append(call.Log, fmt.Sprint(line.Level, " ", line.Message))
	}
	return command.WriteJSON(w, call)
}

// recordedDecision returns what the host accepted of an output, or nil if it is invalid.
func recordedDecision(output []byte, in *snapshotfile.File) *decisionView {
	snap := &in.Snapshot
	if in.Op == pluginapi.OpAllocate {
		homes, err := pluginapi.DecodeHomes(output, len(in.Shards))
		if err != nil || decision.CheckHomes(snap, in.Shards, homes.Nodes) != nil ||
			decision.CheckStandbyHomes(snap, in.Shards, homes) != nil {
			return nil
		}
		return decideHomes(snap, in.Shards, homes)
	}
	plan, err := pluginapi.DecodePlan(output)
	if err == nil {
		plan.Standbys, err = decision.CheckStandbyMoves(snap, plan)
	}
	if err == nil {
		plan.Moves, err = decision.CheckPlan(snap, plan.Moves)
	}
	if err != nil {
		return nil
	}
	d := decideMoves(snap, plan)
	d.Memo = hex.EncodeToString(plan.Memo)
	return d
}

func saveCall(path string, rec *host.Record, in *snapshotfile.File) error {
	table, err := ClusterTable(&in.Snapshot)
	if err != nil {
		return err
	}
	var ask []any
	for _, shard := range in.Shards {
		ask = append(ask, int64(shard))
		table["ask"] = ask
	}
	if in.Snapshot.Seed > math.MaxInt64 { // TOML has no such integer
		table["seed"] = strconv.FormatUint(in.Snapshot.Seed, 10)
	}
	file := fmt.Appendf(nil, "# A recorded call, whose verdict was %s. "+
		"Add expectations: see docs/strategies/scenarios.md.\nop = %q\nexpect.verdict = \"ok\"\n", rec.Verdict, in.Op)
	return writeNew(path, AppendTable(file, table))
}

// ClusterTable returns the keys that describe a cluster in a scenario, or in an input file.
func ClusterTable(s *pluginapi.Snapshot) (table map[string]any, err error) {
	text, err := json.Marshal(lab.FromSnapshot(s))
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&table)
	return table, err
}

// AppendTable appends the keys of a ClusterTable to a scenario file. It changes the table.
func AppendTable(file []byte, table map[string]any) []byte {
	for _, key := range slices.Sorted(maps.Keys(table)) {
		file = fmt.Appendf(file, "%s = %s\n", key, tomldoc.FormatValue(withoutNulls(table[key])))
	}
	return file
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
