package strategy

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/pluginapi"
)

// maxRecordedNodes limits --nodes for recorded load.
const maxRecordedNodes = 1000

func (f *simulateFlags) addRecordFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.records.path, "records", "",
		"play the load recorded in this `data_dir`, or in a file of exported records")
	flags.StringVar(&f.records.typ, "type", "", "sharded `type` to play, if the records have several")
	flags.IntVar(&f.records.last, "last", 1800, "play only the last `n` recorded rebalance calls")
}

// checkRecordFlags refuses the flags that need --records, or that contradict it.
func checkRecordFlags(cmd *cobra.Command) error {
	usage, changed := command.UsageOf(cmd), cmd.Flags().Changed
	for _, name := range []string{"type", "last"} {
		if changed(name) && !changed("records") {
			return usage("--%s selects records: add --records DATA_DIR", name)
		}
	}
	for _, name := range []string{
		"scenarios", "scenario", "trace", "workload", "seed", "shards", "rounds", "all-on", "even", "random",
	} {
		if changed(name) && changed("records") {
			return usage("--%s does not go with --records, which defines the cluster and its load", name)
		}
	}
	return nil
}

func (f *simulateFlags) ofRecords(cmd *cobra.Command) (*scenario.Scenario, error) {
	load, err := f.recorded(cmd)
	if err != nil {
		return nil, err
	}
	return load.plays[0], nil
}

// varyRecorded applies --nodes, --event and --handoff to recorded load. The first two replace the recorded changes to
// nodes and pins, which they could contradict.
func (f *simulateFlags) varyRecorded(cmd *cobra.Command, cluster *lab.Cluster, o *lab.Options) error {
	changed := cmd.Flags().Changed
	if !changed("nodes") && !changed("event") && !changed("handoff") {
		return nil
	}
	start, err := cluster.Snapshot()
	if err != nil {
		return err
	}
	names, resize := cluster.Nodes(), []lab.Event(nil)
	if changed("nodes") {
		count, err := strconv.Atoi(f.nodes)
		if err != nil || count < 1 || count > maxRecordedNodes {
			return command.UsageOf(cmd)("--nodes %s: with --records, want a number from 1 to %d", f.nodes,
				maxRecordedNodes)
		}
		names, resize = resized(start, names, count)
	}
	// The flags are checked as for a generated workload on the same nodes.
	same := simulateFlags{
		nodes: strings.Join(names, ","), shards: len(start.Owners), rounds: o.Rounds, handoff: f.handoff,
		events: f.events, workload: "zipf",
	}
	if len(same.events) == 0 {
		same.events = []string{"none"}
	}
	checked, err := same.ofFlags(cmd)
	if err != nil {
		return err
	}
	o.Handoff = f.handoff
	if changed("nodes") || changed("event") {
		o.Events = slices.Concat(resize, checked.Steps[0].Play.Events)
		recorded := o.Background // other types would move too
		o.Background = func(round int) lab.Background { return lab.Background{Unused: recorded(round).Unused} }
	}
	return nil
}

// resized returns the events that leave count candidates in round 1, and the names with those of the new nodes. The
// last candidates leave. New nodes are modelled on the candidates in turn.
func resized(s *pluginapi.Snapshot, names []string, count int) (all []string, events []lab.Event) {
	have := len(s.Candidates)
	for _, n := range s.Candidates[min(count, have):] {
		events = append(events, lab.Event{Round: 1, Kind: lab.Leave, Node: s.Nodes[n].Name})
	}
	for i := have; i < count; i++ {
		e := lab.Event{Round: 1, Kind: lab.Join, Node: newNodeName(names)}
		if have > 0 {
			like := s.Nodes[s.Candidates[i%have]]
			like.Name, like.Addr, like.Incarnation, like.Load = e.Node, e.Node, e.Node, pluginapi.NodeLoad{}
			e.Spec = &like
		}
		names, events = append(names, e.Node), append(events, e)
	}
	return names, events
}
