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

func writeFiles(t *testing.T, dir string, files map[string]string) {
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
	}
}

// Each make runs just the steps whose inputs have changed. The module that a node may watch is written only by a plain
// "make", and only after all tests have passed.
func TestMakeRunsWhatHasChanged(t *testing.T) {
	const compiler = `#!/bin/sh
case "$*" in
*--print*) echo /;;
*mine.wasm*|build*) printf 'compile ' >>build/ran; mkdir -p target/wasm32-wasip1/release; touch Cargo.lock
  [ "$EDIT" != compile ] || echo 9 >version
  read=$(cat version); [ "$OTHER" != compile ] || { echo 6 >version; OTHER= make build; }
  echo $read | tee build/mine.wasm >target/wasm32-wasip1/release/strategy.wasm; [ "$FAIL" != compile ];;
*) printf '' >>build/checked;;
esac`
	const drover = `#!/bin/sh
case "$*" in *--strict) step=search;; *scenarios) step=scenarios;; *) exit;; esac
[ "$EDIT" != $step ] || rm scenarios/undone.toml
[ "$OTHER" != $step ] || echo other >build/mine.wasm
printf '%s ' $step >>build/ran; [ "$FAIL" != $step ]`
	for _, l := range Languages() {
		files, err := l.Project("mine", "drover")
		require.NoError(t, err)
		dir, bin := t.TempDir(), t.TempDir()
		writeFiles(t, dir, files)
		writeFiles(t, bin, map[string]string{"drover": drover})
		for _, name := range strings.Fields("go clang clang++ wasm-ld cargo rustc asc") {
			writeFiles(t, bin, map[string]string{name: compiler})
		}
		for _, step := range []struct{ script, ran, deployed string }{
			{"echo 1 >version; ! FAIL=search make", "compile search", ""},
			{"make test", "search", ""},
			{"make", "", "1"},
			{"rm -f build/checked; make; make build test; ! test -e build/checked", "", "1"},
			{"echo 2 >version; ! FAIL=compile make", "compile", "1"},
			{"! FAIL=scenarios make build/dev/mine.wasm; ! test -e build/dev/mine.wasm", "compile scenarios", "1"},
			{"make build/dev/mine.wasm; cmp version build/dev/mine.wasm", "scenarios", "1"},
			{"! FAIL=search make", "search", "1"},
			{"make", "search", "2"},
			{"touch -t 200001010000 added.h; make", "compile search", "2"},
			{"rm added.h; make", "compile search", "2"},
			{"mkdir scenarios/more; touch scenarios/more/a.toml; make", "search", "2"},
			{"echo >>scenarios/more/a.toml; make", "search", "2"},
			{"rm scenarios/strategy.toml; make", "search", "2"},
			{`echo >>"$BIN/drover"; touch -t 200001010000 "$BIN/drover"; make`, "compile search", "2"},
			{"rm build/mine.wasm; make", "compile search", "2"},
			{"mkdir data-a; touch data-a/LOCK; echo >>node.toml; rm mine.wasm; make", "", "2"},
			{"! FAIL=search make -B", "compile search", "2"},
			{"make", "search", "2"},
			// An edit during a step is undone afterwards.
			{"echo 3 >version; EDIT=compile make build; echo 3 >version; make", "compile compile search", "3"},
			{"touch scenarios/undone.toml; EDIT=search make test; touch scenarios/undone.toml", "search", "3"},
			{"make", "compile search", "3"},
			{"make", "", "3"},
			// The compiler of another make ends during a test.
			{"echo 4 >version; ! OTHER=search make", "compile search", "3"},
			{"! OTHER=scenarios make build/dev/mine.wasm; ! test -e build/dev/mine.wasm", "compile scenarios", "3"},
			{"make", "compile search", "4"},
			// Another make builds a later edit, and ends first.
			{"echo 5 >version; OTHER=compile make build; make", "compile compile compile search", "6"},
		} {
			cmd := exec.CommandContext(t.Context(), "sh", "-c",
				"mkdir -p build && : >build/ran && "+strings.ReplaceAll(step.script, "; ", " && "))
			cmd.Dir, cmd.Env = dir, []string{"BIN=" + bin, "PATH=" + bin + ":" + os.Getenv("PATH")}
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s: %s: %s", l.Name, step.script, out)
			for name, want := range map[string]string{"build/ran": step.ran, "mine.wasm": step.deployed} {
				got, _ := os.ReadFile(filepath.Join(dir, name))
				require.Equal(t, want, strings.TrimSpace(string(got)), "%s: %s: %s", l.Name, step.script, name)
			}
		}
	}
}

func TestGoProjectIsSmall(t *testing.T) {
	files, err := Languages()[0].Project("mine", "drover")
	require.NoError(t, err)
	assert.Less(t, len(files), 60)
	assert.NotContains(t, files["go.mod"]+files["drover/go.mod"], "indirect", "it needs no download")
}

// A Go project has every file and module that the compiler needs for the harness.
func TestGoProjectHasTheHarness(t *testing.T) {
	files, err := Languages()[0].WithHarness().Project("mine", "drover")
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
		case strings.HasPrefix(name, "drover/pluginapi/policy/"):
			assert.NotEmpty(t, files["drover/pluginapi/policy/policy.go"])
		case name != "drover/pluginapi/source.go":
			assert.NotEmpty(t, files[name], "add %s to source.go", name)
		}
	}
}

// Git keeps exactly the packages from which the module is compiled, and make writes the others in a clone.
func TestGoProjectCommitsNoHarness(t *testing.T) {
	files, err := Languages()[0].WithHarness().Project("mine", "drover")
	require.NoError(t, err)
	dir := t.TempDir()
	writeFiles(t, dir, files)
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
