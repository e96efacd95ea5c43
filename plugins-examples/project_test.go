package examples

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The module that a node may watch is written only by "make", and only after its tests have passed.
func TestOnlyATestedModuleIsDeployed(t *testing.T) {
	for _, l := range Languages() {
		files, err := l.Project("mine", "drover")
		require.NoError(t, err)
		dir := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(dir, "build"), 0o700))
		for name, text := range map[string]string{
			"Makefile": files["Makefile"], "build/mine.wasm": "", "go": "#!/bin/sh\n",
		} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
		}
		run := func(args ...string) (output string, ok bool) {
			cmd := exec.Command("make", append([]string{"-C", dir}, args...)...)
			cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
			out, err := cmd.CombinedOutput()
			return string(out), err == nil
		}
		commands, ok := run("--dry-run", "test")
		require.True(t, ok, commands)
		assert.NotContains(t, commands, " mine.wasm", l.Name)

		_, ok = run("--old-file=build", "DROVER=false")
		assert.False(t, ok, l.Name)
		assert.NoFileExists(t, filepath.Join(dir, "mine.wasm"), l.Name)
		out, _ := run("--old-file=build", "DROVER=true")
		assert.FileExists(t, filepath.Join(dir, "mine.wasm"), out)
	}
}

// A Go project has every file and module that the compiler needs for the harness.
func TestGoProjectHasTheHarness(t *testing.T) {
	files, err := Languages()[0].Project("mine", "drover")
	require.NoError(t, err)
	const format = `{{with .Module}}{{if .Main}}{{range $.GoFiles}}{{$.ImportPath}}/{{.}}
{{end}}{{if ne $.Name "pluginapi"}}{{range $.EmbedFiles}}{{$.ImportPath}}/{{.}}
{{end}}{{end}}{{else}}{{.Path}} {{.Version}}{{end}}{{end}}`
	out, err := exec.Command("go", "list", "-deps", "-f", format, "../host/harness").Output()
	require.NoError(t, err)
	for line := range strings.Lines(string(out)) {
		switch name, own := strings.CutPrefix(strings.TrimSpace(line), "github.com/droverhq/"); {
		case !own:
			assert.Contains(t, files["go.mod"], name, "add it to indirect in package gosource")
			assert.Contains(t, files["go.sum"], name)
		case name != "drover/pluginapi/source.go":
			assert.NotEmpty(t, files[name], "add %s to source.go", name)
		}
	}
}
