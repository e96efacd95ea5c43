package strategy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/strategies"
)

// replayFlags are the flags of strategy replay, beside those that choose records.
type replayFlags struct {
	export, scenario, engine string
	list, show, json         bool
}

// replayRequest is a command line that made sense.
type replayRequest struct {
	replayFlags
	recordChoice
	wasm   []byte // given by the user; nil if none
	engine host.Engine
}

// recordView is one record in the list, and what a finding tells of its record.
type recordView struct {
	Record      uint64       `json:"record"`
	Started     time.Time    `json:"started"`
	Type        string       `json:"type"`
	Op          string       `json:"op"`
	Strategy    string       `json:"strategy"`
	Digest      *host.Digest `json:"digest"` // null: native code, not a module
	CostModel   int          `json:"costModel"`
	InputDigest host.Digest  `json:"inputDigest"`
	InputBytes  *int         `json:"inputBytes"`  // null: not kept
	OutputBytes *int         `json:"outputBytes"` // null: none
	Fuel        *int64       `json:"fuel"`
	FuelLimit   int64        `json:"fuelLimit"`
	MemoryPages uint32       `json:"memoryPages"`
	TimeUs      int64        `json:"timeUs"`
	Verdict     host.Verdict `json:"verdict"`
	Error       *string      `json:"error"`
	Shadow      bool         `json:"shadow,omitempty"`
}

// replayFinding is a record that is not the same, or cannot be said to be.
type replayFinding struct {
	Record      uint64               `json:"record"`
	Started     *time.Time           `json:"started"` // null with all else if the record cannot be read
	Type        *string              `json:"type"`
	Op          *string              `json:"op"`
	Strategy    *string              `json:"strategy"`
	Digest      *host.Digest         `json:"digest"`
	Outcome     string               `json:"outcome"` // differs, not-comparable, not-replayed, unreadable
	Reason      *string              `json:"reason"`
	Differences []records.Difference `json:"differences"`
	Shadow      bool                 `json:"shadow,omitempty"`
}

const unreadable = "unreadable"

// ReplayResult is what replay prints for machines.
type ReplayResult struct {
	Total         int             `json:"total"`
	Same          int             `json:"same"`
	Differs       int             `json:"differs"`
	NotComparable int             `json:"notComparable"`
	NotReplayed   int             `json:"notReplayed"`
	Unreadable    int             `json:"unreadable"`
	Findings      []replayFinding `json:"findings"`
}

type recordList struct {
	Records    []recordView    `json:"records"`
	Unreadable int             `json:"unreadable"`
	Findings   []replayFinding `json:"findings"`
}

func newStrategyReplayCommand() *cobra.Command {
	var f replayFlags
	cmd := &cobra.Command{
		Use:   "replay DATA_DIR|FILE [FILE|builtin:NAME]",
		Short: "Replay recorded decisions and verify that they are identical",
		Long: `Replay recorded strategy calls and report every difference in verdict, fuel, memory or output. Each
call runs in a fresh instance, with its recorded configuration and limits. Calls that timed out
(verdict "budget") cannot be compared.

Records are read from a node's data_dir, even while the node is running, or from a file written by
--export. Modules are loaded from the data_dir or the built-in strategies. If you name a module,
only its records are replayed.

Exit codes:
  0  all results are identical
  1  no records, a record that could not be replayed, or another failure
  2  usage error
  4  a result differs`,
		Example: "  drover strategy replay data --last 100\n  drover strategy replay data --list\n  drover strategy " +
			"replay data --export calls.rec\n  drover strategy replay calls.rec mine.wasm",
		Args: command.Wants("DATA_DIR|FILE", "[STRATEGY]"),
	}
	command.CompleteArgs(cmd, 0, nil, completeBuiltins)
	flags := cmd.Flags()
	var choice recordChoice
	choice.flags(cmd)
	flags.BoolVar(&f.list, "list", false, "list the records instead of replaying them")
	flags.StringVar(&f.export, "export", "", "write the records to a new `file` instead of replaying them")
	flags.BoolVar(&f.show, "show", false, "print the newest selected record as JSON, with its input and decision")
	flags.StringVar(&f.scenario, "save-scenario", "", "write the newest selected record to a new scenario `file`")
	flags.StringVar(&f.engine, "engine", host.Compiler.String(), "WebAssembly engine: compiler or interpreter")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.json = *asJSON
		req, err := f.request(cmd, choice, args)
		if err != nil {
			return err
		}
		switch {
		case f.show || f.scenario != "":
			err = req.inspect(cmd.OutOrStdout())
		case f.list:
			err = req.printList(cmd.OutOrStdout())
		case f.export != "":
			err = req.exportTo(cmd.OutOrStdout())
		default:
			err = req.replay(cmd)
		}
		return err
	}
	return cmd
}

func (f *replayFlags) request(cmd *cobra.Command, choice recordChoice, args []string) (*replayRequest, error) {
	req := &replayRequest{replayFlags: *f, recordChoice: choice}
	err := req.check(cmd, args[0])
	if err != nil {
		return nil, err
	}
	if req.engine, err = host.ParseEngine(f.engine); err != nil {
		return nil, command.UsageOf(cmd)("--engine: %w", err)
	}
	if f.list && f.export != "" {
		return nil, command.UsageOf(cmd)("--list and --export cannot be combined")
	}
	if (f.show || f.scenario != "") && (f.list || f.export != "" || choice.last > 1) {
		return nil, command.UsageOf(cmd)("--show and --save-scenario take one record: omit --list, --export and --last")
	}
	if len(args) == 2 {
		if req.wasm, err = readModule(args[1]); err != nil {
			return nil, err
		}
		req.module = host.DigestOf(req.wasm)
	}
	return req, nil
}

func viewOf(e records.Entry) recordView {
	r := e.Record
	v := recordView{Record: e.Number, Started: r.Started.UTC(), Type: r.Type, Op: r.Op.String(), Strategy: r.Strategy,
		Digest: digestOrNull(r.Digest), CostModel: r.CostModel,
		InputDigest: r.InputDigest, Fuel: r.Fuel, FuelLimit: r.FuelLimit, MemoryPages: r.Pages,
		TimeUs: r.Elapsed.Microseconds(), Verdict: r.Verdict, Error: orNull(r.Error), Shadow: r.Shadow}
	if r.Input != nil {
		n := len(r.Input)
		v.InputBytes = &n
	}
	if r.Output != nil {
		n := len(r.Output)
		v.OutputBytes = &n
	}
	return v
}

func markShadow(strategy string, shadow bool) string {
	if shadow {
		return strategy + " (shadow)"
	}
	return strategy
}

func digestOrNull(d host.Digest) *host.Digest {
	if d == (host.Digest{}) {
		return nil
	}
	return &d
}

func findingOf(e records.Entry, outcome, reason string, differences []records.Difference) replayFinding {
	f := replayFinding{Record: e.Number, Outcome: outcome, Reason: orNull(reason), Differences: differences}
	if f.Differences == nil {
		f.Differences = []records.Difference{}
	}
	if r := e.Record; r != nil {
		at, op := r.Started.UTC(), r.Op.String()
		f.Started, f.Type, f.Op, f.Strategy, f.Digest = &at, &r.Type, &op, &r.Strategy, digestOrNull(r.Digest)
		f.Shadow = r.Shadow
	}
	return f
}

func (r *replayRequest) printList(w io.Writer) error {
	list := recordList{Records: []recordView{}, Findings: []replayFinding{}}
	err := r.each(func(e records.Entry, _, _ int) error {
		if e.Err != nil {
			list.Unreadable++
			list.Findings = append(list.Findings, findingOf(e, unreadable, e.Err.Error(), nil))
			return nil
		}
		list.Records = append(list.Records, viewOf(e))
		return nil
	})
	if err != nil {
		return err
	}
	if r.json {
		return command.WriteJSON(w, list)
	}
	err = command.Table(w, func(row func(...string)) {
		row("RECORD", "STARTED", "TYPE", "OPERATION", "STRATEGY", "VERDICT", "FUEL", "TIME", "INPUT", "DIGEST")
		for _, v := range list.Records {
			digest, fuel, us := "native", (*uint64)(nil), uint64(v.TimeUs)
			if v.Digest != nil {
				digest = command.ShortDigest(v.Digest.String())
			}
			if v.Fuel != nil {
				f := uint64(*v.Fuel)
				fuel = &f
			}
			row(fmt.Sprint(v.Record), v.Started.Format(time.RFC3339), v.Type, v.Op, markShadow(v.Strategy, v.Shadow),
				v.Verdict.String(), units(fuel), micros(&us), command.ShortDigest(v.InputDigest.String()), digest)
		}
	})
	return errors.Join(err, printFindings(w, list.Findings))
}

func (r *replayRequest) exportTo(w io.Writer) (err error) {
	file, err := os.OpenFile(r.export, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		if errors.Is(err, fs.ErrExist) {
			return command.WithHint(err, "name a new file, or remove this one")
		}
		return command.WithHint(err, "--export must name a file in an existing, writable directory")
	}
	defer func() {
		if err = errors.Join(err, file.Close()); err != nil {
			err = errors.Join(err, os.Remove(r.export))
		}
	}()
	out, err := records.NewWriter(file)
	if err != nil {
		return err
	}
	var res struct {
		Exported   int `json:"exported"`
		Unreadable int `json:"unreadable"`
	}
	if err := r.each(func(e records.Entry, _, _ int) error {
		if e.Err != nil {
			res.Unreadable++
			return nil
		}
		res.Exported++
		return out.Write(e.Record)
	}); err != nil {
		return err
	}
	if r.json {
		return command.WriteJSON(w, res)
	}
	lost := ""
	if res.Unreadable > 0 {
		lost = fmt.Sprintf("; %d could not be read", res.Unreadable)
	}
	_, err = fmt.Fprintf(w, "%s: %d records%s\n", client.Printable(r.export), res.Exported, lost)
	return err
}

func (r *replayRequest) replay(cmd *cobra.Command) error {
	res := ReplayResult{Findings: []replayFinding{}}
	show := command.ProgressOf(cmd.ErrOrStderr())
	err := WithRuntime(cmd.Context(), r.engine, func(rt *host.Runtime) (err error) {
		ctx := cmd.Context()
		if ctx == nil {
			ctx = context.Background()
		}
		p := records.NewReplayer(rt, r.find)
		defer func() { err = errors.Join(err, p.Close(ctx)) }()
		defer show.End()
		return r.each(func(e records.Entry, n, all int) error {
			if n%max(1, all/200) == 0 { // some 200 times in all
				show.At(n, all, "records replayed")
			}
			return res.take(ctx, p, e)
		})
	})
	if err != nil {
		return err
	}
	if r.json {
		err = command.WriteJSON(cmd.OutOrStdout(), res)
	} else {
		err = res.print(cmd.OutOrStdout(), r.path)
	}
	switch {
	case err != nil:
		return err
	case res.Differs > 0:
		return command.ExitWith(exitVerdict)
	case res.NotReplayed > 0 || res.Unreadable > 0:
		return command.ExitWith(command.ExitFailure)
	}
	return nil
}

// take replays one record and counts what came of it.
func (res *ReplayResult) take(ctx context.Context, p *records.Replayer, e records.Entry) error {
	res.Total++
	if e.Err != nil {
		res.Unreadable++
		res.Findings = append(res.Findings, findingOf(e, unreadable, e.Err.Error(), nil))
		return nil
	}
	got, err := p.Replay(ctx, e.Record)
	if err != nil {
		return err
	}
	switch got.Outcome {
	case records.Same:
		res.Same++
		return nil
	case records.Differs:
		res.Differs++
	case records.NotComparable:
		res.NotComparable++
	case records.NotReplayed:
		res.NotReplayed++
	}
	res.Findings = append(res.Findings, findingOf(e, got.Outcome.String(), got.Reason, got.Differences))
	return nil
}

// find gives a module: the one given, one of this program's, one in the data_dir.
func (r *replayRequest) find(d host.Digest) ([]byte, error) {
	if r.wasm != nil && r.module == d {
		return r.wasm, nil
	}
	if wasm, ok := strategies.Module(d); ok {
		return wasm, nil
	}
	for _, dir := range []string{filepath.Join(r.path, "modules"), filepath.Join(filepath.Dir(filepath.Clean(r.path)),
		"modules")} {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			continue
		}
		store, err := modules.Open(dir, nil)
		if err != nil {
			return nil, err
		}
		if wasm, err := store.Get(d); !errors.Is(err, modules.ErrNotHere) {
			return wasm, err
		}
	}
	return nil, fmt.Errorf("its module %s is not here: give its .wasm file as the second argument", d)
}

// mostFindings is how many findings are shown to people.
const mostFindings = 20

func (res *ReplayResult) print(w io.Writer, path string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %d records replayed: %d the same, %d differ", client.Printable(path), res.Total, res.Same,
		res.Differs)
	for _, more := range []struct {
		n    int
		what string
	}{{res.NotComparable, "not comparable because they timed out"}, {res.NotReplayed, "not replayed"},
		{res.Unreadable, "unreadable"}} {
		if more.n > 0 {
			fmt.Fprintf(&b, ", %d %s", more.n, more.what)
		}
	}
	b.WriteString("\n")
	if err := command.WriteText(w, b.String()); err != nil {
		return err
	}
	// What differs first; what a clock ended is nobody's fault.
	shown := slices.DeleteFunc(slices.Clone(res.Findings),
		func(f replayFinding) bool { return f.Outcome == records.NotComparable.String() })
	rank := func(f replayFinding) int {
		if f.Outcome == records.Differs.String() {
			return 0
		}
		return math.MaxInt
	}
	slices.SortStableFunc(shown, func(a, b replayFinding) int { return cmp.Compare(rank(a), rank(b)) })
	return printFindings(w, shown)
}

func printFindings(w io.Writer, list []replayFinding) error {
	var b strings.Builder
	for _, f := range list[:min(len(list), mostFindings)] {
		b.WriteString(f.head())
		for _, d := range f.Differences {
			fmt.Fprintf(&b, "  %s: recorded %s, replayed %s\n", d.Of, d.Recorded, d.Replayed)
		}
	}
	if n := len(list) - mostFindings; n > 0 {
		fmt.Fprintf(&b, "\nand %d more: --json shows all\n", n)
	}
	return command.WriteText(w, b.String())
}

// head says for people which record it is about, and why it is told.
func (f *replayFinding) head() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nrecord %d: %s", f.Record, f.Outcome)
	if f.Started != nil {
		digest := "native code"
		if f.Digest != nil {
			digest = command.ShortDigest(f.Digest.String())
		}
		fmt.Fprintf(&b, " (%s of %s by %s, %s, at %s)", *f.Op, client.Printable(*f.Type),
			markShadow(client.Printable(*f.Strategy), f.Shadow), digest, f.Started.Format(time.RFC3339))
	}
	b.WriteString("\n")
	if f.Reason != nil {
		fmt.Fprintf(&b, "  %s\n", client.Printable(*f.Reason))
	}
	return b.String()
}
