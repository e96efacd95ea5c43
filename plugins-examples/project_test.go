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
		require.NoError(t, os.MkdirAll(filepath.Join(dir, "drover", "host"), 0o700))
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

// Git keeps exactly the packages from which the module is compiled, and make writes the others in a clone.
func TestGoProjectCommitsNoHarness(t *testing.T) {
	files, err := Languages()[0].Project("mine", "drover")
	require.NoError(t, err)
	dir := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	run := func(script string) string {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE; "+script)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	assert.NotContains(t, run("make --dry-run"), "strategy vendor")
	run("git init -q && git add . && git clean -qfdX")
	assert.Equal(t, "drover\ndrover/pluginapi\ndrover/pluginapi/policy\n", run("find drover -type d"))
	run("GOWORK=off GOPROXY=off GOOS=wasip1 GOARCH=wasm go list -buildvcs=false -deps ./guest")
	assert.Contains(t, run("make --dry-run"), "strategy vendor")
}
