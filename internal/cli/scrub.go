package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// scrubResult is the output of drover cluster scrub.
type scrubResult struct {
	Nodes  []nodeScrub       `json:"nodes"`
	Silent []sharding.NodeID `json:"silent"` // did not start a scrub, or stopped before it finished
}

type nodeScrub struct {
	Node     sharding.NodeID `json:"node"`
	Finished bool            `json:"finished"`
	Checked  int             `json:"checked"`
	Corrupt  int             `json:"corrupt"` // found by this scrub, or known before and not yet rebuilt
}

func newScrubCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "scrub [NODE]",
		Short: "Verify the checksums of all replicas",
		Long: `Read every replica on NODE, or on all nodes, and verify its checksums. A corrupt replica is rebuilt
if its shard has a healthy one. Nodes also do this by themselves, every migration.scrub_interval.

The command returns as soon as the scrubs have started. With --wait, it returns when they have
finished, and exits with code 1 if a replica was corrupt, even if it has been rebuilt since.`,
		Args: command.Wants("[NODE]"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteNodes)
	wait := cmd.Flags().Bool("wait", false, "wait for the result, and show progress on a terminal")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		node := ""
		if len(args) == 1 {
			node = args[0]
		}
		started, err := client.Call(cmd.Context(), c, spec.Scrub, spec.NodeRequest{Node: sharding.NodeID(node)})
		if err != nil {
			return err
		}
		r := scrubResult{Nodes: []nodeScrub{}, Silent: started.Silent}
		for _, n := range started.Nodes {
			r.Nodes = append(r.Nodes, nodeScrub{Node: n.Node})
		}
		if *wait {
			if err := r.await(cmd.Context(), c, command.ProgressOf(cmd.ErrOrStderr()), started.Nodes); err != nil {
				return err
			}
		}
		switch out := cmd.OutOrStdout(); {
		case *asJSON:
			err = command.WriteJSON(out, r)
		case *wait:
			err = command.Table(out, func(row func(...string)) {
				row("NODE", "CHECKED", "CORRUPT")
				for _, n := range r.Nodes {
					row(string(n.Node), strconv.Itoa(n.Checked), strconv.Itoa(n.Corrupt))
				}
			})
		default:
			_, err = fmt.Fprintf(out, "a scrub has started on %s; drover cluster replication shows the progress\n",
				command.Counted(len(r.Nodes), "node"))
		}
		if err != nil {
			return err
		}
		return r.failure()
	})
}

// await polls until every scrub has finished or its node has stopped. before has the nodes in the order of r.Nodes.
func (r *scrubResult) await(ctx context.Context, c *client.Client, show *command.Progress,
	before []spec.NodeHealthView) error {
	defer show.End()
	for wait.For(ctx, movePoll) == nil {
		v, err := client.Get(ctx, c, spec.Replication)
		if isUnavailable(err) {
			continue // the scrubs outlast an election
		} else if err != nil {
			return err
		}
		running, checked, total := false, 0, 0
		for i, was := range before {
			result := &r.Nodes[i]
			k := slices.IndexFunc(v.Nodes, func(n spec.NodeHealthView) bool {
				return n.Node == was.Node && n.Incarnation == was.Incarnation
			})
			switch {
			case result.Finished || slices.Contains(r.Silent, was.Node):
				total += result.Checked
			case k >= 0:
				now := v.Nodes[k]
				result.Finished, result.Checked = !now.Scrub.Running, now.Scrub.Checked
				result.Corrupt = max(int(now.Found-was.Found), now.Corrupt)
				running, total = running || now.Scrub.Running, total+now.Scrub.Total
			case slices.Contains(v.Silent, was.Node): // it is still registered
				running, total = true, total+result.Checked
			default:
				r.Silent = append(r.Silent, was.Node)
			}
			checked += result.Checked
		}
		if !running {
			return nil
		}
		show.At(checked, max(total, 1), "replicas checked")
	}
	return ctx.Err()
}

func (r *scrubResult) failure() error {
	corrupt := 0
	for _, n := range r.Nodes {
		corrupt += n.Corrupt
	}
	switch {
	case corrupt > 0:
		return command.WithHint(fmt.Errorf("the scrub found %s", command.Counted(corrupt, "corrupt replica")),
			"drover cluster replication shows which are not rebuilt yet; see docs/operations/recovery.md")
	case len(r.Silent) > 0:
		return command.WithHint(fmt.Errorf("not scrubbed: %s", client.Printable(joinNodes(r.Silent))),
			"these nodes did not reply, or have stopped: drover cluster members")
	}
	return nil
}
