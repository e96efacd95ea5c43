package strategy

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
)

// maxInputBytes bounds an input file: some ten million shards.
const maxInputBytes = 256 << 20

// runFlags are the flags of strategy run.
type runFlags struct {
	callFlags
	op, input string
	record    string // of input, which is a data_dir or a file of records then
	save      string
	shards    []uint

	usual string // what --input is where it is not given, as JSON; empty: it has to be
}

// bind adds the flags that name the question.
func (f *runFlags) bind(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.op, "op", "", "`operation`: allocate or rebalance (default: taken from the input)")
	flags.StringVar(&f.input, "input", "",
		"input `file`, or - for standard input; with --record, a node's data_dir or a file of exported records")
	flags.StringVar(&f.record, "record", "",
		"use the input of the recorded call with this `digest` or digest prefix (see 'drover strategy replay "+
			"DATA_DIR --list'); 'latest' selects the newest call, 'failed' the newest failed call")
	flags.StringVar(&f.save, "save-input", "", "write the CBOR input that the strategy receives to a new `file`")
	flags.UintSliceVar(&f.shards, "shards", nil,
		"`shards` to allocate (default: taken from the input, or all shards without an owner)")
	flags.Lookup("shards").DefValue = "" // help would say []
	f.limits = limitFlags(cmd)
}

// runRequest is a command line that made sense.
type runRequest struct {
	name   string
	wasm   []byte
	file   *snapshotfile.File
	op     pluginapi.Op
	engine host.Engine
	limits host.Limits
	repeat int
}

// runResult is what run prints for machines.
type runResult struct {
	judged
	Op          string        `json:"op"`
	Digest      host.Digest   `json:"digest"`
	CostModel   int           `json:"costModel"`
	Fuel        *int64        `json:"fuel"`
	FuelLimit   int64         `json:"fuelLimit"`
	MemoryPages uint32        `json:"memoryPages"`
	TimeUs      int64         `json:"timeUs"` // median of the calls
	Repeat      int           `json:"repeat"`
	Identical   bool          `json:"identical"` // verdict, answer and fuel of every call
	Decision    *decisionView `json:"decision"`

	// Of the first call, for people.
	log    []host.LogLine
	answer []byte // one that the host cannot act on
}

// decision holds moves or homes; the other list is nil and left out.
type decisionView struct {
	Moves    *[]decidedMove        `json:"moves,omitempty"`
	Homes    *[]decidedHome        `json:"homes,omitempty"`
	Reason   *string               `json:"reason"`
	Standbys *[]decidedStandbyMove `json:"standbys,omitempty"`
	Memo     string                `json:"memo,omitempty"` // hexadecimal, as an input file takes it
}

type decidedMove struct {
	Shard  uint32  `json:"shard"`
	From   string  `json:"from"`
	To     *string `json:"to"`
	Reason *string `json:"reason"`
}

type decidedHome struct {
	Shard    uint32   `json:"shard"`
	Node     *string  `json:"node"`
	Reason   *string  `json:"reason"`
	Standbys []string `json:"standbys,omitempty"`
}

func newStrategyRunCommand() *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run FILE|builtin:NAME --op allocate|rebalance --input FILE",
		Short: "Run a strategy on an input file and print its decision",
		Long: `Run a strategy on an input file and print its decision. With --repeat, make the same call several
times, each in a fresh instance.

The input is CBOR as defined by the strategy ABI, or JSON with the same structure. In JSON, nodes
can be plain names and omitted fields have defaults:

  {"nodes":["a","b","c"],"owners":["a","a",null,"b"],"limits":{"moves":3},"config":{"threshold":1}}

Exit codes: 0 success, 1 other failure, 2 usage error, 3 module rejected, 4 the call failed.`,
		Args: oneStrategy,
	}
	f.bind(cmd)
	flags := cmd.Flags()
	flags.IntVar(&f.repeat, "repeat", 1, "number of calls")
	flags.StringVar(&f.engine, "engine", host.Compiler.String(), "WebAssembly engine: compiler or interpreter")
	flags.DurationVar(&f.budget, "budget", host.DefaultBudget, "time limit per call")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req, err := f.request(cmd, args[0])
		if err != nil {
			return err
		}
		var res *runResult
		err = WithRuntime(cmd.Context(), req.engine, func(rt *host.Runtime) (err error) {
			res, err = req.run(cmd.Context(), rt)
			return err
		})
		if err != nil {
			return err
		}
		return tell(cmd, *asJSON, res, req.name)
	}
	return cmd
}

// request checks the command line and reads what it names.
func (f *runFlags) request(cmd *cobra.Command, arg string) (*runRequest, error) {
	usage := command.UsageOf(cmd)
	req := &runRequest{name: arg, repeat: f.repeat}
	var err error
	if req.engine, req.limits, err = f.check(cmd); err != nil {
		return nil, err
	}
	if f.input == "" && (f.usual == "" || f.record != "") {
		return nil, usage("--input is missing: name a file with the snapshot")
	}
	switch f.op {
	case "":
	case pluginapi.OpAllocate.String():
		req.op = pluginapi.OpAllocate
	case pluginapi.OpRebalance.String():
		req.op = pluginapi.OpRebalance
	default:
		return nil, usage("--op %q: want allocate or rebalance", f.op)
	}
	var shards []uint32
	for _, s := range f.shards {
		if s >= snapshotfile.MostShards {
			return nil, usage("--shards %d: shards are below %d", s, snapshotfile.MostShards)
		}
		if slices.Contains(shards, uint32(s)) {
			return nil, usage("--shards names %d twice", s)
		}
		shards = append(shards, uint32(s))
	}
	if req.wasm, err = readModule(arg); err != nil {
		return nil, err
	}
	if req.file, err = f.readInput(cmd); err != nil {
		return nil, err
	}
	if req.op == 0 {
		if req.op = req.file.Op; req.op == 0 {
			return nil, usage("--op is missing, and the input does not say: allocate or rebalance")
		}
	}
	if req.op == pluginapi.OpRebalance {
		if shards != nil {
			return nil, usage("--shards is for --op allocate")
		}
		return req, f.saveInput(req)
	}
	if shards == nil && req.file.Shards == nil {
		shards = req.file.Homeless()
	}
	if shards != nil {
		if err := req.file.SetShards(shards); err != nil {
			return nil, usage("--shards: %w", err)
		}
	}
	return req, f.saveInput(req)
}

// saveInput writes the input where it is asked for: to test a reader of one's own with.
func (f *runFlags) saveInput(req *runRequest) error {
	if f.save == "" {
		return nil
	}
	return writeNew(f.save, pluginapi.AppendInput(nil, req.op, &req.file.Snapshot, req.file.Shards))
}

func (f *runFlags) readInput(cmd *cobra.Command) (*snapshotfile.File, error) {
	var data []byte
	var err error
	switch {
	case f.record != "":
		if data, err = f.recordedInput(cmd); err != nil {
			return nil, err
		}
	case f.input == "":
		data = []byte(f.usual)
	case f.input == "-":
		data, err = command.ReadUpTo(cmd.InOrStdin(), "standard input", maxInputBytes)
	default:
		data, err = readFile(f.input, maxInputBytes)
	}
	if errors.Is(err, syscall.EISDIR) {
		return nil, command.WithHint(err,
			"--input names a file; with a node's data_dir, select a call with --record: 'drover strategy replay "+
				"DATA_DIR --list' has them")
	}
	if err != nil {
		return nil, command.WithHint(err,
			"--input names a file with a snapshot, or - for standard input; 'drover strategy "+
				"run --help' shows one")
	}
	file, err := snapshotfile.Parse(data)
	if err != nil {
		hint := "'drover strategy run --help' shows an input"
		if filepath.Ext(f.input) == ".toml" {
			hint = "scenario files are for 'drover strategy test' and 'simulate'; 'drover strategy run --help' shows an input"
		}
		return nil, command.WithHint(fmt.Errorf("input %s: %w", f.input, err), hint)
	}
	return file, nil
}

// recordedInput is that of the latest of the records that --record names.
func (f *runFlags) recordedInput(cmd *cobra.Command) (input []byte, err error) {
	choice := recordChoice{record: f.record, last: 1}
	if err := choice.check(cmd, f.input); err != nil {
		return nil, err
	}
	err = choice.each(func(e records.Entry, _, _ int) error {
		input = bytes.Clone(e.Record.Input)
		if e.Record.Partial {
			fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning: this record has only the parts of the input that its "+
				"strategy reads")
		}
		return nil
	})
	if err == nil && input == nil {
		err = fmt.Errorf("%s: the input of the record %s was not kept: it is too large", f.input, f.record)
	}
	return input, err
}

func (r *runRequest) fuelLimit() int64 {
	asked := 0
	if r.op == pluginapi.OpAllocate {
		asked = len(r.file.Shards)
	}
	return r.limits.FuelOf(&r.file.Snapshot, asked)
}

// run makes the calls. A refused module is a result, not an error.
func (r *runRequest) run(ctx context.Context, rt *host.Runtime) (*runResult, error) {
	snap := &r.file.Snapshot
	res := &runResult{
		Op: r.op.String(), Digest: host.DigestOf(r.wasm), CostModel: host.CostModel,
		FuelLimit: r.fuelLimit(), Repeat: r.repeat, Identical: true,
	}
	s, err := rt.Load(ctx, r.wasm, r.limits, snap.Config, host.WithName(r.name))
	if res.refused(err) {
		return res, nil
	} else if err != nil {
		return nil, err
	}
	var first host.Result
	var times []time.Duration
	for i := range r.repeat {
		call := s.Call(ctx, r.op, snap, r.file.Shards, 0)
		if _, ok := host.VerdictOf(call.Err); !ok {
			return nil, errors.Join(call.Err, s.Close(ctx))
		}
		if i == 0 {
			first = call
		}
		times = append(times, call.Record.Elapsed)
		res.Identical = res.Identical && sameCall(first.Record, call.Record)
	}
	if err := s.Close(ctx); err != nil {
		return nil, err
	}
	slices.Sort(times)
	res.Repeat = len(times) // not what was asked for, should the two ever differ
	rec := first.Record
	res.log = rec.Log
	if rec.Verdict == host.VerdictOutput {
		res.answer = rec.Output
	}
	res.Verdict, res.Fuel, res.MemoryPages, res.TimeUs = rec.Verdict, rec.Fuel, rec.Pages,
		times[len(times)/2].Microseconds()
	if first.Err != nil {
		text := first.Err.Error()
		res.Error = &text
		res.explainFuel(ctx, r.wasm, r.limits, rec.Input)
		var bad *decision.Error
		if errors.As(first.Err, &bad) {
			rule := bad.Rule.String()
			res.Rule = &rule
		}
		return res, nil
	}
	if r.op == pluginapi.OpAllocate {
		res.Decision = decideHomes(snap, r.file.Shards, first.Homes)
	} else {
		res.Decision = decideMoves(snap, first.Plan)
		res.Decision.Memo = hex.EncodeToString(first.Plan.Memo)
	}
	return res, nil
}

// sameCall tells whether two calls ended alike: a blown budget aside, which depends on the machine, they must.
func sameCall(a, b *host.Record) bool {
	sameFuel := a.Fuel == nil && b.Fuel == nil || a.Fuel != nil && b.Fuel != nil && *a.Fuel == *b.Fuel
	return a.Verdict == b.Verdict && sameFuel && bytes.Equal(a.Output, b.Output) && a.Pages == b.Pages
}

func decideMoves(snap *pluginapi.Snapshot, plan pluginapi.Plan) *decisionView {
	moves := make([]decidedMove, len(plan.Moves))
	for i, m := range plan.Moves {
		moves[i] = decidedMove{m.Shard, snap.Nodes[snap.OwnerOf(m.Shard)].Name, nodeName(snap, m.Target),
			orNull(m.Reason)}
	}
	return &decisionView{Moves: &moves, Reason: orNull(plan.Reason), Standbys: decideStandbyMoves(snap, plan)}
}

func decideHomes(snap *pluginapi.Snapshot, shards []uint32, h pluginapi.Homes) *decisionView {
	homes := make([]decidedHome, len(h.Nodes))
	for i, node := range h.Nodes {
		homes[i] = decidedHome{Shard: shards[i], Node: nodeName(snap, node)}
		if i < len(h.Reasons) {
			homes[i].Reason = orNull(h.Reasons[i])
		}
		if i < len(h.Standbys) {
			for _, standby := range h.Standbys[i] {
				homes[i].Standbys = append(homes[i].Standbys, snap.Nodes[standby].Name)
			}
		}
	}
	return &decisionView{Homes: &homes, Reason: orNull(h.Reason)}
}

func nodeName(snap *pluginapi.Snapshot, node int) *string {
	if node == pluginapi.NoTarget {
		return nil
	}
	return &snap.Nodes[node].Name
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// print writes the result for people.
func (r *runResult) print(w io.Writer, name string) error {
	var b strings.Builder
	line := func(key, format string, args ...any) { fmt.Fprintf(&b, "%-9s %s\n", key, fmt.Sprintf(format, args...)) }
	r.head(line, name, r.Digest)
	if r.Verdict != host.VerdictRefused {
		fuel := "not known after this verdict"
		if r.Fuel != nil {
			fuel = fmt.Sprintf("%s of %s (%.2f %%)", thousands(*r.Fuel), thousands(r.FuelLimit),
				100*float64(*r.Fuel)/float64(r.FuelLimit))
		}
		line("fuel", "%s", fuel)
		line("memory", "%d pages (%.1f MiB)", r.MemoryPages, float64(r.MemoryPages)/16)
		times := ""
		if r.Repeat > 1 {
			times = fmt.Sprintf(", median of %d calls that were identical", r.Repeat)
			if !r.Identical {
				times = fmt.Sprintf(", median of %d calls that DIFFERED", r.Repeat)
			}
		}
		line("time", "%s%s", time.Duration(r.TimeUs)*time.Microsecond, times)
		if r.answer != nil {
			more := ""
			if len(r.answer) > mostAnswer {
				more = " …"
			}
			line("answer", "%s: % x%s", command.Counted(len(r.answer), "byte"),
				r.answer[:min(len(r.answer), mostAnswer)], more)
		}
	}
	if r.Decision != nil {
		r.Decision.print(&b)
	}
	if len(r.log) > 0 {
		b.WriteString("\nthe strategy logged\n")
	}
	for i := 0; i < len(r.log); {
		l, n := r.log[i], 1
		for i += 1; i < len(r.log) && r.log[i] == l; i++ {
			n++
		}
		again := ""
		if n > 1 {
			again = fmt.Sprintf("  (%d times)", n)
		}
		fmt.Fprintf(&b, "  %-5s %s%s\n", l.Level, l.Message, again)
	}
	if len(r.log) == host.MaxLogLines {
		fmt.Fprintf(&b, "  only the first %d lines of a call are kept\n", host.MaxLogLines)
	}
	return command.WriteText(w, b.String())
}

// mostAnswer is how many bytes of a bad answer are shown.
const mostAnswer = 32

func (d *decisionView) print(b *strings.Builder) {
	because := func(reason *string) string {
		if reason == nil {
			return ""
		}
		return ": " + *reason
	}
	or := func(name *string, none string) string {
		if name == nil {
			return none
		}
		return *name
	}
	if d.Moves != nil {
		fmt.Fprintf(b, "\n%s%s\n", command.Counted(len(*d.Moves), "move"), because(d.Reason))
		for _, m := range *d.Moves {
			fmt.Fprintf(b, "  shard %d  %s → %s%s\n", m.Shard, m.From, or(m.To, "(to be allocated)"), because(m.Reason))
		}
	}
	if d.Standbys != nil {
		fmt.Fprintf(b, "\n%s\n", command.Counted(len(*d.Standbys), "standby move"))
		for _, m := range *d.Standbys {
			fmt.Fprintf(b, "  shard %d  %s → %s\n", m.Shard, m.From, m.To)
		}
	}
	if d.Homes != nil {
		fmt.Fprintf(b, "\n%s%s\n", command.Counted(len(*d.Homes), "allocation"), because(d.Reason))
		for _, h := range *d.Homes {
			standbys := ""
			if len(h.Standbys) > 0 {
				standbys = " (standbys: " + strings.Join(h.Standbys, ", ") + ")"
			}
			fmt.Fprintf(b, "  shard %d  %s%s%s\n", h.Shard, or(h.Node, "(none)"), standbys, because(h.Reason))
		}
	}
}

// thousands writes a number with a separator, for people.
func thousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "_" + s[i:]
	}
	return s
}
