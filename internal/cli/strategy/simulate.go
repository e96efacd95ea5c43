package strategy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/simulator/trace"
	"github.com/droverhq/drover/internal/simulator/workload"
)

// defaultRounds is the length of a simulation that names none.
const defaultRounds = 100

// simulateResult is what simulate prints for machines.
type simulateResult struct {
	judged             // the first call that failed
	Digest host.Digest `json:"digest"`
	Shards int         `json:"shards"`
	*lab.Run
	Load  *workload.Score `json:"load,omitempty"`  // nil without a workload
	Trace *trace.Summary  `json:"trace,omitempty"` // nil without --trace
	callLog

	traces string // their summaries, for people
	first  uint32 // what the file calls the first shard
}

// simulateFlags are those of a cluster that is in no file; their names are those of keys of a scenario, but for event.
type simulateFlags struct {
	callFlags
	ruleFlags
	traceFlags
	records                 recordChoice
	nodes, allOn, workload  string
	shards, rounds, handoff int
	random                  int64
	seed                    *int64 // of a workload that names none
	even                    bool
	events                  []string

	scenario, settings, out string
	log                     bool
	saveRounds              []int
}

func newStrategySimulateCommand() *cobra.Command {
	f := simulateFlags{callFlags: callFlags{repeat: 1}}
	cmd := &cobra.Command{
		Use:   "simulate FILE|builtin:NAME [SCENARIO.toml]",
		Short: "Simulate a strategy as nodes join, leave and crash",
		Long: `Simulate a strategy as nodes join, leave and crash, and chart the shards per node over time. Each
round applies its events, allocates the shards that have no owner, and calls the strategy to
rebalance. The simulation stops when nothing changes any more. A strategy that keeps a memo may be
waiting, so it plays all rounds.

Define the cluster and its events with flags or with a scenario file (docs/strategies/scenarios.md),
whose expectations are ignored. An event is 'ROUND KIND [NODE]', followed by any of the attributes
that it can have in a scenario:

  --event '5 join d zone=z1 weight=200' --event '20 crash a' --event '30 demand rate=500 shards=0-9'

By default, one node joins, one crashes and one leaves. Use --event none for no events.

With --workload, the shards have traffic and state, all rounds are played, and the output adds the
imbalance of both, the bytes copied and the moves that were undone. A workload is a preset, followed
by any keys to change (docs/strategies/simulate.md):

  --workload zipf    --workload 'hotspot seed=7 rate=5000 standby=1'

If the workload has callers, they wait for their replies and nodes have a service rate. The output
then adds throughput and p99 latency, and nodes can be slow or fail (docs/strategies/simulate.md):

  --workload waiting --event '10 slow a factor=4' --event '30 fail b share=0.5'

With --trace, the load is your own history: a CSV file with a time and an entity ID or a shard, and
optionally counts and bytes. There are no default events. The output adds the busiest keys, so that
you can see the skew of a key separator before you choose it (docs/strategies/traces.md):

  --trace orders.csv --key-separator :

With --records, the cluster and its load are those that a leader recorded in its data_dir. --nodes
and --event then show the same load on a changed cluster (docs/strategies/compare.md):

  --records data --nodes 8 --event '20 crash a'

Exit codes:
  0  success, even if the strategy never converges (the output reports this)
  1  other failure
  2  usage error, or invalid scenario or trace
  3  module rejected
  4  a call failed`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 1 || len(args) > 2 {
				return fmt.Errorf("want one strategy, a .wasm file or %sNAME, and a scenario file or none, got %d arguments", builtinPrefix, len(args))
			}
			return nil
		},
	}
	completeStrategyAndFiles(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.nodes, "nodes", "3", "number of nodes, or their `names`, such as a,b,c")
	flags.IntVar(&f.shards, "shards", 100,
		"number of shards; they start without an owner unless you set --all-on, --even or --random")
	flags.StringVar(&f.allOn, "all-on", "", "start with all shards on this `node`")
	flags.BoolVar(&f.even, "even", false, "start with the shards assigned round-robin")
	flags.Int64Var(&f.random, "random", 0, "start with the shards assigned randomly, using this `seed`")
	flags.StringArrayVar(&f.events, "event", nil, "add an event, written as `'ROUND KIND NODE'`; repeatable")
	flags.StringVar(&f.workload, "workload", "", "play this `workload`: "+workloadHelp())
	flags.IntVar(&f.rounds, "rounds", defaultRounds, "maximum number of rounds")
	flags.IntVar(&f.handoff, "handoff", 0, "number of rounds that a handoff takes")
	flags.StringVar(&f.scenario, "scenario", "", "`name` of the scenario, if the file has several")
	flags.StringVar(&f.settings, "strategy-config", "",
		"strategy configuration as a `JSON` object, like [type.config]; merged over the scenario's configuration")
	flags.StringVar(&f.out, "out", "",
		"write the chart to this `file`: .svg, or .html to include the figures for each round")
	flags.StringVar(&f.engine, "engine", host.Compiler.String(), "WebAssembly engine: compiler or interpreter")
	flags.BoolVar(&f.log, "log", false, "print all that the strategy has logged, not only the last lines")
	flags.IntSliceVar(&f.saveRounds, "save-round", nil,
		"write the strategy's inputs of this `round` to round-N-OP.cbor, for strategy run and profile; repeatable")
	f.addRuleFlags(cmd)
	f.addTraceFlags(cmd)
	f.addRecordFlags(cmd)
	f.limits = limitFlags(cmd)
	flags.DurationVar(&f.budget, "budget", lab.Patience,
		"time limit per call; generous by default, so that machine load does not affect the result")
	asJSON := command.JSONFlag(cmd)
	if err := cmd.RegisterFlagCompletionFunc("scenario", completeScenarios); err != nil {
		panic(err) // the flag is there
	}
	completeWorkloads(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		engine, limits, err := f.check(cmd)
		if err == nil {
			err = checkPicture(cmd, "out", f.out)
		}
		if err != nil {
			return err
		}
		play, err := f.play(cmd, args[1:])
		if err != nil {
			return err
		}
		wasm, err := readModule(args[0])
		if err != nil {
			return err
		}
		// of a refused module
		none := &lab.Run{Strategy: args[0], Start: []lab.NodeShare{}, Rounds: []lab.Round{}, Cycles: []lab.Cycle{}}
		res := &simulateResult{Digest: host.DigestOf(wasm), Run: none, first: play.First, Trace: f.summary,
			traces: traceText(play), callLog: callLog{all: f.log, save: f.saveRounds, latest: map[logEntry]int{}}}
		s, err := compileForLab(cmd, args[0], wasm, engine, limits)
		if err == nil {
			err = errors.Join(res.run(cmd, s, play), s.Close(context.WithoutCancel(cmd.Context())))
		} else if res.refused(err) {
			err = nil
		}
		if err != nil {
			return err
		}
		res.explainFuel(cmd.Context(), wasm, limits, res.outOfFuel)
		if res.Verdict != host.VerdictRefused {
			if err := res.writeInputs(len(res.Rounds)); err != nil {
				return err
			}
		}
		if f.out != "" && res.Verdict != host.VerdictRefused {
			if err := writeFile("out", f.out, res.picture(f.out, args[0], play.Name)); err != nil {
				return err
			}
		}
		return tell(cmd, *asJSON, res, args[0])
	}
	return cmd
}

// completeScenarios lists the scenarios of the file that is named already.
func completeScenarios(_ *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if len(args) == 2 {
		all, err := scenario.Load(args[1], scenario.ToPlay)
		for _, s := range all {
			names = append(names, s.Name)
		}
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// play returns the scenario that is to be played: one of a file, or that of the flags.
func (f *simulateFlags) play(cmd *cobra.Command, files []string) (*scenario.Scenario, error) {
	settings, err := strategyConfig(f.settings)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkRecordFlags(cmd), checkTraceFlags(cmd)); err != nil {
		return nil, err
	}
	var s *scenario.Scenario
	switch {
	case len(files) > 0:
		s, err = f.ofFile(cmd, files[0])
	case cmd.Flags().Changed("records"):
		s, err = f.ofRecords(cmd)
	case cmd.Flags().Changed("trace"):
		s, err = f.ofTrace(cmd)
	default:
		s, err = f.ofFlags(cmd)
	}
	if err != nil {
		return nil, err
	}
	s.Cluster.Configure(settings)
	return s, cmp.Or(f.applyRules(cmd, s), f.applyTraffic(cmd, s))
}

// ofFile reads a scenario file and picks one scenario of it.
func (f *simulateFlags) ofFile(cmd *cobra.Command, file string) (*scenario.Scenario, error) {
	usage := command.UsageOf(cmd)
	for _, name := range []string{"nodes", "shards", "all-on", "even", "random", "event", "rounds", "handoff",
		"workload", "trace", "records"} {
		if cmd.Flags().Changed(name) {
			return nil, usage("--%s is for a cluster without a scenario file: %s defines the cluster and its "+
				"events", name, file)
		}
	}
	all, err := scenariosToPlay(file)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, s := range all {
		if s.Name == f.scenario || f.scenario == "" && len(all) == 1 {
			return s, nil
		}
		names = append(names, "  "+s.Name)
	}
	list := strings.Join(names, "\n")
	if f.scenario != "" {
		return nil, usage("--scenario %q: %s has no such scenario; it has:\n%s", f.scenario, file, list)
	}
	return nil, usage("%s has %d scenarios; name one with --scenario:\n%s", file, len(all), list)
}

// scenariosToPlay reads a file whose expectations do not matter.
func scenariosToPlay(file string, options ...scenario.Option) ([]*scenario.Scenario, error) {
	all, err := scenario.Load(file, append(options, scenario.ToPlay)...)
	if wrong, ok := errors.AsType[scenario.Errors](err); ok {
		return nil, command.UsageError(wrong, "docs/strategies/scenarios.md has every key")
	} else if err != nil {
		return nil, command.WithHint(err,
			"name a file with scenarios; docs/strategies/scenarios.md says how to write one")
	}
	return all, nil
}

// ofFlags makes a scenario of the flags, by the rules of a file.
func (f *simulateFlags) ofFlags(cmd *cobra.Command) (*scenario.Scenario, error) {
	usage := command.UsageOf(cmd)
	if f.scenario != "" {
		return nil, usage("--scenario %q: also name the scenario file", f.scenario)
	}
	tree := map[string]any{"op": "play", "shards": int64(f.shards), "rounds": int64(f.rounds),
		"handoff": int64(f.handoff), "nodes": textList(f.nodes)}
	if n, err := strconv.ParseInt(f.nodes, 10, 64); err == nil {
		tree["nodes"] = n
	}
	for name, value := range map[string]any{"all-on": f.allOn, "even": f.even, "random": f.random} {
		if cmd.Flags().Changed(name) {
			tree[strings.ReplaceAll(name, "-", "_")] = value
		}
	}
	if cmd.Flags().Changed("workload") || f.workload != "" {
		table, err := parseWorkload(f.workload, f.seed)
		if err != nil {
			return nil, usage("--workload %q: %w", f.workload, err)
		}
		tree["workload"], tree["limits"] = table, map[string]any{"moves": int64(defaultMoveLimit)}
	}
	events := []any{}
	for _, text := range f.events {
		if text == "none" && len(f.events) == 1 {
			break
		}
		e, err := parseEvent(text)
		if err != nil {
			return nil, usage("--event %q: %w", text, err)
		}
		events = append(events, e)
	}
	tree["events"] = events
	s, err := scenario.FromTree("flags", tree)
	if wrong, ok := errors.AsType[scenario.Errors](err); ok {
		lines := make([]string, len(wrong))
		for i, e := range wrong {
			flag, key, _ := strings.Cut(e.Key, ".")
			var n int
			if _, err := fmt.Sscanf(flag, "events[%d]", &n); err == nil {
				lines[i] = fmt.Sprintf("--event %q: %s: %s", f.events[n], cmp.Or(key, "event"), e.Message)
			} else if flag == "workload" {
				lines[i] = fmt.Sprintf("--workload %q: %s: %s", f.workload, key, e.Message)
			} else {
				lines[i] = "--" + strings.ReplaceAll(e.Key, "_", "-") + ": " + e.Message
			}
		}
		return nil, usage("%s", strings.Join(lines, "\n"))
	} else if err != nil {
		return nil, err
	}
	if s.Name = ""; len(f.events) == 0 {
		s.Steps[0].Play.Events = usualEvents(s.Cluster.Nodes(), f.rounds)
	}
	return s, nil
}

// usualEvents lets a node come, one crash and one leave, as far as there are nodes and rounds.
func usualEvents(nodes []string, rounds int) []lab.Event {
	n := len(nodes)
	events := []lab.Event{{Round: 5, Kind: lab.Join, Node: newNodeName(nodes)}}
	if n > 0 {
		events = append(events, lab.Event{Round: 20, Kind: lab.Crash, Node: nodes[0]})
	}
	if n > 1 {
		events = append(events, lab.Event{Round: 35, Kind: lab.Leave, Node: nodes[1]})
	}
	return slices.DeleteFunc(events, func(e lab.Event) bool { return e.Round > rounds })
}

// newNodeName returns a name for a node that joins.
func newNodeName(nodes []string) string {
	name := lab.NewCluster(len(nodes)+1, 0).Nodes()[len(nodes)]
	for slices.Contains(nodes, name) {
		name += "2"
	}
	return name
}

// parseEvent reads 'ROUND KIND NODE KEY=VALUE…' as a scenario file has it; what it means is for package scenario to
// judge.
func parseEvent(text string) (map[string]any, error) {
	words := strings.Fields(text)
	if len(words) < 2 {
		return nil, errors.New("want 'ROUND KIND NODE', such as '5 join d'")
	}
	round, err := strconv.ParseInt(words[0], 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%q is not a round number: want 'ROUND KIND NODE', such as '5 join d'", words[0])
	}
	e := map[string]any{"round": round, "kind": words[1]}
	for i, word := range words[2:] {
		key, value, ok := strings.Cut(word, "=")
		if !ok && i == 0 {
			key, value, ok = "node", word, true
		}
		if _, twice := e[key]; !ok || twice {
			return nil, fmt.Errorf("%q: want KEY=VALUE, each key once", word)
		}
		switch key {
		case "rate", "weight":
			e[key], err = strconv.ParseInt(value, 10, 64)
		case "shards":
			e[key], err = shardRanges(value)
		case "factor", "share":
			if e[key], err = strconv.ParseFloat(value, 64); err != nil {
				return nil, fmt.Errorf("%s: %q is not a number", key, value)
			}
		case "roles":
			e[key] = textList(value)
		default:
			e[key] = value
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %q is not an integer", key, value)
		}
	}
	return e, nil
}

func textList(text string) (list []any) {
	for word := range strings.SplitSeq(text, ",") {
		list = append(list, word)
	}
	return list
}

// shardRanges reads such as 0-9,12.
func shardRanges(text string) (list []any, err error) {
	for part := range strings.SplitSeq(text, ",") {
		low, high, isRange := strings.Cut(part, "-")
		if !isRange {
			high = low
		}
		from, err1 := strconv.ParseUint(low, 10, 32)
		to, err2 := strconv.ParseUint(high, 10, 32)
		if err := errors.Join(err1, err2); err != nil {
			return nil, err
		}
		if to >= snapshotfile.MostShards { // there is none; do not list what is below it
			from = to
		}
		for shard := from; shard <= to; shard++ {
			list = append(list, int64(shard))
		}
	}
	return list, nil
}

// run plays the scenario.
func (r *simulateResult) run(cmd *cobra.Command, s *lab.Strategy, play *scenario.Scenario) error {
	p := command.ProgressOf(cmd.ErrOrStderr())
	defer p.End()
	s.OnCall(r.observe)
	run, err := lab.Begin(s, play.Cluster)
	for i := 0; err == nil && i < len(play.Steps); i++ { // one by one, to know the round of each call
		one, before := *play, len(run.Rounds)
		one.Cluster, one.Steps, r.round = run.End, play.Steps[i:i+1], before+1
		one.Steps[0].Play.MemoQuiet = math.MaxInt // all rounds, so that the user can always ask for more
		one.Steps[0].Play.Watch = func(round, most int) {
			r.round = before + round
			p.At(round, most, "rounds")
		}
		var next *lab.Run
		next, err = one.Play(cmd.Context(), s)
		if err == nil {
			run.Then(next)
		}
	}
	if err != nil {
		return command.WithHint(err,
			"see --event, or the events of the scenario: docs/strategies/scenarios.md says what each needs")
	}
	failed := run.Failed()
	if failed != nil && r.refused(failed.Err) { // of the configuration
		return nil
	}
	if failed != nil {
		text := failed.Err.Error()
		r.Verdict, r.Error = failed.Verdict, &text
	}
	end, err := run.End.Snapshot()
	if err != nil {
		return err
	}
	r.Run, r.Shards = run, len(end.Owners)
	if hasWorkload(play) {
		r.Load = new(workload.ScoreOf(run))
	}
	return nil
}
