//go:build linux

package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// checkout is a repository with the real runner and a table of the test's own.
type checkout struct {
	*testing.T
	dir string
}

func newCheckout(t *testing.T, table string) checkout {
	t.Parallel()
	for _, tool := range []string{"bash", "git"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	c := checkout{t, t.TempDir()}
	require.NoError(t, os.CopyFS(filepath.Join(c.dir, "scripts"), os.DirFS(".")))
	require.NoError(t, os.WriteFile(filepath.Join(c.dir, "scripts/checks.txt"), []byte(table), 0o600))
	// At idle priority, a piece would starve beside other tests.
	require.NoError(t, os.WriteFile(filepath.Join(c.dir, "chrt"), []byte("#!/bin/sh\nshift 2; exec \"$@\"\n"), 0o700))
	c.run(0, "echo bin >.gitignore && git init -q && "+commit)
	return c
}

const commit = "git add . && git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m test"

func (c checkout) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + c.dir + ":" + os.Getenv("PATH"), "GOTOOLCHAIN=local"}
	return cmd
}

func (c checkout) run(exitCode int, script string) string {
	c.Helper()
	cmd := c.command(script)
	out, _ := cmd.CombinedOutput()
	require.Equal(c, exitCode, cmd.ProcessState.ExitCode(), "%s", out)
	return string(out)
}

// ran returns what the pieces have appended to bin/ran.
func (c checkout) ran() string {
	data, _ := os.ReadFile(filepath.Join(c.dir, "bin/ran"))
	return strings.Join(strings.Fields(string(data)), " ")
}

func TestRunnerContinuesAfterFailures(t *testing.T) {
	c := newCheckout(t, `
pipe code alone
  false | cat
background code idle
  echo '--- FAIL: TestBroken'; exit 3
empty system shared
  echo 'ok  example 0.1s [no tests to run]'
good code alone
  echo good >>bin/ran
other long alone
  echo other >>bin/ran
`)
	_, summary, _ := strings.Cut(c.run(1, "scripts/run-checks.sh code system"), "== summary")
	assert.Regexp(t, `FAILED .* pipe.1\nFAILED .* background.1\nFAILED .* empty.1\nok +\d+ s +\d+ s  good.1`, summary)
	assert.Contains(t, summary, "TestBroken")
	assert.Equal(t, "good", c.ran())
	c.run(2, "scripts/run-checks.sh god")
	c.run(2, "MINUTES=1h scripts/run-checks.sh good")
}

func TestRunnerResumes(t *testing.T) {
	c := newCheckout(t, `
a long alone
  2x echo a$(first_seed 10) >>bin/ran
b long alone
  echo b1 >>bin/ran
  echo b2 >>bin/ran; false
`)
	const resume = "scripts/run-checks.sh -resume all"
	c.run(0, "PIECES=1 "+resume)
	c.run(1, resume)
	c.run(1, resume)
	assert.Equal(t, "a1 b1 a11 b2", c.ran())
	c.run(0, "rm bin/ran; scripts/run-checks.sh a.2")
	assert.Equal(t, "a11", c.ran())
	c.run(2, "rm bin/ran; touch new; "+resume)
	c.run(1, commit+" && "+resume)
	assert.Equal(t, "a1 b1 a11 b2", c.ran())
}

// The shared pieces and the idle one can end only if they overlap with another.
func TestRunnerSharesTheMachine(t *testing.T) {
	c := newCheckout(t, `
idle code idle
  timeout 60 sh -c 'until grep -q alone bin/ran; do sleep 0.1; done'; echo idle >>bin/ran
shared code shared
  3x touch bin/$PIECE; timeout 60 sh -c 'until ls bin/1 bin/2 bin/3; do sleep 0.1; done'; sleep 0.5; echo s >>bin/ran
alone code alone
  echo alone >>bin/ran
`)
	c.run(0, "scripts/run-checks.sh code")
	assert.Equal(t, "s s s alone idle", c.ran())
}

func TestInterruptedPieceEndsAndHasNoResult(t *testing.T) {
	for name, interrupt := range map[string]func(pid int) error{
		"kill":   func(pid int) error { return syscall.Kill(pid, syscall.SIGTERM) },
		"Ctrl-C": func(pid int) error { return syscall.Kill(-pid, syscall.SIGINT) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCheckout(t, "a long alone\n  test -e bin/ran || { echo $$ >bin/ran; exec sleep 600; }\n")
			cmd := c.command("exec env --default-signal=INT scripts/run-checks.sh -resume all")
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			require.NoError(t, cmd.Start())
			require.Eventually(t, func() bool { return c.ran() != "" }, time.Minute, 10*time.Millisecond)
			require.NoError(t, interrupt(cmd.Process.Pid))
			require.Error(t, cmd.Wait())
			pid, err := strconv.Atoi(c.ran())
			require.NoError(t, err)
			assert.ErrorIs(t, syscall.Kill(pid, 0), syscall.ESRCH)
			assert.Contains(t, c.run(0, "scripts/run-checks.sh -resume all"), "== a.1")
		})
	}
}

func TestMistakesInTheTableAreRefused(t *testing.T) {
	c := newCheckout(t, "")
	for _, rows := range []string{
		"a long alone\n  false", "b cod alone\n  false", "b code alon\n  false", "B code alone\n  false",
		"b code alone", "  pages: README.md", "false", "  0x false", "  true \\\n  false",
	} {
		table := []byte("a code alone\n  true\n" + rows + "\n")
		require.NoError(t, os.WriteFile(filepath.Join(c.dir, "scripts/checks.txt"), table, 0o600))
		assert.Contains(t, c.run(2, "scripts/run-checks.sh code"), "checks.txt:3: ", rows)
	}
}

func TestTableWithTabsAndWindowsLineEnds(t *testing.T) {
	c := newCheckout(t, "a code alone\r\n\r\n\techo a >>bin/ran\r\n")
	c.run(0, "scripts/run-checks.sh code")
	assert.Equal(t, "a", c.ran())
}

func TestChangedCodeGetsNoResult(t *testing.T) {
	c := newCheckout(t, "edit long alone\n  echo >>chrt\ncommit code shared\n  "+commit+"\n")
	assert.Contains(t, c.run(1, "scripts/run-checks.sh edit"), "0 failed, 1 left")
	assert.Contains(t, c.run(1, "scripts/run-checks.sh commit"), "0 failed, 1 left")
}

// A full disk leaves an empty file.
func TestEmptyResultIsNone(t *testing.T) {
	c := newCheckout(t, "a long alone\n  echo a >>bin/ran\n")
	c.run(0, "scripts/run-checks.sh a && truncate -s 0 bin/checks/*/a.1 && scripts/run-checks.sh -resume a")
	assert.Equal(t, "a a", c.ran())
}

func TestPieceThatOnlySkipsFails(t *testing.T) {
	c := newCheckout(t, `
a long alone
  echo '--- SKIP: TestA (0s)'
  echo '--- PASS: TestA (0s)'; echo '    --- SKIP: TestA/b (0s)'
  echo '--- PASS: TestA (0s)'; echo '--- SKIP: TestAB (0s)'
  echo '--- PASS: TestA (0s)'; echo '    --- PASS: TestA/a (0s)'; echo '    --- SKIP: TestA/b (0s)'
`)
	assert.Regexp(t, `FAILED .* a.1\nFAILED .* a.2\nok .* a.3\nok .* a.4`, c.run(1, "scripts/run-checks.sh a"))
}

func TestQuickTierEndsAFailingRun(t *testing.T) {
	for name, quick := range map[string]string{
		"alone": "bad quick alone\n  false\n",
		// A failure in the background also ends the piece that runs meanwhile.
		"idle": "bad quick idle\n  until test -e bin/began; do sleep 0.1; done; false\n" +
			"slower quick alone\n  touch bin/began; sleep 600\n",
	} {
		t.Run(name, func(t *testing.T) {
			c := newCheckout(t, "last code alone\n  echo last >>bin/ran\n"+
				"first quick alone\n  echo first >>bin/ran\n"+quick)
			for _, flag := range []string{"", "-resume"} {
				assert.Contains(t, c.run(1, "timeout 300 scripts/run-checks.sh "+flag+" quick code"),
					map[string]string{"alone": "1 failed, 1 left", "idle": "1 failed, 2 left"}[name])
				assert.Equal(t, "first", c.ran())
			}
		})
	}
}

func TestRowsWaitForTheQuickTier(t *testing.T) {
	c := newCheckout(t, `
later code idle
  echo later >>bin/ran
lint quick idle
  timeout 60 sh -c 'until grep -q alone bin/ran; do sleep 0.1; done'; sleep 0.5; echo lint >>bin/ran
alone quick alone
  echo alone >>bin/ran
last code alone
  echo later >>bin/ran
`)
	c.run(0, "scripts/run-checks.sh quick code")
	assert.Equal(t, "alone lint later later", c.ran())
}

func TestLongResultsOutliveEditsOfProse(t *testing.T) {
	c := newCheckout(t, `
ci code alone
  echo ci >>bin/ran
plain long alone
  echo plain >>bin/ran
reader long alone
  pages: docs/reference/cli.md
  echo reader >>bin/ran
`)
	c.run(0, "mkdir -p docs/reference docs/strategies template")
	for _, step := range []struct{ edited, want string }{
		{"docs/reference/cli.md", "ci plain reader"},
		{"docs/reference/http.md README.md template/DESIGN.md", "ci"},
		{"docs/reference/cli.md", "ci reader"},
		{"docs/strategies/overload.toml", "ci plain reader"},
		{"template/README.md", "ci plain reader"},
	} {
		out := c.run(0, "rm -f bin/ran; echo | tee -a "+step.edited+"; "+commit+"; scripts/run-checks.sh -resume all")
		assert.Equal(t, step.want, c.ran(), step.edited)
		assert.Regexp(t, `summary(?s:.*)ok .* plain.1`, out)
	}
	out := c.run(2, "git rm -q docs/reference/cli.md; scripts/run-checks.sh reader")
	assert.Contains(t, out, "pages of reader")
}

func TestOnlyCommittedCodeHasKeptResults(t *testing.T) {
	c := newCheckout(t, "a long alone\n  echo $TEST_SEED >>bin/ran; test -e fix\n")
	const resume = "scripts/run-checks.sh -resume a"
	c.run(1, resume)
	seed := c.ran()
	c.run(0, "touch fix; scripts/run-checks.sh a")
	c.run(1, "rm fix bin/ran; touch README.md; "+commit+"; "+resume)
	assert.Empty(t, c.ran(), "a failure is inherited too")
	c.run(1, "scripts/run-checks.sh a")
	assert.Equal(t, seed, c.ran(), "and can be repeated")
}
