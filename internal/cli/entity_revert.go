package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// revertNotes say what a revert discards, and what it leaves.
func revertNotes(r spec.RevertAllRequest) []string {
	notes := []string{"Sends, effects, alarms and log entries are not undone"}
	if r.ToVersion != 0 {
		notes = append(notes, "entities that an operator or the older code has deleted stay deleted, and so do those "+
			"whose history has expired")
	}
	if slices.Contains([]string{keeper.ByRevert, keeper.ByPut, keeper.ByImport, keeper.ByDelete}, r.WrittenBy) {
		notes = append(notes, r.WrittenBy+" stands for every use of that command in the history, not only the last: "+
			"check the listed times, and name the entities or a prefix to undo fewer")
	}
	if r.WrittenBy == "" {
		return append(notes, "a revert discards all later writes to an entity, correct ones too")
	}
	return append(notes, "a revert discards all of the release's writes to an entity, correct ones too",
		"to keep those, repair only the damaged fields instead: "+repairSteps(r))
}

func repairSteps(r spec.RevertAllRequest) string {
	return fmt.Sprintf("drover entity export %s --written-by %s, then edit and import", r.Type, r.WrittenBy)
}

func newRevertCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revert TYPE [ID]",
		Short: "Put entities back to an earlier state",
		Long: `Put the entities of a type, or one of them, back to a state from their history. Roll back a bad
release first, or it will write again. Sends, effects, alarms and log entries are not undone.

--written-by discards all of the release's writes, correct ones too. To keep those, repair only the
damaged fields: see drover entity export --written-by.

--to-version prepares a rollback to older code: each entity that newer code has written or deleted
goes back to its last state that this code reads.

An entity is listed and left alone if it has no earlier state, or if it is a conflict: another release
has changed it since --written-by, the state of the time --to was not saved, or it was deleted and
created again since --to or --number. A conflict or a gap in the history makes the exit code 1.
Repeating the command resumes it. --written-by drover:revert undoes every revert that is still in the
history. Requires the admin token.`,
		Example: `  drover entity revert ticket --written-by 3f9c2a71b0de --dry-run
  drover entity revert ticket --to-version 1 --delete-created
  drover entity revert ticket t1 --to 2026-03-01T14:30:00Z
  drover entity revert ticket deleted-1 --number 3 --if-match none`,
		Args: command.Wants("TYPE", "[ID]"),
	}
	var r spec.RevertAllRequest
	cmd.Flags().StringVar(&r.WrittenBy, "written-by", "", "go back to the state before this `release` first wrote")
	cmd.Flags().StringVar(&r.To, "to", "", "go back to the state of this `time`, in RFC 3339")
	cmd.Flags().Uint64Var(&r.ToVersion, "to-version", 0, "go back to the last state of at most this `version`")
	number := cmd.Flags().Uint64("number", 0, "with ID: go back to the state with this `number` in entity history")
	cmd.Flags().StringVar(&r.Prefix, "prefix", "", "only entities whose ID begins with this `text`")
	cmd.Flags().BoolVar(&r.Force, "force", false, "revert despite a conflict, and discard the writes that it names")
	cmd.Flags().BoolVar(&r.DeleteCreated, "delete-created", false,
		"with --to or --to-version: delete the entities that were created since, with their logs and alarms")
	flags, dryRun, ifMatch := addEntityFlags(cmd), dryRunFlag(cmd), ifMatchFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		r.Type, r.DryRun = sharding.TypeName(args[0]), *dryRun
		switch usage := command.UsageOf(cmd); {
		case r.Type == "":
			return errNoTypeName
		case r.WrittenBy == "" && r.To == "" && r.ToVersion == 0 && *number == 0:
			return usage("say which state to go back to, with --written-by, --to or --to-version")
		case r.ToVersion != 0 && len(args) > 1:
			return usage("--to-version takes no ID: use --prefix, or --number for one entity")
		case r.DeleteCreated && (r.To == "" && r.ToVersion == 0 || len(args) > 1):
			return usage("--delete-created needs --to or --to-version, and takes no ID")
		case len(args) == 1 && *number != 0:
			return usage("--number needs the ID of an entity")
		case cmd.Flags().Changed("if-match") && *ifMatch == "":
			return errEmptyIfMatch
		case len(args) == 1 && *ifMatch != "":
			return usage("--if-match needs the ID of an entity")
		case cmd.Flags().Changed("prefix") && (r.Prefix == "" || len(args) > 1):
			return usage("--prefix is empty, or is given with an ID")
		case len(args) == 1:
			var err error
			if r.Prefix, err = idPrefix(cmd, c, spec.ListRequest{Type: r.Type, Prefix: r.Prefix}); err != nil {
				return err
			}
			return revertAll(cmd, c, r, *flags.asJSON)
		}
		e, err := flags.parse(cmd, c, args)
		if err != nil {
			return err
		}
		v, err := client.Call(cmd.Context(), c, spec.Revert, spec.RevertRequest{
			Type: r.Type, ID: e.id, WrittenBy: r.WrittenBy, To: r.To, Number: *number, Force: r.Force, DryRun: r.DryRun,
			IfMatch: *ifMatch,
		})
		if err != nil {
			return err
		}
		return e.print(v, slices.Insert(revertNotes(r), 0, dryRunNote(r.DryRun)+changeLine(v, r.DryRun))...)
	})
}

func revertAll(cmd *cobra.Command, c *client.Client, r spec.RevertAllRequest, asJSON bool) error {
	if r.WrittenBy == keeper.ByUpgrade {
		var err error
		r.WrittenBy, err = onlyUpgradeRun(cmd, c, r)
		if err != nil {
			return err
		}
	}
	releases := map[string]bool{}
	run := newBulkRun(cmd, "revert", r.DryRun, asJSON)
	err := run.pages(func(after string) (spec.ChangesView, error) {
		r.After = after
		v, err := client.Call(cmd.Context(), c, spec.RevertAll, r)
		for _, name := range v.Releases {
			releases[name] = true
		}
		return v.ChangesView, err
	})
	if err == nil && run.gaps == 0 && r.WrittenBy != "" && !releases[contract.ShortDigest(r.WrittenBy)] {
		err = unknownRelease(r, releases)
	}
	if err != nil {
		return err
	}
	notes, shown := revertNotes(r), []keeper.Outcome{
		keeper.Reverted, keeper.Unchanged, keeper.Conflict, keeper.NoEarlierState, keeper.Rejected,
	}
	if r.DeleteCreated {
		shown = append(shown, keeper.Deleted)
	} else if r.WrittenBy == "" && run.outcomes[keeper.NoEarlierState] > run.gaps {
		notes = append(notes, "entities that were created since stay as they are, unless you add --delete-created")
	}
	err = run.finish(notes, shown...)
	switch conflicts := run.outcomes[keeper.Conflict]; {
	case err != nil:
		return err
	case conflicts > 0:
		hint := "repair them with " + repairSteps(r) + "; or discard their later writes with --force"
		if r.WrittenBy == "" {
			hint = "pick their states with drover entity history and --number; or accept the listed losses with --force"
		}
		return command.WithHint(
			fmt.Errorf("the revert is incomplete: it leaves %s", command.Counted(conflicts, "conflict")), hint)
	case run.gaps > 0:
		return command.WithHint(
			fmt.Errorf("the revert is incomplete: the history lacks %s", command.Counted(run.gaps, "state")),
			"repair the listed entities from a backup, with drover entity export --from and drover entity import; "+
				"leave out any that were purged since that backup")
	}
	return nil
}

// onlyUpgradeRun returns the run that keeper.ByUpgrade stands for. It refuses if the histories have several.
func onlyUpgradeRun(cmd *cobra.Command, c *client.Client, r spec.RevertAllRequest) (string, error) {
	var runs []string
	r.DryRun = true
	for more := true; more; more = r.After != "" {
		v, err := client.Call(cmd.Context(), c, spec.RevertAll, r)
		if err != nil {
			return "", err
		}
		for _, name := range v.Releases {
			if keeper.IsUpgrade(name) && !slices.Contains(runs, name) {
				runs = append(runs, name)
			}
		}
		r.After = v.Next
	}
	if len(runs) > 1 {
		slices.Sort(runs)
		return "", command.WithHint(fmt.Errorf("nothing was reverted: %d upgrades have written %s", len(runs), r.Type),
			"use --to, or name one run with --written-by: "+strings.Join(runs[max(len(runs)-20, 0):], ", "))
	}
	return append(runs, keeper.ByUpgrade)[0], nil
}

// unknownRelease is the error for a release that no entity knows of.
func unknownRelease(r spec.RevertAllRequest, releases map[string]bool) error {
	hint := "use --to"
	if releases[""] {
		hint = "a compiled-in kind or an older service library names no release, so use --to"
	}
	if delete(releases, ""); len(releases) > 0 {
		names := slices.Sorted(maps.Keys(releases))
		hint = "name one of " + strings.Join(names[:min(len(names), 20)], ", ") + "; or " + hint
	}
	return command.WithHint(fmt.Errorf("nothing was reverted: no present or saved state of %s is known to be "+
		"written by release %q", r.Type, r.WrittenBy), hint)
}
