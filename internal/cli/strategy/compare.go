package strategy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/simulator/trace"
	"github.com/droverhq/drover/internal/simulator/workload"
	"github.com/droverhq/drover/pluginapi"
)

// The picture has colours and room for this many.
const (
	mostCompared  = 6
	mostWorkloads = 24
)

// compareResult is what compare prints for machines.
type compareResult struct {
	Workloads  []comparedWorkload `json:"workloads"`
	Strategies []*contender       `json:"strategies"`      // by rank; those without one come last
	Next       *string            `json:"next"`            // the command that shadows the winner
	Why        string             `json:"why"`             // the figures that put it first, if any do
	Trace      *trace.Summary     `json:"trace,omitempty"` // nil without --trace

	traces string // their summaries, for people
	source string // what was played, for people
	advice string // the next step, for people
}

// comparedWorkload is one simulation that every strategy plays.
type comparedWorkload struct {
	Name   string `json:"name"`
	Nodes  int    `json:"nodes"` // at the start
	Shards int    `json:"shards"`
	Rounds int    `json:"rounds"`
}

// contender is a strategy with its configuration, and how it did.
type contender struct {
	Rank     *int        `json:"rank"`
	Strategy string      `json:"strategy"` // the argument
	Label    string      `json:"label"`    // unique among the contenders
	Digest   host.Digest `json:"digest"`
	judged               // the first call that failed
	// Total is null for a rejected module, as are those of Scores.
	Total  *workload.Score   `json:"total"`
	Scores []*workload.Score `json:"scores"` // by workload

	wasm     []byte
	settings string           // of --strategy-config
	config   pluginapi.Config // likewise; nil: that of the workload
	runs     []*lab.Run       // by workload
}

type compareFlags struct {
	simulateFlags
	scenarios          string
	workloads, configs []string
}

func newStrategyCompareCommand() *cobra.Command {
	f := compareFlags{simulateFlags: simulateFlags{callFlags: callFlags{repeat: 1}}}
	cmd := &cobra.Command{
		Use:   "compare STRATEGY STRATEGY...",
		Short: "Rank strategies on the same workloads or on a cluster's recorded load",
		Long: `Run two to six strategies on the same load, and rank them. A STRATEGY is a .wasm file or
builtin:NAME. Each is simulated separately: its moves are applied before its next call.

The load is one of:
  the default    ten generated workloads: zipf, sizes, bursts, hotspot, growth, a node that joins,
                 one that joins a type with two standbys,
                 and with callers that wait: a slow node, a failing node, and three types
  --workload     generated workloads of your choice (docs/strategies/simulate.md)
  --scenarios    the scenarios of a file that have a workload
  --trace        your own history, from a CSV file (docs/strategies/traces.md)
  --records      the load that a real cluster recorded in its leader's data_dir

Imbalance is the load of the fullest node divided by its fair share, or by the largest shard if that
is more. It is taken for traffic and for bytes, and the worse of the two is averaged over all rounds.
A workload with callers also has throughput and p99 latency (docs/strategies/simulate.md).

` + rankingRule + `

Exit codes:
  0  every strategy was ranked
  1  no records, no load, or another failure
  2  usage error, or invalid scenario or trace
  3  a module or its configuration was rejected
  4  a call failed, or a shard was left without an owner`,
		Example: "  drover strategy compare builtin:balanced mine.wasm --out compare.svg\n" +
			"  drover strategy compare builtin:leastshard builtin:balanced --records data --type counter\n" +
			"  drover strategy compare mine.wasm mine.wasm --strategy-config '2={\"threshold\":3}'",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 || len(args) > mostCompared {
				return fmt.Errorf("want 2 to %d strategies, each a .wasm file or %sNAME, got %d", mostCompared,
					builtinPrefix, len(args))
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			return completeBuiltins(cmd.Context(), nil, nil), cobra.ShellCompDirectiveDefault
		},
	}
	f.bind(cmd)
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		res, err := f.compare(cmd, args)
		if err != nil {
			return err
		}
		if f.out != "" {
			if err := writeFile("out", f.out, res.picture(f.out)); err != nil {
				return err
			}
		}
		return tell(cmd, *asJSON, res, "")
	}
	return cmd
}

func (f *compareFlags) bind(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.workloads, "workload", nil, "play this `workload`: "+workloadHelp()+"; repeatable")
	f.seed = flags.Int64("seed", 1, "seed of the generated workloads, also in --scenarios")
	flags.StringVar(&f.nodes, "nodes", "6", "number of nodes, or their `names`, such as a,b,c")
	flags.IntVar(&f.shards, "shards", 240, "number of shards; each strategy allocates them itself")
	flags.IntVar(&f.rounds, "rounds", 60, "number of rounds; a round stands for 2 seconds")
	flags.StringArrayVar(&f.events, "event", nil,
		"add an event to every workload, written as `'ROUND KIND NODE'`; repeatable")
	flags.StringVar(&f.scenarios, "scenarios", "", "play the scenarios of this `file` that have a workload")
	f.addRecordFlags(cmd)
	flags.StringArrayVar(&f.configs, "strategy-config", nil,
		"configuration of all strategies as a `JSON` object, or of the Nth as N=JSON; repeatable "+
			"(default: that of the scenario or the records)")
	f.addRuleFlags(cmd)
	f.addTraceFlags(cmd)
	flags.StringVar(&f.out, "out", "", "write the chart to this `file`: .svg or .html")
	flags.StringVar(&f.engine, "engine", host.Compiler.String(), "WebAssembly engine: compiler or interpreter")
	f.limits = limitFlags(cmd)
	flags.DurationVar(&f.budget, "budget", lab.Patience,
		"time limit per call; generous by default, so that machine load does not affect the result")
	completeWorkloads(cmd)
}

// compare checks the whole command line, then plays and ranks.
func (f *compareFlags) compare(cmd *cobra.Command, args []string) (*compareResult, error) {
	engine, limits, err := f.check(cmd)
	if err == nil {
		err = checkPicture(cmd, "out", f.out)
	}
	if err != nil {
		return nil, err
	}
	res := &compareResult{}
	if res.Strategies, err = f.contenders(cmd, args); err != nil {
		return nil, err
	}
	load, err := f.load(cmd)
	if err != nil {
		return nil, err
	}
	if res.Workloads, err = load.describe(); err != nil {
		return nil, err
	}
	rounds, played := 0, 0
	for _, w := range res.Workloads {
		rounds += w.Rounds * len(args)
	}
	progress := command.ProgressOf(cmd.ErrOrStderr())
	defer progress.End()
	watch := func(int, int) {
		if played++; played%max(1, rounds/200) == 0 {
			progress.At(played, rounds, "rounds")
		}
	}
	for _, c := range res.Strategies {
		s, err := compileForLab(cmd, c.Strategy, c.wasm, engine, limits)
		if err == nil {
			c.warnOfUnknownKeys(cmd, s)
			err = errors.Join(c.play(cmd.Context(), s, load.plays, watch),
				s.Close(context.WithoutCancel(cmd.Context())))
		}
		if err != nil && !c.refused(err) {
			return nil, err
		}
		c.score(len(load.plays))
	}
	if err := res.rank(); err != nil {
		return nil, command.WithHint(err, load.withoutLoad)
	}
	res.source, res.Trace, res.traces = load.source, f.summary, traceText(load.plays...)
	res.Why = res.why()
	res.advise(load)
	return res, nil
}

// contenders reads the modules and gives each its configuration and label.
func (f *compareFlags) contenders(cmd *cobra.Command, args []string) ([]*contender, error) {
	usage := command.UsageOf(cmd)
	all, bases := make([]*contender, len(args)), map[string]int{}
	for i, arg := range args {
		if info, err := os.Stat(filepath.Join(arg, "records")); err == nil && info.IsDir() {
			return nil, usage("%s is a data_dir, not a strategy: write --records %s", arg, arg)
		}
		wasm, err := readModule(arg)
		if err != nil {
			return nil, err
		}
		all[i] = &contender{Strategy: arg, Label: filepath.Base(arg), Digest: host.DigestOf(wasm), wasm: wasm}
		bases[all[i].Label]++
	}
	for _, text := range f.configs {
		from, to := 0, len(all)
		if number, rest, ok := strings.Cut(text, "="); ok && !strings.Contains(number, "{") {
			n, err := strconv.Atoi(number)
			if err != nil || n < 1 || n > len(all) {
				return nil, usage("--strategy-config %q: want JSON or N=JSON, where N is between 1 and %d", text,
					len(all))
			}
			from, to, text = n-1, n, rest
		}
		config, err := strategyConfig(text)
		if err != nil {
			return nil, err
		}
		for i, c := range all[from:to] {
			if c.settings != "" {
				return nil, usage("--strategy-config: strategy %d has two configurations; give each one N=JSON",
					from+i+1)
			}
			c.settings, c.config = text, config
		}
	}
	for i, c := range all {
		if bases[c.Label] > 1 {
			c.Label += fmt.Sprintf(" #%d", i+1)
		}
	}
	return all, nil
}

// warnOfUnknownKeys names the keys of a configuration that the strategy would ignore.
func (c *contender) warnOfUnknownKeys(cmd *cobra.Command, s *lab.Strategy) {
	if c.settings == "" {
		return
	}
	if d, err := s.Describe(cmd.Context()); err == nil { // a module need not describe itself
		for _, f := range host.UnknownKeys(d, c.config) {
			fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning:", client.Printable(c.Label+": "+f.Message))
		}
	}
}

// play runs every workload. It returns the refusal of a configuration as an error, like that of a module.
func (c *contender) play(ctx context.Context, s *lab.Strategy, plays []*scenario.Scenario,
	watch func(int, int)) error {
	for _, shared := range plays {
		play := *shared
		if c.settings != "" {
			snap, err := play.Cluster.Snapshot()
			if err != nil {
				return err
			}
			snap.Config = c.config
			play.Cluster = lab.FromSnapshot(snap)
		}
		for i := range play.Steps {
			play.Steps[i].Play.Watch = watch
		}
		run, err := play.Play(ctx, s)
		if err != nil {
			return command.WithHint(err,
				"see --event, or the events of the scenario: docs/strategies/scenarios.md says what each needs")
		}
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if failed := run.Failed(); failed != nil && failed.Verdict == host.VerdictRefused {
			return failed.Err
		} else if failed != nil && c.Error == nil {
			c.Verdict, c.Error = failed.Verdict, new(fmt.Sprintf("%s: %s: %v", play.Name, failed.Op, failed.Err))
		}
		c.runs = append(c.runs, run)
	}
	return nil
}

// score sums up the runs.
func (c *contender) score(workloads int) {
	c.Scores = make([]*workload.Score, workloads)
	if c.Verdict == host.VerdictRefused {
		return
	}
	for i, run := range c.runs {
		c.Scores[i] = new(workload.ScoreOf(run))
	}
	c.Total = new(workload.ScoreOf(c.runs...))
	if c.Error == nil && c.Total.Unowned > 0 {
		c.Error = new(fmt.Sprintf("allocate left up to %s without an owner",
			command.Counted(c.Total.Unowned, "shard")))
	}
}

// rank sorts the strategies. It fails if there was no load to judge them by.
func (r *compareResult) rank() error {
	var byWorkload [][]*workload.Score
	var totals []*workload.Score
	for _, c := range r.Strategies {
		byWorkload, totals = append(byWorkload, c.Scores), append(totals, c.Total)
	}
	workload.SetCosts(byWorkload, totals)
	scores := make([]workload.Score, len(r.Strategies))
	for i, c := range r.Strategies {
		if c.Total != nil {
			scores[i] = *c.Total
		}
	}
	for i, rank := range workload.Rank(scores) {
		if c := r.Strategies[i]; rank > 0 {
			c.Rank = &rank
		} else if c.Error == nil {
			return errors.New("no node has any traffic or state, so there is nothing to compare")
		}
	}
	order := func(c *contender) int {
		if c.Rank == nil {
			return len(scores) + 1
		}
		return *c.Rank
	}
	slices.SortStableFunc(r.Strategies, func(a, b *contender) int { return order(a) - order(b) })
	return nil
}

// advise names the next step: to shadow the winner, unless the recorded cluster already runs it.
func (r *compareResult) advise(load *comparedLoad) {
	winner := r.Strategies[0]
	if winner.Rank == nil {
		r.advice = "No strategy was ranked. Fix the errors above; docs/strategies/failures.md explains them."
		return
	}
	for _, c := range r.Strategies {
		if c.Rank != nil && *c.Rank == 1 && c.settings == "" &&
			(c.Digest == load.active || strings.HasPrefix(c.Strategy, builtinPrefix) && c.Strategy == load.activeName) {
			r.advice = c.Label + " ranks first, and it made the last recorded call. There is nothing to change."
			return
		}
	}
	next := "drover strategy shadow " + shellWord(load.typ) + " " + shellWord(winner.Strategy)
	if winner.settings != "" {
		next += " --strategy-config " + shellWord(winner.settings)
	}
	verdict := " ranks first."
	if second := r.Strategies[1]; second.Rank != nil && *second.Rank == 1 {
		verdict = " ties with " + second.Label + "."
	}
	r.Next = &next
	r.advice = winner.Label + verdict + " Next, run it as a shadow, which moves nothing:\n  " + next
}

// shellWord quotes a word for a POSIX shell, if it needs that.
func shellWord(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./:"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

func (r *compareResult) exit() error {
	switch {
	case slices.ContainsFunc(r.Strategies, func(c *contender) bool { return c.Verdict == host.VerdictRefused }):
		return command.ExitWith(exitRefused)
	case slices.ContainsFunc(r.Strategies, func(c *contender) bool { return c.Rank == nil }):
		return command.ExitWith(exitVerdict)
	}
	return nil
}
