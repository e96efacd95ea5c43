package strategy

import (
	"errors"
	"fmt"
	"io/fs"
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
	// Backup is where the old directory is kept, if it had files that the new one lacks or changes.
	Backup string `json:"backup,omitempty"`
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
		if res.Backup != "" {
			text += "The previous files are in " + res.Backup + ". Delete them unless you had edited some.\n"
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
		if dir := path.Dir(name); dir == "pluginapi" || dir == "pluginapi/policy" {
			old, err := os.ReadFile(filepath.Join(r.Dir, name))
			r.Changed = r.Changed || err != nil || string(old) != text
		}
	}
	staging, err := os.MkdirTemp(filepath.Dir(r.Dir), ".drover-")
	if err != nil {
		return err
	}
	fresh, old, keep := filepath.Join(staging, "new"), filepath.Join(staging, "old"), !hasOnly(r.Dir, files)
	err = command.WriteProject(fresh, files)
	if err == nil { // a backup must not end up in git
		err = os.WriteFile(filepath.Join(staging, ".gitignore"), []byte("*\n"), 0o644)
	}
	if err == nil {
		err = os.Rename(r.Dir, old)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(staging))
	}
	err = os.Rename(fresh, r.Dir)
	if err != nil {
		return errors.Join(err, os.Rename(old, r.Dir))
	}
	if keep {
		r.Backup = old
		return nil
	}
	return os.RemoveAll(staging)
}

// hasOnly reports whether each file of a directory is among some files, with the same content.
func hasOnly(dir string, files map[string]string) bool {
	same, tree := true, os.DirFS(dir)
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		want, known := files[name]
		same = same && known && string(text) == want
		return err
	})
	return same && err == nil
}
