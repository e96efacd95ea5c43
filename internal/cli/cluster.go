package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newClusterCommand() *cobra.Command {
	return command.NewSectionedGroup("cluster", "Inspect and operate a cluster",
		command.NewSection("Inspect the cluster",
			newMembersCommand(),
			newWorkersCommand(),
			newTopCommand(),
			newEventsCommand(),
			newLeaderCommand(),
			newShardsCommand(),
			newMigrationsCommand(),
			newReplicationCommand(),
			newDeadLettersCommand(),
		),
		command.NewSection("Change nodes and placement",
			newPlanCommand(),
			newDrainCommand(),
			newLeaveCommand(),
			newForgetCommand(),
			newPauseCommand(true),
			newPauseCommand(false),
			newSetCommand(),
			newReshardCommand(),
			newUpgradeCommand(),
		),
		command.NewSection("Back up and restore",
			newBackupCommand(),
			newBackupsCommand(),
			newRestoreCommand(),
			newReleaseCommand(),
		),
		command.NewSection("Verify and delete stored data",
			newScrubCommand(),
			newErasureCommand(),
			newDropTypeCommand(),
		),
		command.NewSection("Recover from the loss of a cluster",
			newSalvageCommand(),
			newAdoptCommand(),
		),
	)
}

func newMembersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the nodes in the cluster",
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.Members)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		err = command.Table(cmd.OutOrStdout(), func(row func(...string)) {
			mark := func(is bool) string {
				if is {
					return "*"
				}
				return ""
			}
			tags := tagCell(v.Members)
			row("NAME", "STATE", "LEADER", "VOTER", "SHARDS", "ADDRESS", "ZONE", "ROLES", "VERSION", tags("TAGS"))
			for _, m := range v.Members {
				row(string(m.Name), m.State.Label(m.Conditions), mark(m.Leader), mark(m.Voter),
					strconv.Itoa(m.Shards), m.Address,
					command.OrDash(m.Zone), command.OrDash(strings.Join(m.Roles, ",")), command.OrDash(m.Version),
					tags(formatTags(m.Tags)))
			}
		})
		if err == nil {
			err = printConditions(cmd.OutOrStdout(), v.Members)
		}
		if err == nil {
			err = printPersistentDrains(cmd.OutOrStdout(), v.Members)
		}
		if err == nil {
			err = tellTypeDrains(cmd.OutOrStdout(), v.Members)
		}
		if err == nil {
			err = printSinglePoints(cmd.OutOrStdout(), v.SinglePoints)
		}
		if err == nil {
			err = tellWorkerCounts(cmd.OutOrStdout(), v.Workers)
		}
		if err == nil && v.Paused {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "rebalancing is paused; to continue, run drover cluster resume")
		}
		if err == nil {
			err = tellBehind(cmd.OutOrStdout(), v)
		}
		return errors.Join(err, tellWarnings(cmd, v.Warnings))
	})
}

func printConditions(w io.Writer, members []spec.MemberView) error {
	for _, m := range members {
		for _, c := range m.Conditions {
			if _, err := fmt.Fprintln(w, client.Printable(c.Describe(m.Name))); err != nil {
				return err
			}
		}
	}
	return nil
}

func printSinglePoints(w io.Writer, views []spec.SinglePointsView) error {
	for _, v := range views {
		var names []string
		for _, zone := range v.Zones {
			names = append(names, "zone "+zone)
		}
		for _, node := range v.Nodes {
			names = append(names, "node "+string(node))
		}
		if len(names) > 10 {
			names = append(names[:9], fmt.Sprintf("%d more", len(names)-9))
		}
		effect := "writes to " + string(v.Type)
		if v.Type == "" {
			effect = "the cluster"
		}
		line := fmt.Sprintf("losing any one of these would stop %s: %s", effect, strings.Join(names, ", "))
		if _, err := fmt.Fprintln(w, client.Printable(line)); err != nil {
			return err
		}
	}
	return nil
}

func newLeaderCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "leader",
		Short: "Show which node is the leader",
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.Leader)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(),
			client.Printable(fmt.Sprintf("%s at %s, term %d", v.Name, v.Address, v.Term)))
		return err
	})
}

func newShardsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "shards [TYPE]",
		Short: "Show how the shards of a type are distributed",
		Long: `Show how the shards of a type are distributed across its nodes or workers. TYPE is optional if the
cluster has only one type. For a worker type with metrics, the hottest shards are listed too.

ENTITIES counts only the entities in memory. A passivated entity is loaded from storage when its
next message arrives. "?" means that a node did not report in time.`,
		Args: command.Wants("[TYPE]"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	asJSON, list := command.JSONFlag(cmd), cmd.Flags().Bool("list", false, "list every shard on its own line")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		typ := ""
		if len(args) == 1 {
			typ = args[0]
		}
		v, err := client.Call(cmd.Context(), c, spec.Shards, spec.TypeQuery{Type: sharding.TypeName(typ)})
		answer, refused := errors.AsType[*client.Error](err)
		switch {
		case typ == "" && refused && answer.Kind() == problem.BadRequest && len(answer.Known) > 0:
			return command.WithHint(err, client.Printable("name one: "+cmd.CommandPath()+" "+answer.Known[0]))
		case err != nil:
			return err
		case *asJSON:
			return command.WriteJSON(cmd.OutOrStdout(), v)
		case *list:
			err = listShards(cmd.OutOrStdout(), v)
		default:
			err = errors.Join(drawShardsAndReshard(cmd, c, v), printHottestOf(cmd.Context(), cmd.OutOrStdout(), c, v),
				tellRules(cmd, c, v.Type))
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

func countStandbys(v spec.ShardsView) standbyCounts {
	counts := standbyCounts{}
	for _, s := range v.Shards {
		for _, node := range s.Standbys {
			counts[node]++
		}
	}
	return counts
}

func joinNodes(nodes []sharding.NodeID) string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = string(node)
	}
	return strings.Join(names, ",")
}

// cell leaves out the column about standbys if the type has none.
func (c standbyCounts) cell(text string) string {
	if len(c) == 0 {
		return ""
	}
	return command.OrDash(text)
}

func listShards(w io.Writer, v spec.ShardsView) error {
	standbys := countStandbys(v)
	return command.Table(w, func(row func(...string)) {
		if v.Workers {
			row("SHARD", "WORKER", "STATE", "EPOCH")
			slices.SortStableFunc(v.Shards, func(a, b spec.ShardView) int { return cmp.Compare(a.Name, b.Name) })
			for _, s := range v.Shards {
				row(cmp.Or(shownName(s.Name), fmt.Sprint(s.Shard)), string(s.Node), stateText(s.State),
					fmt.Sprint(s.Epoch))
			}
			return
		}
		row("SHARD", "NODE", "STATE", "EPOCH", "ENTITIES", standbys.cell("STANDBY"))
		for _, s := range v.Shards {
			row(fmt.Sprint(s.Shard), string(s.Node), s.State, fmt.Sprint(s.Epoch), known(s.Entities),
				standbys.cell(joinNodes(s.Standbys)))
		}
	})
}

// goalOf returns nil if a type's goal is not known. It waits only briefly, because the shards can be shown without a
// leader.
func goalOf(ctx context.Context, c *client.Client, t sharding.TypeName) *spec.GoalView {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	v, _ := client.Get(ctx, c, spec.Strategies)
	for _, s := range v.Strategies {
		if s.Type == t {
			return s.Goal
		}
	}
	return nil
}

// drawShards draws one bar a node. It shows the goal only if that is not an even placement.
func drawShards(w io.Writer, v spec.ShardsView, unsplit int, goal *spec.GoalView) error {
	states := map[string]int{}
	for _, s := range v.Shards {
		states[s.State]++
	}
	var parts []string
	for _, state := range []string{"homed", "moving", "waiting"} {
		n := states[state]
		if v.Workers {
			state = stateText(state)
		}
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}
	if unsplit > 0 {
		parts = append(parts, fmt.Sprintf("%d still served by their parents", unsplit))
	}
	if v.Paused > 0 {
		parts = append(parts, fmt.Sprintf("%d paused", v.Paused))
	}
	if v.NumShards == 0 {
		parts = append(parts, "drover shard put adds one")
	}
	if away := int(v.NumShards) - len(v.Shards) - unsplit - v.Paused; away > 0 {
		parts = append(parts, fmt.Sprintf("%d without an owner", away))
	}
	fmt.Fprintf(w, "%s: %s: %s; revision %s\n", client.Printable(string(v.Type)),
		command.Counted(int(v.NumShards), "shard"), strings.Join(parts, ", "), v.Revision)
	if v.KeySeparator != "" {
		fmt.Fprintf(w, "key separator: %q\n", v.KeySeparator)
	}
	var shares command.GoalColumn
	if goal != nil && goal.Uneven {
		shares = goal.Shares
	}
	if goal != nil && (goal.Uneven || goal.Shares == nil || goal.Violations != nil) {
		fmt.Fprintf(w, "goal: %s\n", client.Printable(goal.Summary))
	}

	if v.Workers {
		return drawWorkers(w, v, shares)
	}
	hosts := slices.DeleteFunc(slices.Clone(v.Regions), func(r spec.RegionView) bool { return r.Proxy })
	if len(hosts) == 0 {
		return nil
	}
	most := slices.MaxFunc(hosts, func(a, b spec.RegionView) int { return cmp.Compare(a.Shards, b.Shards) }).Shards
	fmt.Fprintln(w)
	standbys := countStandbys(v)
	return command.Table(w, func(row func(...string)) {
		row("NODE", "SHARDS", "ENTITIES", standbys.cell("STANDBYS"), shares.Head())
		for _, r := range hosts {
			row(string(r.Node), command.Bar(r.Shards, most), known(r.Entities),
				standbys.cell(strconv.Itoa(standbys[r.Node])), shares.Cell(string(r.Node)))
		}
	})
}

func newDeadLettersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead-letters",
		Short: "Show recent messages that could not be delivered",
		Long: `Show recent messages that could not be delivered to an entity or a routee, newest first. The list
contains only the messages that the node at --address discarded.`,
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.DeadLetters)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s since the node started\n", command.Counted(int(v.Total), "dead letter"))
		if len(v.Letters) == 0 {
			return nil
		}
		return command.Table(cmd.OutOrStdout(), func(row func(...string)) {
			row("TIME", "TO", "FROM", "BYTES", "REASON")
			for _, l := range v.Letters {
				to := l.Path
				if to == "" {
					escapedID := cmp.Or(l.EscapedID, spec.NameOf(l.Type, l.Entity).EscapedID)
					to = string(l.Type) + " " + spec.EntityName{ID: l.Entity, EscapedID: escapedID}.Shown()
				}
				row(l.Time, to, string(l.From), strconv.Itoa(l.Bytes), l.Reason)
			}
		})
	})
}

// done says that a request was carried out.
func done(cmd *cobra.Command, asJSON bool, text string) error {
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), map[string]bool{"ok": true})
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}

func newForgetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "forget NODE",
		Short: "Remove a dead node from the cluster",
		Args:  command.Wants("NODE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteNodes)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if err := client.Do(cmd.Context(), c, spec.Forget, spec.NodeRequest{
			Node: sharding.NodeID(args[0]),
		}); err != nil {
			return err
		}
		return done(cmd, *asJSON, args[0]+" is forgotten")
	})
}

func newPauseCommand(on bool) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause",
		Short: "Pause rebalancing",
		Long: `Pause rebalancing: no strategy moves a shard until you run "drover cluster resume".

Shards without an owner are still allocated. Drains, shutdowns, pins and "drover shard move" still
move shards.`,
	}
	op := spec.Pause
	text := "rebalancing is paused: no strategy moves a shard; allocations, drains, pins and manual moves continue"
	if !on {
		cmd = &cobra.Command{Use: "resume", Short: "Resume rebalancing"}
		text, op = "rebalancing has resumed", spec.Resume
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := client.Do(cmd.Context(), c, op, spec.None{}); err != nil {
			return err
		}
		return done(cmd, *asJSON, text)
	})
}
