package strategy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
)

// backtestFinding is a record about which the candidate decides otherwise, or about which nothing can be said.
type backtestFinding struct {
	replayFinding                  // Outcome is a lab.Judgement's, or unreadable; Differences is empty
	Verdict       *host.Verdict    `json:"verdict"`         // the candidate's; null where it was not asked
	Recorded      *host.Verdict    `json:"recordedVerdict"` // of the recorded call; null as well
	Shards        []lab.Divergence `json:"shards"`          // those that go elsewhere

	Standbys *standbyFinding `json:"standbys,omitempty"`
}

// decidedFigures sum up one side's decisions on the records that were compared.
type decidedFigures struct {
	Moves     int         `json:"moves"`
	Homes     int         `json:"homes"`
	Failures  int         `json:"failures"` // calls without a decision
	Fuel      *figurePair `json:"fuel"`     // units; null: never known
	TimeUs    *figurePair `json:"timeUs"`   // of the recorded side as that machine had it
	Imbalance *figurePair `json:"imbalance"`

	StandbyMoves int     `json:"standbyMoves,omitempty"`
	Price        float64 `json:"price"` // of the moves; 1 is all state, connections or shards

	fuel, time, spread []int64
}

// figurePair is of many figures the middle one and one that few exceed.
type figurePair struct {
	Median int64 `json:"median"`
	P99    int64 `json:"p99"`
	Most   int64 `json:"most"`
}

// BacktestResult is what backtest prints for machines.
type BacktestResult struct {
	Strategy       string            `json:"strategy"`
	Digest         host.Digest       `json:"digest"`
	Total          int               `json:"total"`
	Same           int               `json:"same"`
	Otherwise      int               `json:"otherwise"`
	Failed         int               `json:"failed"`
	RecordedFailed int               `json:"recordedFailed"`
	BothFailed     int               `json:"bothFailed"`
	NotCompared    int               `json:"notCompared"`
	Unreadable     int               `json:"unreadable"`
	ShadowCalls    int               `json:"shadowCalls,omitempty"` // left out, and not in Total
	Recorded       decidedFigures    `json:"recorded"`
	Candidate      decidedFigures    `json:"candidate"`
	Findings       []backtestFinding `json:"findings"`

	path string
}

func newStrategyBacktestCommand() *cobra.Command {
	f, choice, config := callFlags{repeat: 1}, recordChoice{skipShadows: true}, ""
	cmd := &cobra.Command{
		Use:   "backtest DATA_DIR|FILE FILE|builtin:NAME",
		Short: "Compare a strategy's decisions with recorded ones",
		Long: `Run a strategy on recorded inputs and compare its decisions with the recorded ones. The report shows
which shards would be placed differently, and compares the number of moves, the cost of the calls
and the resulting balance.

Records are read from a node's data_dir, even while the node is running, or from a file written by
"drover strategy replay --export". The strategy uses the recorded configuration unless you set
--strategy-config. Calls of shadows decided nothing, and are left out.

Each call is evaluated independently, against the cluster as it was recorded. To see the cumulative
effect of different decisions, use "drover strategy compare --records".

Exit codes:
  0  the strategy returned decisions, whether or not they match
  1  no records, no comparable records, or another failure
  2  usage error
  3  module rejected
  4  the strategy failed on an input for which a decision was recorded`,
		Example: "  drover strategy backtest data mine.wasm --last 1000\n  drover strategy backtest calls.rec " +
			"builtin:leastshard --strategy-config '{\"threshold\":3}'",
		Args: command.Wants("DATA_DIR|FILE", "STRATEGY"),
	}
	command.CompleteArgs(cmd, 0, nil, completeBuiltins)
	choice.flags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&config, "strategy-config", "",
		"strategy configuration as a `JSON` object, like [type.config] (default: the recorded configuration)")
	flags.StringVar(&f.engine, "engine", host.Compiler.String(), "WebAssembly engine: compiler or interpreter")
	f.limits = limitFlags(cmd)
	flags.DurationVar(&f.budget, "budget", lab.Patience,
		"time limit per call; generous by default, so that machine load does not affect the result")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		engine, limits, err := f.check(cmd)
		if err == nil {
			err = choice.check(cmd, args[0])
		}
		var own pluginapi.Config
		if err == nil {
			own, err = strategyConfig(config)
		}
		if err != nil {
			return err
		}
		wasm, err := readModule(args[1])
		if err != nil {
			return err
		}
		s, err := labStrategy(cmd, args[1], wasm, engine, limits)
		if err != nil {
			return err
		}
		res := &BacktestResult{Strategy: args[1], Digest: host.DigestOf(wasm), Findings: []backtestFinding{},
			path: args[0]}
		if err := errors.Join(res.run(cmd, &choice, s, own),
			s.Close(context.WithoutCancel(cmd.Context()))); err != nil {
			return err
		}
		return tell(cmd, *asJSON, res, args[1])
	}
	return cmd
}

func (res *BacktestResult) run(cmd *cobra.Command, choice *recordChoice, s *lab.Strategy,
	config pluginapi.Config) error {
	show := command.ProgressOf(cmd.ErrOrStderr())
	defer show.End()
	err := choice.each(func(e records.Entry, n, all int) error {
		if n%max(1, all/200) == 0 { // some 200 times in all
			show.At(n, all, "recorded calls replayed")
		}
		return res.take(cmd.Context(), s, e, config)
	})
	res.ShadowCalls = choice.skipped
	res.Recorded.sum()
	res.Candidate.sum()
	return err
}

// take asks what one record asked, and counts what came of it.
func (res *BacktestResult) take(ctx context.Context, s *lab.Strategy, e records.Entry, config pluginapi.Config) error {
	res.Total++
	if e.Err != nil {
		res.Unreadable++
		res.Findings = append(res.Findings, backtestFinding{replayFinding: findingOf(e, unreadable, e.Err.Error(), nil),
			Shards: []lab.Divergence{}})
		return nil
	}
	got, err := s.Backtest(ctx, e.Record, config)
	if err != nil {
		return err
	}
	counts := map[lab.Judgement]*int{lab.Agrees: &res.Same, lab.Disagrees: &res.Otherwise, lab.Fails: &res.Failed,
		lab.Mends:    &res.RecordedFailed,
		lab.BothFail: &res.BothFailed, lab.NotCompared: &res.NotCompared}
	*counts[got.Judgement]++
	f := backtestFinding{replayFinding: findingOf(e, got.Judgement.String(), got.Reason, nil), Shards: got.Divergences}
	if f.Shards == nil {
		f.Shards = []lab.Divergence{}
	}
	if len(got.RecordedStandbys)+len(got.CandidateStandbys) > 0 {
		f.Standbys = &standbyFinding{got.RecordedStandbys, got.CandidateStandbys}
	}
	if got.Judgement != lab.NotCompared {
		f.Verdict, f.Recorded = &got.Candidate.Verdict, &got.Recorded.Verdict
		res.Recorded.Price += got.RecordedPrice
		res.Candidate.Price += got.CandidatePrice
		res.Recorded.take(got.Recorded, got.RecordedImbalance)
		res.Candidate.take(got.Candidate, got.CandidateImbalance)
		if got.Candidate.Err != nil {
			f.Reason = orNull(got.Candidate.Err.Error())
		} else if got.Recorded.Err != nil {
			f.Reason = orNull(got.Recorded.Err.Error())
		}
	}
	if got.Judgement != lab.Agrees {
		res.Findings = append(res.Findings, f)
	}
	return nil
}

func (d *decidedFigures) take(a *lab.Answer, imbalance int) {
	d.Moves += len(a.Moves)
	for _, h := range a.Homes {
		if h.Node != "" {
			d.Homes++
		}
	}
	if a.Err != nil {
		d.Failures++
	}
	if a.Fuel >= 0 {
		d.fuel = append(d.fuel, a.Fuel)
	}
	if a.Elapsed > 0 { // of a module that was refused nobody has measured any
		d.time = append(d.time, a.Elapsed.Microseconds())
	}
	if a.Op == pluginapi.OpRebalance {
		d.StandbyMoves += len(a.Standbys)
		d.spread = append(d.spread, int64(imbalance))
	}
}

func (d *decidedFigures) sum() {
	pair := func(of []int64) *figurePair {
		if len(of) == 0 {
			return nil
		}
		slices.Sort(of)
		return &figurePair{percentile(of, 0.5), percentile(of, 0.99), of[len(of)-1]}
	}
	d.Fuel, d.TimeUs, d.Imbalance = pair(d.fuel), pair(d.time), pair(d.spread)
}

// exit gives the exit code.
func (res *BacktestResult) exit() error {
	switch {
	case res.Failed > 0:
		return command.ExitWith(exitVerdict)
	case res.NotCompared+res.Unreadable == res.Total:
		return command.ExitWith(command.ExitFailure)
	}
	return nil
}

func (res *BacktestResult) print(w io.Writer, name string) error {
	name = client.Printable(filepath.Base(name))
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s replayed with %s: %d the same, %d different", client.Printable(res.path),
		command.Counted(res.Total, "recorded call"), name, res.Same, res.Otherwise)
	for _, more := range []struct {
		n    int
		what string
	}{{res.Failed, "failed with " + name}, {res.RecordedFailed, "failed only in the recording"},
		{res.BothFailed, "failed in both"},
		{res.NotCompared, "not compared"}, {res.Unreadable, "unreadable"}} {
		if more.n > 0 {
			fmt.Fprintf(&b, ", %d %s", more.n, more.what)
		}
	}
	if res.ShadowCalls > 0 {
		fmt.Fprintf(&b, "; %s left out", command.Counted(res.ShadowCalls, "shadow call"))
	}
	b.WriteString("\n\n")
	if err := command.WriteText(w, b.String()); err != nil {
		return err
	}
	err := command.Table(w, func(row func(...string)) {
		row("", "RECORDED", name)
		a, c := &res.Recorded, &res.Candidate
		row("moves", fmt.Sprint(a.Moves), fmt.Sprint(c.Moves))
		if a.Price+c.Price > 0 {
			row("price of the moves", fmt.Sprintf("%.1f%%", 100*a.Price), fmt.Sprintf("%.1f%%", 100*c.Price))
		}
		if a.StandbyMoves+c.StandbyMoves > 0 {
			row("standby moves", fmt.Sprint(a.StandbyMoves), fmt.Sprint(c.StandbyMoves))
		}
		row("allocations", fmt.Sprint(a.Homes), fmt.Sprint(c.Homes))
		row("failed calls", fmt.Sprint(a.Failures), fmt.Sprint(c.Failures))
		row("fuel, median and p99", a.Fuel.text(units), c.Fuel.text(units))
		row("time, median and p99", a.TimeUs.text(micros), c.TimeUs.text(micros))
		plain := func(n *uint64) string { return fmt.Sprint(*n) }
		row("final imbalance, median and p99", a.Imbalance.text(plain), c.Imbalance.text(plain))
	})
	if err != nil {
		return err
	}
	return res.printFindings(w, name)
}

func (p *figurePair) text(of func(*uint64) string) string {
	if p == nil {
		return "-"
	}
	a, b := uint64(p.Median), uint64(p.P99)
	return of(&a) + ", " + of(&b)
}

const (
	mostBacktested = 10 // findings that are shown to people
	mostShards     = 8  // shards of each
)

func (res *BacktestResult) printFindings(w io.Writer, name string) error {
	// What the candidate fails at comes first, then what it decides otherwise.
	rank := func(f backtestFinding) int {
		order := []string{lab.Fails.String(), lab.Disagrees.String(), lab.Mends.String()}
		if i := slices.Index(order, f.Outcome); i >= 0 {
			return i
		}
		return len(order)
	}
	shown := slices.Clone(res.Findings)
	slices.SortStableFunc(shown, func(a, b backtestFinding) int { return cmp.Compare(rank(a), rank(b)) })
	var b strings.Builder
	for _, f := range shown[:min(len(shown), mostBacktested)] {
		b.WriteString(f.head())
		for _, s := range f.Shards[:min(len(f.Shards), mostShards)] {
			from := ""
			if s.From != "" {
				from = " on " + client.Printable(s.From)
			}
			fmt.Fprintf(&b, "  shard %d%s: recorded: %s; %s: %s\n", s.Shard, from, where(s.Recorded, f.Op), name,
				where(s.Candidate, f.Op))
		}
		if n := len(f.Shards) - mostShards; n > 0 {
			fmt.Fprintf(&b, "  and %s more\n", command.Counted(n, "shard"))
		}
		if f.Standbys != nil {
			f.Standbys.print(&b, name)
		}
	}
	if n := len(shown) - mostBacktested; n > 0 {
		fmt.Fprintf(&b, "\nand %d more: --json shows all\n", n)
	}
	return command.WriteText(w, b.String())
}

// where says in words where a decision sends a shard.
func where(t *lab.Target, op *string) string {
	allocate := op != nil && *op == pluginapi.OpAllocate.String()
	switch {
	case t == nil && allocate:
		return "nothing"
	case t == nil:
		return "stays"
	case t.Node == "" && allocate:
		return "no owner"
	case t.Node == "":
		return "to the node that allocate chooses"
	}
	return "to " + client.Printable(t.Node)
}
