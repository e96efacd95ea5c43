package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/sharding"
)

func newAdoptCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "adopt [FILE]",
		Short: "Let a new cluster take over the PostgreSQL tables of a lost one",
		Long: `Release the tables in postgres.url from the cluster that they belong to. The next cluster that starts
with them takes them over, with the state of all entities. The command lists the types in the tables,
and refuses a configuration that gives one of them another number of shards or an incompatible entity.

Stop every node that uses the database first. The command reads a node's configuration and connects to
the database, not to a cluster. Without --confirm it changes nothing.`,
		Example: "  drover cluster adopt --config node.toml --confirm",
	}
	flags := addConfigFlags(cmd)
	flags.noFiles, flags.foreign = true, true
	confirm := cmd.Flags().Bool("confirm", false, "confirm that every node that used the database is stopped")
	id := cmd.Flags().String("database-id", "",
		"give the database this `ID`, so that a cluster accepts it in place of its own")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		options := postgres.AdoptOptions{DryRun: !*confirm}
		if *id != "" {
			if options.ID, err = sharding.ParseIncarnation(*id); err != nil {
				return command.UsageError(fmt.Errorf("--database-id: %w", err),
					"copy the ID from the error of the node that was refused")
			}
		}
		c, err := flags.load(args)
		if err != nil {
			return err
		}
		if c.Postgres.URL == "" {
			return command.UsageError(errors.New("postgres.url is not set"),
				"set it in the file or with DROVER_POSTGRES_URL")
		}
		var types []adoptedType
		var misfit error
		options.Accept = func(stored []postgres.StoredType) error {
			types, misfit = compareTypes(stored, c)
			return misfit
		}
		a, err := postgres.Adopt(cmd.Context(), c.Postgres.URL.Reveal(), options)
		if err != nil && misfit == nil {
			return command.WithHint(err, postgres.Hint(err))
		}
		for _, t := range c.Types {
			if t.Worker.Named {
				fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: the names of %s are not in the database: sync them "+
					"again, or restore them from a backup with --type %[1]s\n", t.Name)
			}
		}
		if !*asJSON {
			if err := writeAdoptedTypes(cmd.OutOrStdout(), types); err != nil {
				return err
			}
		}
		if misfit != nil {
			return misfit
		}
		return tellAdoption(cmd, a, types, *confirm, *asJSON)
	}
	return cmd
}

func tellAdoption(cmd *cobra.Command, a postgres.Adoption, types []adoptedType, confirmed, asJSON bool) error {
	view := struct {
		Shards        int64         `json:"shards"`
		FormerCluster string        `json:"formerCluster,omitempty"`
		Types         []adoptedType `json:"types"`
	}{Shards: a.Shards, Types: types}
	owner := "an unknown cluster"
	if a.Former != nil {
		owner, view.FormerCluster = "cluster "+a.Former.String(), a.Former.ID.String()
	}
	shards := command.Counted(int(a.Shards), "shard")
	switch {
	case !confirmed:
		return command.UsageError(fmt.Errorf("%s has %s of %s; nothing was changed", a.Database, shards, owner),
			"stop every node that uses the database, then add --confirm")
	case asJSON:
		return command.WriteJSON(cmd.OutOrStdout(), view)
	}
	return command.WriteText(cmd.OutOrStdout(), fmt.Sprintf(
		"Released %s of %s.\nThe next cluster that starts with %s takes over.\n", shards, owner, a.Database))
}
