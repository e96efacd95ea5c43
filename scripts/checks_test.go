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
pipe
  gate alone - false | cat
background
  gate idle - echo '--- FAIL: TestBroken'; exit 3
empty
  changed shared - echo 'ok  example 0.1s [no tests to run]'
good
  gate alone 60 echo good >>bin/ran
  release alone - echo other >>bin/ran
`)
	_, summary, _ := strings.Cut(c.run(1, "scripts/run-checks.sh gate changed"), "== summary")
	assert.Regexp(t, `FAILED .* pipe.1\nFAILED .* background.1\nFAILED .* empty.1\nok .* good.1\n`, summary)
	assert.Contains(t, summary, "TestBroken")
	assert.Equal(t, "good", c.ran())
	c.run(2, "scripts/run-checks.sh god")
	c.run(2, "MINUTES=1h scripts/run-checks.sh good")
}

func TestSummaryHasProcessorTimeBesideTheBudget(t *testing.T) {
	c := newCheckout(t, `
busy
  gate shared 1 (ulimit -t 2; while :; do :; done) || true
cheap
  gate shared 60 true
`)
	out := c.run(0, "scripts/run-checks.sh gate")
	assert.Regexp(t, `summary(?s:.*) s +[23] s +1  busy.1  over its budget\nok .* s +0 s +60  cheap.1\n`, out)
}

func TestRunnerResumes(t *testing.T) {
	c := newCheckout(t, `
a
  nightly alone - 2x echo a$(first_seed 10) >>bin/ran
b
  nightly alone - echo b1 >>bin/ran
  nightly alone - echo b2 >>bin/ran; false
  release alone - echo b3 >>bin/ran
`)
	const resume = "scripts/run-checks.sh -resume all"
	c.run(0, "PIECES=1 "+resume)
	assert.Equal(t, "b3 a1 b1", c.ran())
	assert.Regexp(t, `kept .* a.1\n`, c.run(1, "rm bin/ran; "+resume))
	c.run(1, resume)
	assert.Equal(t, "a11 b2 b2", c.ran(), "a failure is never kept")
	c.run(0, "rm bin/ran; scripts/run-checks.sh a.2")
	assert.Equal(t, "a11", c.ran())
}

func TestPartsOfATierHaveEachPieceOnce(t *testing.T) {
	c := newCheckout(t, "a\n  gate alone - false\n  changed,release alone - 3x echo $PIECE >>bin/ran\n")
	c.run(0, "scripts/run-checks.sh changed:1/2 && scripts/run-checks.sh changed:2/2")
	assert.Equal(t, "1 3 2", c.ran())
	c.run(2, "scripts/run-checks.sh changed:3/2")
}

// The shared pieces and the idle one can end only if they overlap with another.
func TestRunnerSharesTheMachine(t *testing.T) {
	c := newCheckout(t, `
a
  gate shared - 3x touch bin/$PIECE; timeout 60 sh -c 'until ls bin/1 bin/2 bin/3; do sleep 0.1; done'; \
    sleep 0.5; echo s >>bin/ran
  gate alone - echo alone >>bin/ran
  gate idle - timeout 60 sh -c 'until grep -q alone bin/ran; do sleep 0.1; done'; echo idle >>bin/ran
  gate first - sleep 0.5; echo first >>bin/ran
`)
	c.run(0, "scripts/run-checks.sh gate")
	assert.Equal(t, "first s s s alone idle", c.ran())
}

func TestInterruptedPieceEndsAndHasNoResult(t *testing.T) {
	for name, interrupt := range map[string]func(pid int) error{
		"kill":   func(pid int) error { return syscall.Kill(pid, syscall.SIGTERM) },
		"Ctrl-C": func(pid int) error { return syscall.Kill(-pid, syscall.SIGINT) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCheckout(t, "a\n  nightly alone - test -e bin/ran || { echo $$ >bin/ran; exec sleep 600; }\n")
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
	for _, line := range []string{
		"a", "B", "b", "gate", "gate alone - false", "  gat alone - false", "  gate, alone - false",
		"  gate alon - false", "  gate alone false", "  gate alone -", "  gate alone - 0x false",
		"  gate alone - true \\", "  covers:", "  covers: @unknown",
	} {
		table := []byte("a\n  gate alone - true\n" + line + "\n")
		require.NoError(t, os.WriteFile(filepath.Join(c.dir, "scripts/checks.txt"), table, 0o600))
		assert.Contains(t, c.run(2, "scripts/run-checks.sh gate"), "checks.txt:3: ", line)
	}
}

func TestTableWithTabsAndWindowsLineEnds(t *testing.T) {
	c := newCheckout(t, "a\r\n\r\n\tgate\talone\t-\techo \\\r\n\ta >>bin/ran\r\n")
	c.run(0, "scripts/run-checks.sh gate")
	assert.Equal(t, "a", c.ran())
}

func TestResultOfFilesThatChangedMeanwhileIsNotKept(t *testing.T) {
	c := newCheckout(t, "a\n  release alone - echo a >>bin/ran; touch new\n")
	const resume = "scripts/run-checks.sh -resume a"
	assert.Contains(t, c.run(0, resume), "NOT KEPT")
	c.run(0, "rm new; "+resume)
	assert.Equal(t, "a a", c.ran())
}

// A full disk leaves an empty file.
func TestEmptyResultIsNone(t *testing.T) {
	c := newCheckout(t, "a\n  release alone - echo a >>bin/ran\n")
	c.run(0, "scripts/run-checks.sh a && truncate -s 0 bin/checks/passed/* && scripts/run-checks.sh -resume a")
	assert.Equal(t, "a a", c.ran())
}

func TestPieceThatOnlySkipsFails(t *testing.T) {
	c := newCheckout(t, `
a
  gate alone - echo '--- SKIP: TestA (0s)'
  gate alone - echo '--- PASS: TestA (0s)'; echo '    --- SKIP: TestA/b (0s)'
  gate alone - echo '--- PASS: TestA (0s)'; echo '--- SKIP: TestAB (0s)'
  gate alone - echo '--- PASS: TestA (0s)'; echo '    --- PASS: TestA/a (0s)'; echo '    --- SKIP: TestA/b (0s)'
`)
	assert.Regexp(t, `FAILED .* a.1\nFAILED .* a.2\nok .* a.3\nok .* a.4`, c.run(1, "scripts/run-checks.sh a"))
}

const coveringRows = `
@code a/long/common/one a/long/common/two :!*_test.go :!*/DESIGN.md
code
  covers: @code
  covers: a/own_test.go
  uses: library
  changed alone - echo code >>bin/ran
page
  covers: README.md
  changed alone - echo page >>bin/ran
`

func TestResultHoldsUntilACoveredFileChanges(t *testing.T) {
	c := newCheckout(t, coveringRows)
	for _, step := range []struct{ edit, want string }{
		{"mkdir -p a/long/common/one; touch a/long/common/one/a.go README.md", "code page"},
		{commit, ""},
		{"touch other a/long/common/one/other_test.go", ""},
		{"touch library", "code"},
		{"echo >>scripts/checks-lib.sh", "code page"},
		{"touch a/own_test.go", "code"},
		{"echo >README.md", "page"},
		{"git checkout README.md", ""},
		{"rm a/long/common/one/a.go", "code"},
		{"sed -i 's/echo page/echo new/' scripts/checks.txt", "new"},
		{"echo module example >go.mod", "code new"},
		{"export RELEASE_GO=go1.99.0", "code new"},
	} {
		c.run(0, "rm -f bin/ran; "+step.edit+"; scripts/run-checks.sh -resume changed")
		assert.Equal(t, step.want, c.ran(), step.edit)
	}
}

// A new checkout has no results, and still runs only the rows that its own commits affect.
func TestOnlyChangedRowsRun(t *testing.T) {
	c := newCheckout(t, coveringRows)
	for _, step := range []struct{ edit, want string }{
		{"true", ""},
		{"touch README.md; " + commit + "; touch other; " + commit, "page"},
		{"touch library", ""},
		{"mkdir a; touch a/own_test.go", "code"},
		{"rm -r bin/checks; export SINCE=HEAD", "code"},
		{"rm -r bin/checks; git update-ref refs/remotes/origin/main HEAD", "code"},
	} {
		c.run(0, "rm -f bin/ran; "+step.edit+"; scripts/run-checks.sh -changed changed")
		assert.Equal(t, step.want, c.ran(), step.edit)
	}
	c.run(2, "SINCE=nothing scripts/run-checks.sh -changed changed")
}

func TestFailureRepeatsWithItsSeed(t *testing.T) {
	c := newCheckout(t, "a\n  covers: a\n  release alone - echo $TEST_SEED >>bin/ran; false\n")
	c.run(1, "scripts/run-checks.sh a")
	seed := c.ran()
	c.run(1, "touch README.md; "+commit+"; scripts/run-checks.sh a")
	assert.Equal(t, seed+" "+seed, c.ran())
}
