package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/archtest"
)

// Whatever the first command of a series selects, a second one without flags runs exactly what is still missing.
func TestSeries(t *testing.T) {
	if testing.Short() {
		t.Skip("builds a test binary")
	}
	binary := filepath.Join(t.TempDir(), "sample.test")
	built, err := exec.Command("go", "test", "-vet=off", "-c", "-o", binary, "./testdata/sample").CombinedOutput()
	require.NoError(t, err, "%s", built)
	ran := func(list string, args ...string) string {
		var out strings.Builder
		require.NoError(t, run(&out, list, binary, args), &out)
		var tests []string
		for _, m := range regexp.MustCompile(`(?m)^ran Test(.*)$`).FindAllStringSubmatch(out.String(), -1) {
			tests = append(tests, m[1])
		}
		return strings.Join(tests, " ")
	}

	const all = "Quick QuickButSkipped Mixed/quick Mixed/slow"
	for _, tc := range []struct{ flag, first, second string }{
		{"-test.short=false", all, ""},
		{"-test.short=true", "Quick Mixed/quick", "QuickButSkipped Mixed/quick Mixed/slow"},
		{"-test.run=Mixed", "Mixed/quick Mixed/slow", "Quick QuickButSkipped"},
		{"-test.skip=Mixed", "Quick QuickButSkipped", "Mixed/quick Mixed/slow"},
		{"-test.run=Mixed/quick", "Mixed/quick", all},
		{"-test.skip=Mixed/slow", "Quick QuickButSkipped Mixed/quick", all},
	} {
		list := filepath.Join(t.TempDir(), "passed")
		assert.Equal(t, tc.first, ran(list, tc.flag), tc.flag)
		assert.Equal(t, tc.second, ran(list), "after %s", tc.flag)
	}

	list := filepath.Join(t.TempDir(), "passed")
	ran(list, "-test.run=Mixed")
	assert.Equal(t, "Quick", ran(list, "-test.skip=Skipped"), "the list adds to the command's own -skip")

	dir := t.TempDir()
	sample, err := filepath.Abs("testdata/sample")
	require.NoError(t, err)
	pending := func() string {
		var out strings.Builder
		require.NoError(t, printPending(&out, dir, []string{"./testdata/sample"}))
		return out.String()
	}
	assert.Contains(t, pending(), "testdata/sample", "nothing has run")
	ran(listOf(dir, sample), "-test.skip=Mixed")
	assert.Contains(t, pending(), "testdata/sample", "one test is left")
	ran(listOf(dir, sample))
	assert.Empty(t, pending())

	var out strings.Builder
	list = filepath.Join(t.TempDir(), "passed")
	require.Error(t, run(&out, list, binary, []string{"-fail"}))
	assert.Regexp(t, `(?s)ran TestMixed/slow.*as requested\n--- FAIL: TestQuick `, out.String(), "failures come last")
	assert.Equal(t, all, ran(list), "a failed run records nothing")
}

// A test that does less under -short and passes would never run at its full size in CI. So -short may only skip.
func TestShortOnlySkips(t *testing.T) {
	root := filepath.Join("..", "..")
	files, err := archtest.Files(root)
	require.NoError(t, err)
	require.NotEmpty(t, files)
	use := regexp.MustCompile(`(?m)^[^/\n]*testing\.Short\(\).*\n.*`)
	for _, f := range files {
		text, err := os.ReadFile(filepath.Join(root, f.Path))
		require.NoError(t, err)
		for _, lines := range use.FindAllString(string(text), -1) {
			assert.Contains(t, lines, ".Skip", "%s: call t.Skip on the next line; for a smaller run under -short, "+
				"write a second test", f.Path)
		}
	}
}
