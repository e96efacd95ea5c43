package strategy

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	examples "github.com/droverhq/drover/plugins-examples"
)

// vendorMark begins the .gitignore of a directory that vendor may replace. A checkout of Drover lacks it.
const vendorMark = `# Written by "drover strategy vendor".`

// vendorResult is what strategy vendor prints for machines.
type vendorResult struct {
	Dir     string `json:"dir"`
	Changed bool   `json:"changed"` // whether pluginapi, which git keeps, was different
}

func newStrategyVendorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "vendor [DIR]",
		Short: "Write Drover's packages into a Go strategy project",
		Long: `Replace the directory drover/ of a Go project from "drover strategy new" with this release's strategy
library and test harness. DIR is the project, by default the current directory.

Git keeps only the library, so make runs this command in a new clone. To update a project after an
upgrade of Drover, run it yourself, followed by "go mod tidy".`,
		Example:           "  drover strategy vendor my-strategy",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		res := vendorResult{Dir: filepath.Join(filepath.Join(args...), "drover")}
		err := res.write()
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), res)
		}
		text := res.Dir + ": wrote the strategy library and the test harness\n"
		if res.Changed {
			text += "This release's library differs from the project's. Review the change and commit it.\n"
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), text)
		return err
	}
	return cmd
}

// write replaces the directory. It swaps in a complete copy, because make would take a partial one for finished.
func (r *vendorResult) write() error {
	mark, err := os.ReadFile(filepath.Join(r.Dir, ".gitignore"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if !strings.HasPrefix(string(mark), vendorMark) {
		return command.UsageError(fmt.Errorf("%s lacks the .gitignore of a generated strategy library", r.Dir),
			"name a project from drover strategy new --lang go; in an older one, copy drover/ from a new one")
	}
	project, err := examples.Languages()[0].Project("my-strategy", "drover")
	if err != nil {
		return err
	}
	files := map[string]string{}
	for name, text := range project {
		name, vendored := strings.CutPrefix(name, "drover/")
		if !vendored {
			continue
		}
		files[name] = text
		if path.Dir(name) == "pluginapi" {
			old, err := os.ReadFile(filepath.Join(r.Dir, name))
			r.Changed = r.Changed || err != nil || string(old) != text
		}
	}
	staging, err := os.MkdirTemp(filepath.Dir(r.Dir), ".drover-")
	if err != nil {
		return err
	}
	fresh := filepath.Join(staging, "new")
	err = command.WriteProject(fresh, files)
	if err == nil {
		err = os.Rename(r.Dir, filepath.Join(staging, "old"))
	}
	if err == nil {
		err = os.Rename(fresh, r.Dir)
	}
	return errors.Join(err, os.RemoveAll(staging))
}
