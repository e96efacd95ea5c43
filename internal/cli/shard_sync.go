package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// syncReport is the result of a sync. Its lists are sorted.
type syncReport struct {
	DryRun    bool     `json:"dryRun"`
	Created   []string `json:"created"`
	Changed   []string `json:"changed"`
	Deleted   []string `json:"deleted"`
	Unchanged int      `json:"unchanged"`
}

// syncOptions are the flags of a sync.
type syncOptions struct {
	prefix, previous        string
	dryRun, delete, confirm bool
}

func newShardSyncCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sync TYPE FILE",
		Short: "Make the shards of a named type equal to a list",
		Long: `Make the shards of a named type equal to a JSON array in a file, or in standard input if FILE is -:

  [{"name":"gate-3","data":{"url":"rtsp://10.0.0.3/live"},"require":"site=oslo","load":{"cpu":0.5}}]

Names that the input lacks are deleted, as are the data, rules and loads that it omits. A pause is
kept unless the name has "paused". The input may also be JSON Lines. Those do not show whether they
are complete, so they delete names only with --delete.

The whole input is checked first, and only the differences are sent. Those of a large sync take
several edits; if it is interrupted, run it again. It fails if others undo its edits meanwhile.`,
		Example: "  drover shard sync camera cameras.json --dry-run\n" +
			"  psql -XAtc 'select json_agg(c) from cameras c' | drover shard sync camera -",
		Args: command.Wants("TYPE", "FILE"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes)
	var o syncOptions
	flags := cmd.Flags()
	flags.StringVar(&o.prefix, "prefix", "", "sync only the names that begin with this `TEXT`, and keep all others")
	flags.BoolVar(&o.dryRun, "dry-run", false, "list the differences; change nothing")
	flags.BoolVar(&o.delete, "delete", false, "let JSON Lines delete names; you vouch that they are complete")
	flags.BoolVar(&o.confirm, "confirm", false, "accept the deletion of over half of the names")
	flags.StringVar(&o.previous, "previous", "", "keep the names that are the same in this `FILE` as in the input")
	_ = flags.MarkHidden("previous") // it exists, and is for drover dev
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		q := spec.NamesQuery{Type: sharding.TypeName(args[0]), Prefix: o.prefix, Data: true}
		report, err := o.run(cmd, c, q, args[1])
		if err != nil {
			return err
		}
		return printEdit(cmd, *asJSON, report, report.text(q.Type))
	})
}

func (o syncOptions) run(cmd *cobra.Command, c *client.Client, q spec.NamesQuery, path string) (syncReport, error) {
	input, err := openSyncInput(cmd, path, o.prefix)
	if err != nil {
		return syncReport{}, err
	}
	list, err := allNames(cmd.Context(), c, q)
	if err != nil {
		return syncReport{}, err
	}
	if !list.WithData {
		return syncReport{}, errNoData
	}
	if o.previous != "" {
		previous, err := openSyncInput(cmd, o.previous, o.prefix)
		if err != nil {
			return syncReport{}, err
		}
		input.items = mergeChanges(list.Shards, previous.items, input.items)
	}
	edits, report, err := planSync(list, input.items)
	if err != nil {
		return report, command.UsageError(err, "nothing was changed")
	}
	report.DryRun = o.dryRun
	if missing := o.missingFlags(input, len(report.Deleted), len(list.Shards)); missing != "" {
		doubt := fmt.Sprintf("the input has %s, and would delete %d of %d", command.Counted(len(input.items), "name"),
			len(report.Deleted), len(list.Shards))
		if !o.dryRun {
			return report, refuseDeletion(doubt, missing, input.isArray || o.delete)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s, which needs %s\n", doubt, missing)
	}
	if o.dryRun {
		return report, nil
	}
	sender := syncSender{client: c, query: q, wanted: input.items, revision: list.Revision, edits: edits}
	return report, sender.send(cmd.Context())
}

// missingFlags returns the flags that the deletion of some of the listed names still needs, or "".
func (o syncOptions) missingFlags(input syncInput, deleted, listed int) string {
	var flags []string
	if deleted > 0 && !input.isArray && !o.delete {
		flags = append(flags, "--delete")
	}
	if 2*deleted > listed && !o.confirm {
		flags = append(flags, "--confirm")
	}
	return strings.Join(flags, " ")
}

func refuseDeletion(doubt, missingFlags string, isComplete bool) error {
	hint := "check that the input is complete, and add " + missingFlags
	if !isComplete {
		hint = "lines do not show whether they were cut off: pass one JSON array, as json_agg or jq -s writes it, " +
			"or " + hint
	}
	return command.UsageError(errors.New(doubt+"; nothing was changed"), hint)
}

func (r syncReport) text(t sharding.TypeName) string {
	var b strings.Builder
	for k, names := range [...][]string{r.Created, r.Changed, r.Deleted} {
		for i := 0; r.DryRun && i < len(names); i++ {
			fmt.Fprintln(&b, [...]string{"create", "change", "delete"}[k], shownName(names[i]))
		}
	}
	return fmt.Sprintf("%s%s%s: %d created, %d changed, %d deleted, %d unchanged", b.String(), dryRunNote(r.DryRun), t,
		len(r.Created), len(r.Changed), len(r.Deleted), r.Unchanged)
}
