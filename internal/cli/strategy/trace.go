package strategy

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/simulator/trace"
	"github.com/droverhq/drover/internal/simulator/workload"
)

// traceFlags are those of simulate and compare that play a CSV file.
type traceFlags struct {
	trace, keySeparator string
	columns             map[string]string
	metrics             []string
	traffic             string // applies to any load

	summary *trace.Summary // once the file has been read
}

const hintTrace = "docs/strategies/traces.md describes the file, and --trace-columns names its columns"

func (f *traceFlags) addTraceFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.trace, "trace", "",
		"play the traffic in this CSV `file`, or - for standard input; a trace longer than --rounds (here 3600 by "+
			"default) is played faster")
	flags.StringVar(&f.keySeparator, "key-separator", "",
		"place the entities of the trace by the part of their ID before this `text`")
	flags.StringToStringVar(&f.columns, "trace-columns", nil,
		"the trace's `names` for time, date, entity, shard, count or bytes, such as time=when,entity=user")
	flags.StringSliceVar(&f.metrics, "trace-metrics", nil, "the trace's `columns` that are metrics, such as cpu,heap")
	flags.StringVar(&f.traffic, "traffic", "", "judge traffic by the metric of this `name`, or by messages "+
		"(default: the load's first metric other than connections and sent)")
	flags.Lookup("trace-columns").DefValue = "" // help would say []
}

// checkTraceFlags refuses flags that need a trace without one, and another load beside it.
func checkTraceFlags(cmd *cobra.Command) error {
	usage, changed := command.UsageOf(cmd), cmd.Flags().Changed
	for _, name := range []string{"key-separator", "trace-columns", "trace-metrics"} {
		if changed(name) && !changed("trace") {
			return usage("--%s says how to read a trace: add --trace FILE", name)
		}
	}
	for _, name := range []string{"workload", "seed"} {
		if changed(name) && changed("trace") {
			return usage("--%s does not go with --trace, which defines the load", name)
		}
	}
	return nil
}

// ofTrace makes a scenario of the trace, on the cluster of the flags.
func (f *simulateFlags) ofTrace(cmd *cobra.Command) (*scenario.Scenario, error) {
	flags, changed := *f, cmd.Flags().Changed
	if flags.workload = workload.DefaultPreset; len(f.events) == 0 {
		flags.events = []string{"none"}
	}
	if !changed("rounds") {
		flags.rounds = trace.DefaultRounds
	}
	if _, err := flags.ofFlags(cmd); err != nil { // before a long file is read
		return nil, err
	}
	o := trace.Options{Shards: f.shards, InferShards: !changed("shards"), Rounds: flags.rounds,
		KeySeparator: f.keySeparator, Columns: f.columns, Metrics: f.metrics}
	var t *trace.Trace
	var err error
	if f.trace != "-" {
		t, err = trace.Open(f.trace, o)
	} else if t, err = trace.Read(cmd.InOrStdin(), o); err != nil {
		err = fmt.Errorf("standard input: %w", err)
	}
	if err != nil {
		return nil, command.UsageError(err, hintTrace)
	}
	flags.shards, flags.rounds, f.summary = t.Shards, t.Rounds, &t.Summary
	s, err := flags.ofFlags(cmd)
	if err != nil {
		return nil, err
	}
	step := &s.Steps[0]
	step.Play.Workload, step.TraceSummary = t.Workload(), t.Text(len(s.Cluster.Nodes()))
	return s, nil
}

// applyTraffic gives --traffic to the steps that have a workload.
func (f *traceFlags) applyTraffic(cmd *cobra.Command, plays ...*scenario.Scenario) error {
	if f.traffic == "" {
		return nil
	}
	for _, play := range plays {
		if !hasWorkload(play) {
			return command.UsageOf(cmd)("--traffic needs load: add --workload, --trace or --records")
		}
		for i := range play.Steps {
			o := &play.Steps[i].Play
			if o.Workload == nil {
				continue
			}
			o.Traffic = f.traffic
			load, _ := o.Workload(1)
			if f.traffic != lab.Messages && load.Metric(f.traffic) == nil {
				return command.UsageOf(cmd)("--traffic %q: the load has no such metric: name it in --trace-metrics, "+
					"or in the workload's metrics", f.traffic)
			}
		}
	}
	return nil
}

// traceText describes the traces of some scenarios, each after an empty line.
func traceText(plays ...*scenario.Scenario) string {
	var b strings.Builder
	for _, play := range plays {
		for _, step := range play.Steps {
			if step.TraceSummary == "" {
				continue
			}
			if b.WriteByte('\n'); len(plays) > 1 {
				fmt.Fprintf(&b, "%s:\n", printable(play.Name))
			}
			b.WriteString(step.TraceSummary)
		}
	}
	return b.String()
}
