package strategy

import (
	"cmp"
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

	harness bool // whether the directory has the test harness
}

func newStrategyVendorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "vendor [DIR]",
		Short: "Write Drover's packages into a strategy project",
		Long: `Replace the directory drover/ of a Go project from "drover strategy new" with this release's strategy
library. DIR is the project, by default the current directory. To update a project after an upgrade of
Drover, run this command, followed by "go mod tidy".

--harness adds the harness for Go tests, its modules in go.mod, and strategy_test.go unless that exists.
The project then keeps the harness. Git ignores it, so make runs this command in a new clone.

Beside a project in another language, --harness writes the Go module gotest/, with the harness and a test
of the built module. From then on, this command updates gotest/drover/.`,
		Example:           "  drover strategy vendor my-strategy",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	harness := cmd.Flags().Bool("harness", false, "also write the test harness, and a Go test that uses it")
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		res, err := vendor(filepath.Join(args...), *harness)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), res)
		}
		text := res.Dir + ": wrote the strategy library\n"
		if res.harness {
			text = res.Dir + ": wrote the strategy library and the test harness\n"
		}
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

// vendor writes the library of a Go project, or else the Go module beside a project in another language.
func vendor(project string, addHarness bool) (vendorResult, error) {
	res := vendorResult{Dir: filepath.Join(project, "drover")}
	tests := filepath.Join(project, goTestDir)
	switch {
	case isVendored(res.Dir):
	case isVendored(filepath.Join(tests, "drover")):
		res.Dir = filepath.Join(tests, "drover")
	case addHarness && !exists(filepath.Join(project, "go.mod")):
		return vendorResult{Dir: filepath.Join(tests, "drover"), harness: true}, writeGoTests(project)
	}
	err := res.write(addHarness)
	return res, err
}

func isVendored(dir string) bool {
	mark, _ := os.ReadFile(filepath.Join(dir, ".gitignore")) // vendorResult.write reports an error
	return strings.HasPrefix(string(mark), vendorMark)
}

// write replaces the directory. It swaps in a complete copy, because make would take a partial one for finished.
func (r *vendorResult) write(addHarness bool) error {
	mark, err := os.ReadFile(filepath.Join(r.Dir, ".gitignore"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if !strings.HasPrefix(string(mark), vendorMark) {
		return command.UsageError(fmt.Errorf("%s lacks the .gitignore of a generated strategy library", r.Dir),
			"name a project from drover strategy new --lang go, or add --harness for one in another language; "+
				"in an older Go project, copy drover/ from a new one")
	}
	// Git keeps drover/go.mod, so its requirements tell even in a new clone whether the project has the harness.
	required, _ := os.ReadFile(filepath.Join(r.Dir, "go.mod")) // a missing one is written again
	language := examples.Languages()[0]
	r.harness = addHarness || strings.Contains(string(required), "wazero")
	if r.harness {
		language = language.WithHarness()
	}
	project, err := language.Project("my-strategy", "drover")
	if err == nil && addHarness {
		if parent := filepath.Dir(r.Dir); isGoTestDir(parent) {
			project["strategy_test.go"] = moduleTest(filepath.Join(parent, ".."))
		}
		err = addGoTest(filepath.Dir(r.Dir), project)
	}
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

// addGoTest gives the project in dir the test of a generated one, and the modules that it needs. It replaces nothing.
func addGoTest(dir string, generated map[string]string) error {
	for _, name := range []string{"go.mod", "go.sum", "strategy_test.go"} {
		old, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil && (name == "go.mod" || !errors.Is(err, os.ErrNotExist)) {
			return err
		}
		text := string(old)
		if name == "strategy_test.go" {
			text = cmp.Or(text, generated[name])
		}
		for line := range strings.Lines(generated[name]) {
			switch fields := strings.Fields(line); {
			case name == "go.mod" && line[0] == '\t' && !strings.Contains(text, fields[0]+" "):
				text += "\nrequire " + line[1:]
			case name == "go.sum" && !strings.Contains(text, line):
				text += line
			}
		}
		if text == string(old) {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// hasOnly reports whether each file of a directory is among some files, with the same content. A go.mod may
// lack their requirements.
func hasOnly(dir string, files map[string]string) bool {
	same, tree := true, os.DirFS(dir)
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		want, known := files[name]
		same = same && known && (string(text) == want || name == "go.mod" && strings.HasPrefix(want, string(text)))
		return err
	})
	return same && err == nil
}
