package sdk

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests of a new worker pass with the command of its README, and fail once the handler is broken.
func TestWorkerProjectsPassTheirTests(t *testing.T) {
	if testing.Short() {
		t.Skip("builds projects")
	}
	for _, l := range WorkerLanguages() {
		for _, named := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s named=%t", l.Name, named), func(t *testing.T) {
				files, err := l.WorkerProject("poller", named)
				require.NoError(t, err)
				command := workerTests[l.Name]
				if l.Name == "shell" {
					require.NotContains(t, files["README.md"], "test")
					return
				}
				require.Contains(t, files["README.md"], "`"+command+"`")
				_, err = exec.LookPath(strings.Fields(command)[0])
				if err != nil {
					require.Empty(t, os.Getenv("ALL_LANGUAGES"), err)
					t.Skip(err)
				}
				dir := t.TempDir()
				run := func() (string, error) {
					for at, text := range files {
						require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, at)), 0o700))
						require.NoError(t, os.WriteFile(filepath.Join(dir, at), []byte(text), 0o600))
					}
					cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
					cmd.Dir, cmd.Env = dir, append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "npm_config_audit=false")
					out, err := cmd.CombinedOutput()
					return string(out), err
				}
				out, err := run()
				require.NoError(t, err, out)
				require.Contains(t, out, map[bool]string{false: "shard 1 stops", true: "shard oslo stops"}[named])

				files[l.Source] = breakHandler.Replace(files[l.Source])
				out, err = run()
				require.Error(t, err, out)
				require.Contains(t, out, "no disk")
			})
		}
	}
}

// breakHandler makes each template's handler fail as it starts.
var breakHandler = strings.NewReplacer(
	"\tshard.SetLoad(", "\tfunc() { panic(\"no disk\") }()\n\tshard.SetLoad(",
	"    shard.set_load(", "    raise OSError('no disk')\n    shard.set_load(",
	"  shard.setLoad(", "  if (shard.held) throw new Error('no disk');\n  shard.setLoad(",
)

func TestTheManualShowsTheWorkerProjectsTests(t *testing.T) {
	page, err := os.ReadFile("../docs/workers/testing.md")
	require.NoError(t, err)
	words := func(text []byte) string { return strings.Join(strings.Fields(string(text)), " ") }
	for language, file := range map[string]string{
		"python": "python/test_worker.py", "ts": "typescript/src/worker.test.ts", "go": "go/worker_test.go",
	} {
		source, err := workerFiles.ReadFile("worker/" + file)
		require.NoError(t, err)
		block := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(page)[1]
		require.Contains(t, words(source), words(block))
	}
}
