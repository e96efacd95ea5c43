package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// setRule changes a placement rule, and prints what has to move.
func setRule(cmd *cobra.Command, c *client.Client, r spec.SetRuleRequest, asJSON bool) error {
	v, err := client.Call(cmd.Context(), c, spec.SetRule, r)
	if err != nil {
		return err
	}
	warnOfLostMemory(cmd, c, r.Type, v)
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), v)
	}
	lines := describeRules(v)
	if len(v.Violations)+v.Unpreferred+v.Apart+v.BelowCount == 0 {
		lines = append(lines, "nothing has to move")
	}
	switch name := spec.RuleSetting(r.Type, r.Rule); {
	case r.DryRun:
		lines = append(lines, "this was a dry run: nothing was changed")
	case strings.TrimSpace(r.Value) == "":
		lines = append(lines, name+" is removed; also remove it from each node's node.toml")
	default:
		lines = append(lines, name+" is set; also set it in each node's node.toml")
	}
	return printLines(cmd, lines)
}

// tellRules adds a type's rules to its shards. It is silent if the node cannot tell.
func tellRules(cmd *cobra.Command, c *client.Client, t sharding.TypeName) error {
	v, _ := client.Get(cmd.Context(), c, spec.Rules)
	for _, rules := range v.Types {
		lines := describeRules(rules)
		if k := slices.IndexFunc(rules.RequireDrift, func(d spec.FiledView) bool { return d.Value != "" }); k >= 0 {
			d := rules.RequireDrift[k]
			lines = append(lines, fmt.Sprintf("not in force: require = %q in the file of node %s; see drover "+
				"cluster set", d.Value, d.Node))
		}
		if rules.Type == t && len(lines) > 0 {
			return printLines(cmd, append([]string{""}, lines...))
		}
	}
	return nil
}

func printLines(cmd *cobra.Command, lines []string) error {
	for i := range lines {
		lines[i] = client.Printable(lines[i])
	}
	return command.WriteText(cmd.OutOrStdout(), strings.Join(lines, "\n")+"\n")
}

func describeRules(v spec.TypeRulesView) (lines []string) {
	owner, list := "node", "members"
	if v.Workers {
		owner, list = "worker", "workers"
	}
	fewNodes := func(names []sharding.NodeID) string { return fewOwners(names, owner) }
	if v.Require != "" {
		lines = append(lines, fmt.Sprintf("require: %s (permits %s)", v.Require, fewNodes(v.Hosts)))
	}
	if v.InheritedRequire != "" {
		lines = append(lines, fmt.Sprintf("require: %s (from %s; permits %s)", v.InheritedRequire, v.ColocateWith,
			fewNodes(v.Hosts)))
	}
	if len(v.Prefer) > 0 {
		lines = append(lines, fmt.Sprintf("prefer: %s (now %s)", strings.Join(v.Prefer, "; "), fewNodes(v.Preferred)))
	}
	for _, entry := range v.Unmatched {
		lines = append(lines, fmt.Sprintf("warning: no host matches %q; a comma means \"and\", a semicolon begins the "+
			"next entry, and drover cluster %s shows the labels", entry, list))
	}
	if v.UnmatchedNames > 0 {
		lines = append(lines, fmt.Sprintf("warning: no worker may run %s; a worker must match the require of both the "+
			"type and the name, which drover shard list %s shows", command.Counted(v.UnmatchedNames, "name"), v.Type))
	}
	if v.ColocateInactive != "" {
		lines = append(lines, fmt.Sprintf("colocate_with: %s (not in force: %s)", v.ColocateWith, v.ColocateInactive))
	} else if v.ColocateWith != "" {
		lines = append(lines, "colocate_with: "+string(v.ColocateWith))
	}
	if len(v.ApartShards) > 0 {
		lines = append(lines, fmt.Sprintf("apart from %s: %s; see drover shard explain %s %d", v.ColocateWith,
			command.Counted(v.Apart, "shard"), v.Type, v.ApartShards[0]))
	}
	if v.Unpreferred > 0 {
		lines = append(lines, "on less preferred "+owner+"s: "+command.Counted(v.Unpreferred, "shard"))
	}
	if v.BelowCount > 0 {
		lines = append(lines, fmt.Sprintf("violation: %s below atleast; standbys move as soon as matching nodes can "+
			"take them", command.Counted(v.BelowCount, "shard")))
	}
	for k, n := range v.Violations {
		if v.Workers && k == mostWorkerLines {
			return append(lines, fmt.Sprintf("violation: %d more; see drover cluster workers %s --problems",
				len(v.Violations)-k, v.Type))
		}
		next := "they move away as soon as permitted " + owner + "s can take them"
		if !n.Draining {
			next = fmt.Sprintf("correct its labels, or move them with drover cluster drain %s --type %s",
				n.Node, v.Type)
		}
		if v.Workers && n.Shards > 0 {
			lines = append(lines, fmt.Sprintf("violation: worker %s has %s; %s", n.Node,
				command.Counted(n.Shards, "shard"), next))
		} else if n.Shards+n.Standbys > 0 {
			lines = append(lines, fmt.Sprintf("violation: node %s has %s and %s; %s", n.Node,
				command.Counted(n.Shards, "shard"), command.Counted(n.Standbys, "standby"), next))
		}
		if n.Stale > 0 {
			lines = append(lines, fmt.Sprintf("violation: node %s has up to %s on its disk; it deletes replaced ones "+
				"while it runs, so start it if it is down, or erase its disk and run drover cluster forget %[1]s",
				n.Node, command.Counted(n.Stale, "stale replica")))
		}
		if n.Pins > 0 {
			lines = append(lines, fmt.Sprintf("ignored: %s to %s %s", command.Counted(n.Pins, "pin"), owner, n.Node))
		}
	}
	return lines
}

// fewOwners names some nodes or workers, or counts them if there are many.
func fewOwners(names []sharding.NodeID, noun string) string {
	if len(names) > 10 {
		return command.Counted(len(names), noun)
	}
	return cmp.Or(joinNodes(names), "no "+noun)
}

// tagCell returns what makes a cell of the column of tags, which is left out if no member has any.
func tagCell(members []spec.MemberView) func(string) string {
	if slices.ContainsFunc(members, func(m spec.MemberView) bool { return len(m.Tags) > 0 }) {
		return command.OrDash
	}
	return func(string) string { return "" }
}

func formatTags(tags map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, key+"="+tags[key])
	}
	return strings.Join(pairs, ",")
}
