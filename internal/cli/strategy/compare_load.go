package strategy

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/simulator/workload"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
)

// comparedLoad is what every strategy of a comparison plays.
type comparedLoad struct {
	plays       []*scenario.Scenario
	source      string // where they come from, for people
	withoutLoad string // the hint if they turn out to have no load

	typ        string      // for the command that shadows the winner
	active     host.Digest // the strategy of the last recorded call
	activeName string
}

// withStandbys is the default workload with standbys.
const withStandbys = "zipf standby=2"

// anyType stands for the type in a command if the load was not recorded.
const anyType = "TYPE"

// load returns the load that the flags name, and refuses the flags of another kind of load.
func (f *compareFlags) load(cmd *cobra.Command) (*comparedLoad, error) {
	usage, changed := command.UsageOf(cmd), cmd.Flags().Changed
	if err := checkRecordFlags(cmd); err != nil {
		return nil, err
	}
	for _, name := range []string{"trace", "workload", "nodes", "shards", "rounds", "event"} {
		if changed("scenarios") && changed(name) {
			return nil, usage("--%s does not go with --scenarios, which defines the cluster and its load", name)
		}
	}
	if err := checkTraceFlags(cmd); err != nil {
		return nil, err
	}
	if *f.seed < 0 || *f.seed > math.MaxUint32 {
		return nil, usage("--seed %d: between 0 and %d", *f.seed, uint32(math.MaxUint32))
	}
	source := f.generated
	switch {
	case changed("records"):
		source = f.recorded
	case changed("scenarios"):
		source = f.ofScenarios
	case changed("trace"):
		source = f.traced
	}
	load, err := source(cmd)
	if err != nil {
		return nil, err
	}
	return load, cmp.Or(f.applyRules(cmd, load.plays...), f.applyTraffic(cmd, load.plays...))
}

// generated makes a scenario of each --workload, or the default ones.
func (f *compareFlags) generated(cmd *cobra.Command) (*comparedLoad, error) {
	usage := command.UsageOf(cmd)
	if len(f.workloads) > mostWorkloads {
		return nil, usage("--workload is given %d times: at most %d", len(f.workloads), mostWorkloads)
	}
	texts := f.workloads
	if len(texts) == 0 {
		texts = []string{"zipf", "sizes", "bursts", "hotspot", "growth", "skewed", "sticky", "waiting", "types",
			withStandbys}
	}
	load := &comparedLoad{typ: anyType, withoutLoad: "give the cluster nodes and shards, and the workload a rate"}
	for _, text := range texts {
		flags := f.simulateFlags
		if flags.workload = text; len(flags.events) == 0 {
			flags.events = []string{"none"}
		}
		play, err := flags.ofFlags(cmd)
		if err != nil {
			return nil, err
		}
		play.Name, load.plays = text, append(load.plays, play)
	}
	nodes := load.plays[0].Cluster.Nodes()
	if len(f.workloads) == 0 && len(f.events) == 0 {
		addDefaultEvents(load.plays, nodes, f.rounds)
	}
	load.source = fmt.Sprintf("%s of %s on %s and %s, seed %d", command.Counted(len(texts), "workload"),
		command.Counted(f.rounds, "round"), command.Counted(len(nodes), "node"), command.Counted(f.shards, "shard"),
		*f.seed)
	return load, nil
}

// addDefaultEvents lets a node join, become slow and fail, each in one of the default workloads.
func addDefaultEvents(plays []*scenario.Scenario, nodes []string, rounds int) {
	events := map[string]lab.Event{"skewed": {Round: rounds/2 + 1, Kind: lab.Join, Node: newNodeName(nodes)}}
	events[withStandbys] = events["skewed"]
	if len(nodes) > 0 {
		events["sticky"] = lab.Event{Round: rounds/4 + 1, Kind: lab.Slow, Node: nodes[0], Factor: 4}
		events["waiting"] = lab.Event{Round: rounds/4 + 1, Kind: lab.Fail, Node: nodes[0], Share: 0.5}
	}
	for _, play := range plays {
		if e, ok := events[play.Name]; ok {
			play.Name, play.Steps[0].Play.Events = play.Name+"+"+e.Kind.String(), []lab.Event{e}
		}
	}
}

func (f *compareFlags) ofScenarios(cmd *cobra.Command) (*comparedLoad, error) {
	all, err := scenariosToPlay(f.scenarios, scenario.WithSeed(uint32(*f.seed)))
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s *scenario.Scenario) bool { return !hasWorkload(s) })
	if len(all) == 0 {
		return nil, command.UsageError(fmt.Errorf("%s: no scenario has a workload", f.scenarios),
			`add workload = "zipf" to a play; docs/strategies/simulate.md has the others`)
	}
	if len(all) > mostWorkloads {
		return nil, command.UsageOf(cmd)("%s has %d scenarios with a workload: at most %d", f.scenarios, len(all),
			mostWorkloads)
	}
	source := fmt.Sprintf("%s of %s", command.Counted(len(all), "scenario"), f.scenarios)
	if cmd.Flags().Changed("seed") {
		source += fmt.Sprintf(", seed %d", *f.seed)
	}
	return &comparedLoad{plays: all, typ: anyType, withoutLoad: "give the scenarios nodes, shards and a rate",
		source: source}, nil
}

func (f *compareFlags) traced(cmd *cobra.Command) (*comparedLoad, error) {
	play, err := f.ofTrace(cmd)
	if err != nil {
		return nil, err
	}
	play.Name = "trace"
	return &comparedLoad{plays: []*scenario.Scenario{play}, typ: anyType,
		withoutLoad: "give the cluster nodes, and the trace counts above 0",
		source: fmt.Sprintf("%s in %s on %s and %s", f.trace, command.Counted(f.summary.Rounds, "round"),
			command.Counted(len(play.Cluster.Nodes()), "node"), command.Counted(f.summary.Shards, "shard"))}, nil
}

const hintRecords = "only the leader records calls: run traffic for a minute, and name the leader's data_dir " +
	"('drover cluster leader')"

// recordedCalls reads the last rebalance calls of the type that the flags name, or of the only type.
func (f *simulateFlags) recordedCalls(cmd *cobra.Command) (typ string, calls []host.Record, err error) {
	choice := &f.records
	if err := choice.check(cmd, choice.path); err != nil {
		return "", nil, err
	}
	byType, skipped := map[string][]host.Record{}, 0
	err = records.Read(choice.path, func(e records.Entry) error {
		switch r := e.Record; {
		case e.Err != nil:
			skipped++
		case r.Op != pluginapi.OpRebalance || r.Shadow || r.Partial:
		case r.Input == nil:
			skipped++
		default:
			calls := append(byType[r.Type], host.Record{Strategy: r.Strategy, Digest: r.Digest, Started: r.Started,
				Input: bytes.Clone(r.Input)})
			byType[r.Type] = calls[max(0, len(calls)-choice.last):]
		}
		return nil
	})
	if err != nil {
		return "", nil, command.WithHint(err, "--records names a node's data_dir, or a file that "+
			"'drover strategy replay DATA_DIR --export FILE' wrote")
	}
	if skipped > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: skipped %s without a readable input\n",
			command.Counted(skipped, "record"))
	}
	types := slices.Sorted(maps.Keys(byType))
	switch typ = choice.typ; {
	case len(types) == 0:
		return "", nil, command.WithHint(fmt.Errorf("%s: no record of a rebalance call", choice.path), hintRecords)
	case typ == "" && len(types) == 1:
		typ = types[0]
	case byType[typ] == nil:
		return "", nil, command.UsageOf(cmd)("--type must name one of the types recorded in %s: %s", choice.path,
			printable(strings.Join(types, ", ")))
	}
	return typ, byType[typ], nil
}

// unsized counts the shards of an input that have entities, and those of them that have 0 bytes. Nodes that report
// averages also count unflushed data, so there 0 bytes is true.
func unsized(input []byte) (empty, active int) {
	in, err := pluginapi.DecodeInput(input)
	if err != nil || in.Snapshot.Load.Bytes == nil || in.Snapshot.Load.RateSlow != nil {
		return 0, 0
	}
	for shard, n := range in.Snapshot.Load.Entities {
		if n != 0 && n != pluginapi.UnknownLoad {
			if active++; in.Snapshot.Load.Bytes[shard] == 0 {
				empty++
			}
		}
	}
	return empty, active
}

// withoutBytes keeps sizes out of the score. The strategies still see them, as they would on a node.
func withoutBytes(load workload.Func) workload.Func {
	return func(round int) (actual, reported pluginapi.ShardLoads) {
		actual, reported = load(round)
		actual.Bytes = nil
		return actual, reported
	}
}

// recorded makes a scenario of recorded calls.
func (f *simulateFlags) recorded(cmd *cobra.Command) (*comparedLoad, error) {
	typ, calls, err := f.recordedCalls(cmd)
	if err != nil {
		return nil, err
	}
	inputs := make([][]byte, len(calls))
	for i := range calls {
		inputs[i] = calls[i].Input
	}
	cluster, options, err := workload.Recorded(inputs)
	if err != nil {
		return nil, command.WithHint(fmt.Errorf("%s: %w", f.records.path, err),
			"--last N plays only the newest calls")
	}
	if err := f.varyRecorded(cmd, cluster, &options); err != nil {
		return nil, err
	}
	newest := &calls[len(calls)-1]
	// In a small cluster, the few shards that happen to have a size would decide the ranking.
	if empty, active := unsized(newest.Input); 4*empty > active {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: ranking by traffic only: %d of %d shards with entities "+
			"were recorded with 0 bytes, because older nodes count only flushed data\n", empty, active)
		options.Workload = withoutBytes(options.Workload)
	}
	return &comparedLoad{
		plays: []*scenario.Scenario{{Name: typ, Cluster: cluster,
			Steps: []scenario.Step{{Op: scenario.Play, Play: options}}}},
		source: fmt.Sprintf("%s of type %s from %s, recorded over %s until %s",
			command.Counted(options.Rounds, "rebalance call"), typ, f.records.path,
			newest.Started.Sub(calls[0].Started).Round(time.Second), newest.Started.UTC().Format(time.RFC3339)),
		withoutLoad: hintRecords, typ: typ, active: newest.Digest, activeName: newest.Strategy,
	}, nil
}

func (l *comparedLoad) describe() ([]comparedWorkload, error) {
	all := make([]comparedWorkload, len(l.plays))
	for i, play := range l.plays {
		s, err := play.Cluster.Snapshot()
		if err != nil {
			return nil, err
		}
		all[i] = comparedWorkload{Name: play.Name, Nodes: len(s.Nodes), Shards: len(s.Owners)}
		for _, step := range play.Steps {
			if step.Play.Workload != nil {
				all[i].Rounds += cmp.Or(step.Play.Rounds, defaultRounds)
			}
		}
	}
	return all, nil
}
