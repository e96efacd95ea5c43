package worker

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sdk"
)

// newResult is the JSON of worker new.
type newResult struct {
	Name  string   `json:"name"`
	Lang  string   `json:"lang"`
	Dir   string   `json:"dir"`
	Files []string `json:"files"`
}

func newNewCommand() *cobra.Command {
	var names []string
	for _, l := range sdk.WorkerLanguages() {
		names = append(names, l.Name)
	}
	cmd := &cobra.Command{
		Use:   "new NAME --lang " + strings.Join(names, "|"),
		Short: "Create a worker project from a template",
		Long: `Create a directory NAME with a worker, a copy of the Drover library, and a node.toml for
"drover dev". NAME can be a path, whose last element becomes the name of the worker type. An existing
directory is never modified.`,
		Example: "  drover worker new poller --lang python",
		Args:    command.Wants("NAME"),
	}
	command.CompleteArgs(cmd, -1)
	lang, asJSON := cmd.Flags().String("lang", "", "`language`: "+strings.Join(names, ", ")), command.JSONFlag(cmd)
	named := cmd.Flags().Bool("named", false, "give the shards names and data, from the file NAME.jsonl")
	_ = cmd.RegisterFlagCompletionFunc("lang", cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		at, name, dir := slices.Index(names, *lang), filepath.Base(args[0]), filepath.Clean(args[0])
		switch {
		case at < 0:
			return command.UsageError(fmt.Errorf("--lang %q is not known", *lang),
				"choose one of "+strings.Join(names, ", "))
		case !command.IsProjectName(name) || name == "drover":
			return command.UsageError(fmt.Errorf("%q is not a valid name of a worker project", name),
				"use lowercase letters, digits and single hyphens, at most 64, starting with a letter: my-poller")
		}
		l := sdk.WorkerLanguages()[at]
		files, err := l.WorkerProject(name, *named)
		if err == nil {
			err = command.WriteProject(dir, files)
		}
		switch {
		case err != nil:
			return err
		case *asJSON:
			return command.WriteJSON(cmd.OutOrStdout(), newResult{name, l.Name, dir, slices.Sorted(maps.Keys(files))})
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: a worker in %s, whose code is in %s\n\nIn that directory, "+
			"\"drover dev\" runs a node and three workers.\n", dir, l.Title, l.Source)
		return err
	}
	return cmd
}
