package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

func newUpgradeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Show upgrade status, or activate the next cluster version",
		Long: `Show the release that each node runs, the active cluster version, and the nodes that must be
upgraded before the next version can be activated.

--activate activates the next cluster version, and is rejected until every node supports it. After
activation, the previous release can no longer run in this cluster.`,
	}
	activate := cmd.Flags().Bool("activate", false, "activate the next cluster version; this cannot be undone")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		op := spec.Upgrade
		if *activate {
			op = spec.Activate
		}
		v, err := client.Get(cmd.Context(), c, op)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		fmt.Fprintln(cmd.OutOrStdout(), client.Printable(upgradeText(v)))
		return command.Table(cmd.OutOrStdout(), func(row func(...string)) {
			row("NODE", "RELEASE", "READS")
			for _, n := range v.Nodes {
				row(string(n.Name), command.OrDash(n.Version), fmt.Sprintf("version %d", n.Reads))
			}
		})
	})
}

// upgradeText says in a sentence where the cluster stands.
func upgradeText(v spec.UpgradeView) string {
	text := fmt.Sprintf("version %d is active", v.Active)
	if v.Activated != nil {
		text += " since " + *v.Activated
	}
	switch {
	case v.Next == nil:
		return text
	case len(v.WaitsFor) > 0:
		return text + "; " + waitText(*v.Next, v.WaitsFor)
	case v.Due != nil:
		return fmt.Sprintf("%s; every node reads version %d, which is activated at %s, or now with --activate",
			text, *v.Next, *v.Due)
	}
	return fmt.Sprintf("%s; every node reads version %d, which --activate activates", text, *v.Next)
}

// waitText says who holds up a version.
func waitText(version uint32, list []spec.WaitView) string {
	names := make([]string, len(list))
	for i, w := range list {
		names[i] = w.Why
	}
	return fmt.Sprintf("version %d waits for %s", version, strings.Join(names, "; "))
}

// tellBehind adds to the list of members who holds up the next version. Where nobody does it is no trouble of theirs.
func tellBehind(w io.Writer, v spec.MembersView) error {
	if v.Next == nil || len(v.WaitsFor) == 0 {
		return nil
	}
	text := fmt.Sprintf("version %d is active; %s", v.Active, waitText(*v.Next, v.WaitsFor))
	_, err := fmt.Fprintln(w, client.Printable(text))
	return err
}

func newSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set [NAME VALUE]",
		Short: "Show or change cluster-wide settings",
		Long: `Change a cluster-wide setting. Without arguments, list the settings and the nodes whose configuration
files differ from them.

  drover cluster set lease_ttl 10s
  drover cluster set type.counter.min_replicas 2
  drover cluster set type.patient.require region=eu --dry-run
  drover cluster set type.patient.prefer 'zone=fra; zone=ams'
  drover cluster set type.order.colocate_with customer
  drover cluster set type.order.indexes.status '{ by = ["status", "-placedAt"], show = ["total"] }'
  drover cluster set type.order.feeds.sql toSql
  drover cluster set type.poller.worker.max_shards 500

The initial values come from the first node that has them. After that, this command changes them,
and so does a node that starts or reloads with another value than its previous file had. A file
that merely differs from the cluster changes nothing, except that it can raise min_replicas.

A change of require, prefer or colocate_with prints what has to move. An empty value removes a rule,
an index or a feed.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 0 && len(args) != 2 {
				return command.UsageError(errors.New("set takes a name and a value, or nothing"),
					"drover cluster set lease_ttl 10s")
			}
			return nil
		},
	}
	asJSON := command.JSONFlag(cmd)
	var rule spec.SetRuleRequest
	cmd.Flags().BoolVar(&rule.DryRun, "dry-run", false, "show what a rule would move, and change nothing")
	cmd.Flags().BoolVar(&rule.Force, "force", false, "accept a require that leaves fewer than standby + 1 hosts")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if len(args) == 2 {
			var is bool
			if rule.Type, rule.Rule, is = spec.ParseRuleSetting(args[0]); is {
				rule.Value = args[1]
				return setRule(cmd, c, rule, *asJSON)
			}
		}
		if rule.DryRun || rule.Force {
			return command.UsageError(errors.New("--dry-run and --force are for placement rules"),
				"drover cluster set type.TYPE.require region=eu --dry-run")
		}
		if len(args) == 2 {
			text := args[0] + " is " + args[1] + "; also set it in each node's node.toml"
			if _, _, ok := spec.ParseProjectionSetting(args[0]); ok && args[1] == "" {
				args[1], text = spec.NoProjection, args[0]+" is removed; also remove it from each node's node.toml"
			}
			if err := client.Do(cmd.Context(), c, spec.Set, spec.SetRequest{
				Name: args[0], Value: args[1],
			}); err != nil {
				return err
			}
			return done(cmd, *asJSON, text)
		}
		v, err := client.Get(cmd.Context(), c, spec.Settings)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return command.Table(cmd.OutOrStdout(), func(row func(...string)) {
			row("NAME", "VALUE", "FILES THAT SAY OTHERWISE")
			for _, s := range v.Settings {
				var drift []string
				for _, d := range s.Drift {
					drift = append(drift, fmt.Sprintf("%s: %s", d.Node, cmp.Or(d.Value, "none")))
				}
				row(s.Name, command.OrDash(s.Value), command.OrDash(strings.Join(drift, ", ")))
			}
			for _, d := range v.Differences {
				row("warning: " + d.Warning())
			}
			if len(v.Silent) > 0 {
				row("not compared, because they do not answer: " + joinNodes(v.Silent))
			}
		})
	})
}
