package strategy

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/droverhq/drover/internal/cli/command"
	examples "github.com/droverhq/drover/plugins-examples"
)

// goTestDir is the Go module beside a project in another language. It cannot be the project itself: Rust has its own
// drover/, and Go refuses a package that has C files.
const goTestDir = "gotest"

const moduleTestSource = `package strategy

import (
	"testing"

	"github.com/droverhq/drover/host/harness"
)

// The harness plays a cluster against the built module: here three nodes, of which b has all twelve shards.
// Build the module first. Git ignores the harness, so run "drover strategy vendor" in a new clone of the project.
func TestConverges(t *testing.T) {
	s := harness.Open(t, %q)
	harness.Converges(t, s, harness.NewCluster(3, 12).AllOn("b"), 10)
}
`

var builtModule = regexp.MustCompile(`build/[\w.-]+\.wasm`)

// moduleTest returns a Go test of the module that a project's Makefile builds.
func moduleTest(project string) string {
	makefile, _ := os.ReadFile(filepath.Join(project, "Makefile")) // without one, the user corrects the path
	module := builtModule.FindString(string(makefile))
	if module == "" {
		module = "build/strategy.wasm"
	}
	return fmt.Sprintf(moduleTestSource, "../"+module)
}

// isGoTestDir reports whether a Go module is one that writeGoTests has written, and so has no strategy of its own.
func isGoTestDir(dir string) bool {
	abs, _ := filepath.Abs(dir)
	return filepath.Base(abs) == goTestDir && !exists(filepath.Join(dir, "strategy.go"))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// writeGoTests creates goTestDir in a project, either completely or not at all.
func writeGoTests(project string) error {
	dir := filepath.Join(project, goTestDir)
	if exists(dir) {
		return command.UsageError(fmt.Errorf("%s exists, and is not a generated Go module", dir), "rename it")
	}
	files, err := examples.Languages()[0].WithHarness().Project(goTestDir, "drover")
	if err != nil {
		return err
	}
	for name := range files {
		if name != "go.mod" && name != "go.sum" && !strings.HasPrefix(name, "drover/") {
			delete(files, name)
		}
	}
	files["strategy_test.go"] = moduleTest(project)
	staging, err := os.MkdirTemp(filepath.Dir(dir), ".drover-")
	if err != nil {
		return command.WithHint(err, "name the directory of a strategy project")
	}
	fresh := filepath.Join(staging, goTestDir)
	err = command.WriteProject(fresh, files)
	if err == nil {
		err = os.Rename(fresh, dir)
	}
	return errors.Join(err, os.RemoveAll(staging))
}
