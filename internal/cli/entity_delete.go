package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func newDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete TYPE ID | TYPE --prefix TEXT --purge",
		Short: "Delete the state of a durable entity",
		Long: `Delete the state, collections, log, events and alarms of a durable entity, even if they are
unreadable.

Its pending Sends and effects still complete, but their replies are discarded. If the type keeps a
history, the state stays there. Otherwise this cannot be undone.

--purge also removes the history and the stored replies, even of an entity without a state, and
returns when all of it is deleted. Repeating it after an interruption is safe. "drover cluster erasure"
shows when the bytes have left the disks.`,
		Example: `  drover entity delete account ada --accept-data-loss
  drover entity delete ticket --prefix acme/ --purge --dry-run`,
	}
	var r spec.PurgeAllRequest
	cmd.Flags().BoolVar(&r.AcceptDataLoss, "accept-data-loss", false, "confirm that the state will be lost permanently")
	purge := cmd.Flags().Bool("purge", false, "also remove the history and the stored replies")
	cmd.Flags().StringVar(&r.Prefix, "prefix", "", "with --purge: all entities whose ID begins with this `text`")
	cmd.Flags().BoolVar(&r.Force, "force", false, "with --purge: abandon unfinished Sends and effects")
	cmd.Flags().BoolVar(&r.DryRun, "dry-run", false, "with --purge: report what would happen, and change nothing")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		byPrefix := cmd.Flags().Changed("prefix")
		if !*purge && (byPrefix || r.Force || r.DryRun) {
			return command.UsageOf(cmd)("--prefix, --force and --dry-run need --purge")
		} else if byPrefix {
			return command.Wants("TYPE")(cmd, args)
		}
		return command.Wants("TYPE", "ID")(cmd, args)
	}
	flags := addEntityFlags(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if *purge && !r.AcceptDataLoss && !r.DryRun {
			return command.UsageError(errors.New("a purge cannot be undone"),
				"check it with --dry-run, then add --accept-data-loss")
		}
		if r.Type = sharding.TypeName(args[0]); len(args) == 1 {
			return purgeAll(cmd, c, r, *flags.asJSON)
		}
		e, err := flags.parse(cmd, c, args)
		if err != nil {
			return err
		} else if *purge {
			return purgeOne(e, r)
		}
		return deleteOne(e, r.AcceptDataLoss)
	})
}

const purgeNote = "earlier backups and other entities may still have copies"

func purgeOne(e entityCall, r spec.PurgeAllRequest) error {
	v, err := client.Call(e.cmd.Context(), e.client, spec.Purge, spec.PurgeRequest{
		Type: r.Type, ID: e.id, AcceptDataLoss: r.AcceptDataLoss, Force: r.Force, DryRun: r.DryRun,
	})
	if err != nil {
		return err
	} else if v.Outcome == string(keeper.Unchanged) {
		return e.print(v, "nothing to purge: "+e.typ+" "+v.Shown()+" has no data")
	}
	verb := "purged "
	if r.DryRun {
		verb = "would purge "
	}
	lines := []string{dryRunNote(r.DryRun) + verb + e.typ + " " + v.Shown()}
	return e.print(v, append(lines, purgeNotes(e.cmd, e.client, r.Type)...)...)
}

func purgeAll(cmd *cobra.Command, c *client.Client, r spec.PurgeAllRequest, asJSON bool) (err error) {
	if r.Type == "" {
		return errNoTypeName
	}
	if r.Prefix, err = idPrefix(cmd, c, spec.ListRequest{Type: r.Type, Prefix: r.Prefix}); err != nil {
		return err
	} else if r.Prefix == "" {
		return command.UsageError(errors.New("--prefix is empty"), "drover cluster drop-type deletes a whole type")
	}
	run := newBulkRun(cmd, "purge", r.DryRun, asJSON)
	err = run.pages(func(after string) (spec.ChangesView, error) {
		r.After = after
		return client.Call(cmd.Context(), c, spec.PurgeAll, r)
	})
	if err == nil {
		err = run.finish(purgeNotes(cmd, c, r.Type), keeper.Purged, keeper.Unchanged, keeper.Conflict)
	}
	if err == nil && run.outcomes[keeper.Conflict] > 0 {
		return command.WithHint(errors.New("the purge is incomplete: some entities have unfinished work"),
			spec.OpenWorkHint)
	}
	return err
}

func deleteOne(e entityCall, accept bool) error {
	v, err := client.Call(e.cmd.Context(), e.client, spec.InspectEntity, spec.EntityRequest{
		Type: sharding.TypeName(e.typ), ID: e.id,
	})
	if err != nil {
		return err
	}
	name := e.typ + " " + v.Shown()
	if !v.Exists && v.Open == 0 {
		return e.print(v, "nothing to delete: "+name+" has no state and no work",
			"--purge also removes its history and stored replies")
	}
	if !accept {
		size := command.Counted(v.StateBytes, "byte")
		for _, c := range v.Collections {
			size += fmt.Sprintf(", %s in %s", entryCount(c.Count), c.Name)
		}
		return command.UsageError(fmt.Errorf("this deletes the state (%s), log, events and alarms of %s permanently",
			size, name),
			"check it with "+commandFor("inspect", v.EntityName)+", then add --accept-data-loss")
	}
	if v, err = client.Call(e.cmd.Context(), e.client, spec.DeleteEntity, spec.DeleteRequest{
		Type: sharding.TypeName(e.typ), ID: e.id, AcceptDataLoss: true,
	}); err != nil {
		return err
	}
	if v.Open > 0 {
		return e.print(v, "deleted "+name,
			"its unfinished Sends and effects continue: "+commandFor("inspect", v.EntityName))
	}
	return e.print(v, "deleted "+name)
}
