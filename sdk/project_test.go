package sdk

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/hook"
	"github.com/droverhq/drover/internal/service/scenario"
)

// The binary has exactly the tracked files of the templates and their libraries: none is missing, and no build output
// has slipped in.
func TestEmbeddedFiles(t *testing.T) {
	roots := []string{"project", "typescript/page"}
	for _, l := range Languages() {
		roots = append(roots, l.Name+"/template")
		list, _ := os.ReadFile(l.Name + "/template/VENDOR")
		for line := range strings.Lines(string(list)) {
			require.Len(t, strings.Fields(line), 2, l.Name)
			roots = append(roots, path.Join(l.Name, strings.Fields(line)[0]))
		}
	}
	args := append([]string{"ls-files", "--cached", "--others", "--exclude-standard"}, roots...)
	tracked, err := exec.Command("git", args...).Output()
	if err != nil {
		t.Skip("not a git checkout")
	}
	embedded := project{}
	require.NoError(t, fs.WalkDir(files, ".", func(at string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			embedded[at] = ""
		}
		return err
	}))
	for _, file := range strings.Fields(string(tracked)) {
		_, ok := embedded[file]
		assert.True(t, ok, "add a pattern for %s to project.go", file)
		delete(embedded, file)
	}
	assert.Empty(t, embedded, "embedded, but in no template")
}

func TestGoSourceHasWholePackagesWithoutTests(t *testing.T) {
	require.NoError(t, fs.WalkDir(hook.Source, ".", func(at string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		got, _ := fs.Glob(hook.Source, path.Join(at, "*.go"))
		want, _ := fs.Glob(os.DirFS(".."), path.Join(at, "*.go"))
		want = slices.DeleteFunc(want, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
		if len(got) > 0 {
			assert.Equal(t, want, got, "correct the patterns in source.go")
		}
		return nil
	}))
}

func TestProjects(t *testing.T) {
	for _, l := range Languages() {
		p, err := l.Project("my-cart")
		require.NoError(t, err, l.Name)
		for _, file := range []string{l.Source, "README.md", "node.toml"} {
			assert.True(t, strings.Contains(p[file], "my-cart") || file == l.Source && p[file] != "", "%s: %s", l.Name,
				file)
		}
		assert.Contains(t, p[".gitignore"], "data/", l.Name)
		for at, text := range p {
			assert.False(t, strings.Contains(at+text, "__NAME__") || at == "VENDOR", "%s: %s", l.Name, at)
		}
		_, err = scenario.Parse("cart.toml", p["scenarios/cart.toml"])
		assert.NoError(t, err)
	}
}

func TestProjectWithPage(t *testing.T) {
	p, err := Language{Name: "typescript"}.Project("my-cart")
	require.NoError(t, err)
	require.NoError(t, AddPage(p, "my-cart"))
	assert.Contains(t, p["package.json"], `"drover:web"`)
	assert.Contains(t, p["drover/package.json"], "./dist/browser.js")
	for _, file := range []string{"README.md", "index.html", "src/page.ts", "src/web.ts"} {
		assert.Contains(t, p[file], "my-cart", file)
	}
}

// A Go project builds without the rest of this module, and with the versions that it is tested with.
func TestGoProjectHasItsImports(t *testing.T) {
	p, err := Language{Name: "go"}.Project("cart")
	require.NoError(t, err)
	has := map[string]bool{}
	for at := range p {
		has["github.com/droverhq/"+path.Dir(at)] = true
	}
	sums, err := os.ReadFile("../go.sum")
	require.NoError(t, err)
	var modules []string
	for line := range strings.Lines(p["go.sum"]) {
		module, version := strings.Fields(line)[0], strings.TrimSuffix(strings.Fields(line)[1], "/go.mod")
		assert.True(t, strings.Contains(string(sums), line), "update go/template/go.sum.in: %s", line)
		assert.Contains(t, p["go.mod"], module+" "+version)
		modules = append(modules, module+"/")
	}
	for at, text := range p {
		if path.Ext(at) != ".go" {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), at, text, parser.ImportsOnly)
		require.NoError(t, err)
		for _, spec := range file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			required := slices.ContainsFunc(modules, func(m string) bool { return strings.HasPrefix(imported+"/", m) })
			assert.True(t, has[imported] || required || !strings.Contains(imported, "."),
				"%s imports %s: add it to source.go or to go/template/go.mod.in", at, imported)
		}
	}
}
