package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// checkTimeout is how long a drain or a leave waits for the plan from which it takes its warnings.
const checkTimeout = 15 * time.Second

const dryRunHelp = "change nothing; show the plan, and exit as cluster plan does"

func newDrainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain [NODE...]",
		Short: "Move all shards, or those of one type, off nodes",
		Long: `Move all shards off a node. The node receives no new shards until you cancel the drain with --undo
or restart it. NODE defaults to the node at --address. To remove several nodes, name them all or
give a selector such as zone=b, so that no state is copied from one of them to another.

The command warns if the drain reduces redundancy or would fill a disk, and goes ahead. Use --dry-run
to find that out first.

Shards move with their state, and standbys on the node are replaced, or dropped if no other node can
take them. The drain is rejected if it would leave a type with fewer hosts than its min_replicas.

With --type, only that type is drained. The node goes on routing messages for it, and keeps its other
types and its routees. This needs another node that hosts the type. Drains of types and of the whole
node are independent: cancel each with the flags that started it, plus --undo.

With a worker type, NODE names workers of that type. The drain of a worker ends with its process.

The command returns as soon as the drain is recorded. With --wait, it returns when the node has no
shards and no standbys, and its routees have processed the messages already sent to them. With
--type, only the shards and standbys of that type count. The timeout restarts whenever the state
transfer makes progress, and while the shards of a proxy type wait for their clients, which takes
at most proxy.move_wait, or four times that if new sessions begin.`,
		Args: cobra.ArbitraryArgs,
	}
	command.CompleteArgs(cmd, -1, command.CompleteNodes)
	typ := cmd.Flags().String("type", "", "drain only this `type`")
	command.CompleteFlag(cmd, "type", command.CompleteTypes)
	undo := cmd.Flags().Bool("undo", false, "cancel the drain")
	persist := cmd.Flags().Bool("persist", false, "keep draining after restarts, until --undo or cluster forget")
	dryRun := cmd.Flags().Bool("dry-run", false, dryRunHelp)
	wait := cmd.Flags().Duration("wait", 0, "wait up to this `time` for the drain to complete; requires NODE")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		switch {
		case *wait != 0 && (*undo || len(args) == 0 || slices.Contains(args, "") || *wait < 0):
			return command.UsageError(errors.New("--wait needs a time above 0, a NODE and no --undo"),
				"drover cluster drain b --wait 1m")
		case *typ == "" && cmd.Flags().Changed("type"): // such as an unset variable, which must not drain everything
			return command.UsageError(errors.New("--type is empty"), "name a type, or omit it to drain the whole node")
		case *persist && (*undo || *typ != "" || len(args) == 0):
			return command.UsageError(errors.New("--persist needs a NODE, and neither --undo nor --type"),
				"drover cluster drain b --persist")
		case *dryRun && *undo:
			return command.UsageError(errors.New("--dry-run cannot be combined with --undo"), "omit one of them")
		}
		r := removal{typ: sharding.TypeName(*typ), persist: *persist}
		r.workers = isWorkerType(cmd.Context(), c, r.typ)
		nodes, err := r.selectTargets(cmd.Context(), c, args, *undo)
		r.nodes = nodes
		switch {
		case err != nil:
			return err
		case *typ != "" && len(nodes) > 1 && !r.workers:
			return command.UsageError(errors.New("--type takes one node"),
				"to move a type off several nodes, use drover cluster set type."+*typ+".require")
		case *dryRun:
			return r.dryRun(cmd, c, *asJSON)
		case !*undo:
			err = r.begin(cmd, c, *asJSON)
		}
		var lines []string
		several := len(nodes) > 1 || slices.ContainsFunc(args, plan.IsSelector)
		for _, node := range nodes {
			if err == nil && *undo {
				err = r.setDrain(cmd.Context(), c, node, false)
			} else if err == nil && *wait > 0 {
				err = r.await(cmd, c, node, *wait)
			}
			if *undo && several && r.workers && isConflict(err) { // it is ending or forbidden, unlike the next one
				r.warnings, err = append(r.warnings, err.Error()), nil
				continue
			}
			name := cmp.Or(client.Printable(string(node)), "the node at "+c.Address())
			lines = append(lines, name+" "+r.result(*undo, *wait > 0))
		}
		if *undo && !*asJSON {
			err = cmp.Or(err, tellWarnings(cmd, r.warnings))
		}
		if err != nil || len(lines) == 0 && !*asJSON {
			return err
		}
		if *persist {
			lines = append(lines, "this outlasts restarts; to end it: drover cluster drain "+
				client.Printable(joinNodes(nodes))+" --undo")
		}
		err = r.done(cmd, *asJSON, strings.Join(lines, "\n"))
		if err == nil && *undo && *typ == "" && !*asJSON { // drains of single types go on
			if v, unknown := client.Get(cmd.Context(), c, spec.Members); unknown == nil {
				err = tellTypeDrains(cmd.OutOrStdout(), v.Members)
			}
		}
		return err
	})
}

func isConflict(err error) bool {
	e, is := errors.AsType[*client.Error](err)
	return is && e.Status == http.StatusConflict
}

func (r *removal) selectTargets(ctx context.Context, c *client.Client, args []string, undo bool) (
	[]sharding.NodeID, error,
) {
	if r.workers {
		return selectWorkers(ctx, c, r.typ, args)
	}
	return selectNodes(ctx, c, args, undo)
}

func (r *removal) await(cmd *cobra.Command, c *client.Client, name sharding.NodeID, limit time.Duration) error {
	show := command.ProgressOf(cmd.ErrOrStderr())
	if r.workers {
		return waitWorkerDrained(cmd.Context(), c, show, spec.WorkersQuery{Type: r.typ, Name: name}, limit)
	}
	return waitDrained(cmd.Context(), c, show, string(name), string(r.typ), limit)
}

func (r *removal) result(undone, waited bool) string {
	switch typ := string(r.typ); {
	case undone:
		return strings.TrimSpace("is no longer draining " + typ)
	case !waited:
		return strings.TrimSpace("is draining " + typ)
	case r.workers:
		return "has no shards of " + typ
	case typ != "":
		return "has no shards and no standbys of " + typ
	}
	return "has no shards and no messages"
}

func printPersistentDrains(w io.Writer, members []spec.MemberView) (err error) {
	for _, m := range members {
		if m.PersistentDrain {
			_, failed := fmt.Fprintf(w, "the drain of %s outlasts restarts; to end it: drover cluster drain %[1]s "+
				"--undo\n", client.Printable(string(m.Name)))
			err = errors.Join(err, failed)
		}
	}
	return err
}

// tellTypeDrains lists the drains of single types, which a member's state does not show.
func tellTypeDrains(w io.Writer, members []spec.MemberView) (err error) {
	for _, m := range members {
		for _, d := range m.DrainingTypes {
			_, failed := fmt.Fprintln(w, client.Printable(fmt.Sprintf("%s is draining %s: %s and %s left", m.Name,
				d.Type, command.Counted(d.Shards, "shard"), command.Counted(d.Standbys, "standby"))))
			err = errors.Join(err, failed)
		}
	}
	return err
}

func newLeaveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove a running node from the cluster",
		Long: `Remove the node at --address from the cluster until it is started again. The node migrates its state
to the other nodes, which can take a long time. It also hands off its shards and stops being a
voter, and then it exits.

The request is rejected if the remaining voters would have no live majority. Remove dead nodes first
with "drover cluster forget". It is also rejected if a type would have fewer hosts than its
min_replicas. To stop a node temporarily, send it SIGTERM instead, which migrates no state.

The command warns if the leave reduces redundancy or would fill a disk, and goes ahead. Use --dry-run
to find that out first.

The command returns as soon as the node starts to leave. With --wait, it returns when the node has
closed its HTTP port.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return command.UsageError(fmt.Errorf("leave takes no node name, such as %q", args[0]),
				"ask that node itself: drover cluster leave --address HOST:PORT")
		},
	}
	wait := cmd.Flags().Bool("wait", false, "wait for the node to shut down, and show progress on a terminal")
	dryRun := cmd.Flags().Bool("dry-run", false, dryRunHelp)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		r := removal{leave: true}
		if *dryRun {
			return r.dryRun(cmd, c, *asJSON)
		}
		if err := r.begin(cmd, c, *asJSON); err != nil {
			return err
		}
		if !*wait {
			return r.done(cmd, *asJSON, "the node at "+c.Address()+" is leaving")
		}
		if err := waitLeft(cmd.Context(), c, command.ProgressOf(cmd.ErrOrStderr())); err != nil {
			return err
		}
		return r.done(cmd, *asJSON, "the node at "+c.Address()+" has shut down")
	})
}

// removal is a drain or a leave that is about to begin.
type removal struct {
	nodes   []sharding.NodeID // the empty name is the node that answers
	typ     sharding.TypeName
	workers bool // typ is a worker type, and nodes are its workers
	leave   bool
	persist bool

	warnings []string // set by begin, or by an undo
}

func (r *removal) plan(ctx context.Context, c *client.Client) (spec.PlanView, error) {
	names := joinNodes(r.nodes)
	if names == "" {
		self, err := client.Get(ctx, c, spec.Overview)
		if err != nil {
			return spec.PlanView{}, err
		}
		names = string(self.Node)
	}
	if r.leave {
		return client.Call(ctx, c, spec.Plan, spec.PlanRequest{Leave: []string{names}})
	}
	return client.Call(ctx, c, spec.Plan, spec.PlanRequest{Drain: []string{names}, DrainType: r.typ})
}

func (r *removal) dryRun(cmd *cobra.Command, c *client.Client, asJSON bool) error {
	v, err := r.plan(cmd.Context(), c)
	if err != nil {
		return err
	}
	for _, name := range r.nodes { // a plan also finds workers by name, and the real drain does not
		isNode := slices.ContainsFunc(v.Nodes, func(n spec.PlanNodeView) bool { return n.Name == name })
		if name != "" && !isNode && !r.workers && len(v.Workers) > 0 {
			return command.WithHint(fmt.Errorf("%s is not a node, but a worker", name),
				"add --type with its type, which drover cluster workers shows")
		}
	}
	return reportPlan(cmd, &v, asJSON)
}

// begin submits the removal, and warns of what its plan has found. It goes ahead whatever the plan says, and without
// one, because scripts rely on that.
func (r *removal) begin(cmd *cobra.Command, c *client.Client, asJSON bool) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), checkTimeout)
	defer cancel()
	v, err := r.plan(ctx, c)
	var warnings []string
	if err != nil {
		warnings = append(warnings, "the effect on redundancy and disk space was not checked: "+err.Error())
	}
	for _, f := range v.Findings {
		warnings = append(warnings, f.Message)
	}
	switch {
	case r.leave:
		err = client.Do(cmd.Context(), c, spec.Leave, spec.None{})
	case r.workers:
		err = nil
		for k := 0; err == nil && k < len(r.nodes); k++ {
			err = r.setDrain(cmd.Context(), c, r.nodes[k], true)
		}
	case len(r.nodes) > 1 || r.persist:
		err = client.Do(cmd.Context(), c, spec.DrainNodes, spec.DrainNodesRequest{Nodes: r.nodes, Persist: r.persist})
	default:
		err = r.setDrain(cmd.Context(), c, r.nodes[0], true)
	}
	r.warnings = append(warnings, v.Notes...)
	if err != nil || asJSON {
		return err
	}
	return tellWarnings(cmd, r.warnings)
}

// done reports success. JSON has the warnings, which begin has otherwise printed.
func (r *removal) done(cmd *cobra.Command, asJSON bool, text string) error {
	if asJSON && len(r.warnings) > 0 {
		return command.WriteJSON(cmd.OutOrStdout(), map[string]any{"ok": true, "warnings": r.warnings})
	}
	return done(cmd, asJSON, text)
}

func (r *removal) setDrain(ctx context.Context, c *client.Client, node sharding.NodeID, on bool) error {
	request := spec.DrainRequest{Node: node, On: on}
	if r.typ != "" {
		request.Type = &r.typ
	}
	return client.Do(ctx, c, spec.Drain, request)
}

// selectNodes resolves the arguments of drain to at least one name. It leaves a single name for the leader to check.
// An undo may also name stopped nodes, because their drains can be persistent.
func selectNodes(ctx context.Context, c *client.Client, args []string, undo bool) ([]sharding.NodeID, error) {
	all := strings.Join(args, ",")
	if !plan.IsSelector(all) && !strings.Contains(all, ",") {
		return []sharding.NodeID{sharding.NodeID(all)}, nil
	}
	v, err := client.Get(ctx, c, spec.Members)
	if err != nil {
		return nil, err
	}
	words := strings.Fields(strings.ReplaceAll(all, ",", " "))
	var candidates []selector.Labels
	for _, m := range v.Members {
		running := m.State == spec.MemberUp || m.State == spec.MemberDraining
		if running || undo && slices.Contains(words, string(m.Name)) {
			candidates = append(candidates, selector.Labels{Name: string(m.Name), Zone: m.Zone, Tags: m.Tags})
		}
	}
	nodes, err := plan.Select(candidates, args)
	return nodes, hintOfProblem(err)
}
