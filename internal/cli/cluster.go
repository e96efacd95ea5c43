package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/droverhq/drover/internal/problem"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/sharding"
)

func newClusterCommand() *cobra.Command {
	return newGroup("cluster", "Look at a cluster and operate it",
		newMembersCommand(),
		newTopCommand(),
		newEventsCommand(),
		newLeaderCommand(),
		newShardsCommand(),
		newMigrationsCommand(),
		newDeadLettersCommand(),
		newDrainCommand(),
		newLeaveCommand(),
		newForgetCommand(),
		newPauseCommand(true),
		newPauseCommand(false),
		newUpgradeCommand(),
		newSetCommand(),
		newBackupCommand(),
		newRestoreCommand(),
		newSalvageCommand(),
	)
}

// table writes aligned columns. What stands in them comes from other nodes, from strategies and from whoever is in
// gossip: nothing of it may steer a terminal.
func table(w io.Writer, rows func(row func(cells ...string))) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	rows(func(cells ...string) {
		for i := range cells {
			cells[i] = client.Printable(cells[i])
		}
		fmt.Fprintln(t, strings.TrimRight(strings.Join(cells, "\t"), "\t "))
	})
	return t.Flush()
}

// orDash shows what is not there.
func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func newMembersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the nodes of the cluster",
	}
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := c.Members(cmd.Context())
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), v)
		}
		err = table(cmd.OutOrStdout(), func(row func(...string)) {
			mark := func(is bool) string {
				if is {
					return "*"
				}
				return ""
			}
			row("NAME", "STATE", "LEADER", "VOTER", "SHARDS", "ADDRESS", "ZONE", "ROLES", "VERSION")
			for _, m := range v.Members {
				row(string(m.Name), m.State.String(), mark(m.Leader), mark(m.Voter), strconv.Itoa(m.Shards), m.Address,
					orDash(m.Zone), orDash(strings.Join(m.Roles, ",")), orDash(m.Version))
			}
		})
		if err == nil && v.Paused {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "rebalancing is paused; drover cluster resume lets it go on")
		}
		if err == nil {
			err = tellBehind(cmd.OutOrStdout(), v)
		}
		return errors.Join(err, tellWarnings(cmd, v.Warnings))
	})
}

func newLeaderCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leader",
		Short: "Name the node that coordinates",
	}
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := c.Leader(cmd.Context())
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), v)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(),
			client.Printable(fmt.Sprintf("%s at %s, term %d", v.Name, v.Address, v.Term)))
		return err
	})
}

func newShardsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "shards [TYPE]",
		Short: "Show the shards of a type and where they are",
		Long: `Show how the shards of a type lie on the nodes; with --list, each shard. TYPE may be left out where there is one.
ENTITIES counts those in memory: an entity that keeps state is read from its store by its next message.
"?" is what a node did not tell in time.`,
		Args: wants("[TYPE]"),
	}
	completeArgs(cmd, -1, completeTypes)
	asJSON, list := jsonFlag(cmd), cmd.Flags().Bool("list", false, "one line a shard")
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ := ""
		if len(args) == 1 {
			typ = args[0]
		}
		v, err := c.Shards(cmd.Context(), typ)
		answer, refused := errors.AsType[*client.Error](err)
		switch {
		case typ == "" && refused && answer.Kind() == problem.BadRequest && len(answer.Known) > 0:
			return withHint(err, client.Printable("name one: "+cmd.CommandPath()+" "+answer.Known[0]))
		case err != nil:
			return err
		case *asJSON:
			return writeJSON(cmd.OutOrStdout(), v)
		case *list:
			err = listShards(cmd.OutOrStdout(), v)
		default:
			err = drawShards(cmd.OutOrStdout(), v)
		}
		return errors.Join(err, tellWarnings(cmd, v.Warnings))
	})
}

// tellWarnings prints what a cluster says of its own answer below that, where a pipe does not take it for data.
func tellWarnings(cmd *cobra.Command, warnings []string) (err error) {
	for _, w := range warnings {
		_, failed := fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s\n", client.Printable(w))
		err = errors.Join(err, failed)
	}
	return err
}

// known shows a count, or that it is not known.
func known(n *int) string {
	if n == nil {
		return "?"
	}
	return strconv.Itoa(*n)
}

// standbyCounts says how many standbys each node has.
type standbyCounts map[sharding.NodeID]int

func countStandbys(v httpapi.ShardsView) standbyCounts {
	counts := standbyCounts{}
	for _, s := range v.Shards {
		if s.Standby != "" {
			counts[s.Standby]++
		}
	}
	return counts
}

// cell leaves out the column about standbys if the type has none.
func (c standbyCounts) cell(text string) string {
	if len(c) == 0 {
		return ""
	}
	return orDash(text)
}

func listShards(w io.Writer, v httpapi.ShardsView) error {
	standbys := countStandbys(v)
	return table(w, func(row func(...string)) {
		row("SHARD", "NODE", "STATE", "EPOCH", "ENTITIES", standbys.cell("STANDBY"))
		for _, s := range v.Shards {
			row(fmt.Sprint(s.Shard), string(s.Node), s.State, fmt.Sprint(s.Epoch), known(s.Entities),
				standbys.cell(string(s.Standby)))
		}
	})
}

// drawShards draws one bar a node.
func drawShards(w io.Writer, v httpapi.ShardsView) error {
	states := map[string]int{}
	for _, s := range v.Shards {
		states[s.State]++
	}
	var parts []string
	for _, state := range []string{"homed", "moving", "waiting"} {
		if n := states[state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}
	if away := int(v.NumShards) - len(v.Shards); away > 0 {
		parts = append(parts, fmt.Sprintf("%d without a home", away))
	}
	fmt.Fprintf(w, "%s: %s: %s; revision %s\n", client.Printable(string(v.Type)), counted(int(v.NumShards), "shard"),
		strings.Join(parts, ", "), v.Revision)

	hosts := slices.DeleteFunc(slices.Clone(v.Regions), func(r httpapi.RegionView) bool { return r.Proxy })
	if len(hosts) == 0 {
		return nil
	}
	most := slices.MaxFunc(hosts, func(a, b httpapi.RegionView) int { return cmp.Compare(a.Shards, b.Shards) }).Shards
	fmt.Fprintln(w)
	standbys := countStandbys(v)
	return table(w, func(row func(...string)) {
		row("NODE", "SHARDS", "ENTITIES", standbys.cell("STANDBYS"))
		for _, r := range hosts {
			row(string(r.Node), bar(r.Shards, most), known(r.Entities), standbys.cell(strconv.Itoa(standbys[r.Node])))
		}
	})
}

const barWidth = 40

// bar draws n of most, in eighths of a character, with the number behind it.
func bar(n, most int) string {
	eighths := 0
	if most > 0 {
		eighths = n * barWidth * 8 / most
	}
	b := strings.Repeat("█", eighths/8)
	if rest := eighths % 8; rest > 0 {
		b += string([]rune(" ▏▎▍▌▋▊▉")[rest])
	}
	return strings.TrimLeft(b+" "+strconv.Itoa(n), " ")
}

func newDeadLettersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead-letters",
		Short: "Show the latest messages that reached nobody",
		Long: "Show the latest messages, newest first, that reached no entity or no routee, as the node at " +
			"--address has them: it is the one that gave them up.",
	}
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := c.DeadLetters(cmd.Context())
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), v)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s since the node started\n", counted(int(v.Total), "dead letter"))
		if len(v.Letters) == 0 {
			return nil
		}
		return table(cmd.OutOrStdout(), func(row func(...string)) {
			row("TIME", "TO", "FROM", "BYTES", "REASON")
			for _, l := range v.Letters {
				to := l.Path
				if to == "" {
					to = string(l.Type) + " " + l.Entity
				}
				row(l.Time, to, string(l.From), strconv.Itoa(l.Bytes), l.Reason)
			}
		})
	})
}

func newDrainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain [NODE]",
		Short: "Hand the shards of a node to the others",
		Long: `Hand the shards of a node to the others; it gets no new ones until the drain is ended with --undo, or the node is started
again. Without NODE it is the node at --address. The command returns once the drain is recorded, or with --wait once the
node holds no shard and its routees have handled what routers had sent them.

The state of the shards moves with them, and standbys on the node are replaced. --wait waits for both, and its time
begins anew whenever state has been copied. Below version 3 of the cluster, state stays and its shards wait.`,
		Args: wants("[NODE]"),
	}
	completeArgs(cmd, -1, completeNodes)
	undo := cmd.Flags().Bool("undo", false, "end the drain")
	wait := cmd.Flags().Duration("wait", 0, "wait up to this `time` for the node to hold no shard and no message for "+
		"its routees; needs NODE")
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		node := ""
		if len(args) == 1 {
			node = args[0]
		}
		if *wait != 0 && (*undo || node == "" || *wait < 0) {
			return usageError(errors.New("--wait needs a time above 0, a NODE and no --undo"),
				"drover cluster drain b --wait 1m")
		}
		if err := c.Drain(cmd.Context(), node, !*undo); err != nil {
			return err
		}
		if *wait > 0 {
			if err := waitDrained(cmd.Context(), c, progressOf(cmd.ErrOrStderr()), node, *wait); err != nil {
				return err
			}
		}
		text := "drains"
		switch {
		case *undo:
			text = "drains no more"
		case *wait > 0:
			text = "holds no shard and no message"
		}
		return done(cmd, *asJSON, cmp.Or(node, "the node at "+c.Address())+" "+text)
	})
}

// done says that a request was carried out.
func done(cmd *cobra.Command, asJSON bool, text string) error {
	if asJSON {
		return writeJSON(cmd.OutOrStdout(), map[string]bool{"ok": true})
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}

func newLeaveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Take a node out of the cluster",
		Long: `Take the node at --address out of the cluster, until it is started again: it gives its vote back, its shards are handed over, and its
process ends. It is refused where the voters that would be left are no live majority: forget the dead ones first. A node that is to come back
needs no leave: end it with SIGTERM. For a dead one there is forget.

The node first moves its state to the others, which may take long. SIGTERM moves no state. The command returns once the
leave has begun, or with --wait once the node has closed its port.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return usageError(fmt.Errorf("leave takes no name of a node, such as %q", args[0]),
				"ask that node itself: drover cluster leave --address HOST:PORT")
		},
	}
	wait := cmd.Flags().Bool("wait", false, "wait for the end of the node, and show the progress on a terminal")
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := c.Leave(cmd.Context()); err != nil {
			return err
		}
		if !*wait {
			return done(cmd, *asJSON, "the node at "+c.Address()+" leaves")
		}
		if err := waitLeft(cmd.Context(), c, progressOf(cmd.ErrOrStderr())); err != nil {
			return err
		}
		return done(cmd, *asJSON, "the node at "+c.Address()+" has ended")
	})
}

func newForgetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget NODE",
		Short: "Take a dead node out of the cluster",
		Args:  wants("NODE"),
	}
	completeArgs(cmd, -1, completeNodes)
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if err := c.Forget(cmd.Context(), args[0]); err != nil {
			return err
		}
		return done(cmd, *asJSON, args[0]+" is forgotten")
	})
}

func newPauseCommand(on bool) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause",
		Short: "Let no strategy move a shard",
		Long: `Let no strategy move a shard until "drover cluster resume". Shards still get a home where they have none, and still move where
somebody has asked for it: those of a node that drains or ends, those that are pinned elsewhere, and those of "drover shard move".`,
	}
	text := "rebalancing is paused: no strategy moves a shard; those without a home, of draining nodes, pinned or " +
		"moved by hand still go where they should"
	if !on {
		cmd = &cobra.Command{Use: "resume", Short: "Let rebalancing go on"}
		text = "rebalancing goes on"
	}
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := c.Pause(cmd.Context(), on); err != nil {
			return err
		}
		return done(cmd, *asJSON, text)
	})
}
