//go:build linux

package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// commitFiles writes files, given as pairs of a path and a text, and commits them.
func (c checkout) commitFiles(pairs ...string) {
	for i := 0; i < len(pairs); i += 2 {
		path := filepath.Join(c.dir, pairs[i])
		require.NoError(c, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(c, os.WriteFile(path, []byte(pairs[i+1]), 0o600))
	}
	c.run(0, commit)
}

func TestChangeBase(t *testing.T) {
	c := newCheckout(t, "")
	changed := func(script string) string {
		out := c.run(0, script+`; . scripts/changes.sh; changed_files "$(change_base)"`)
		return strings.Join(strings.Fields(out), " ")
	}
	assert.Contains(t, changed("git branch -M main"), "scripts/checks.txt", "without a parent")
	c.commitFiles("a", "")
	c.commitFiles("b", "")
	assert.Equal(t, "b", changed("true"), "a clone with no other branch")
	assert.Equal(t, "a c", changed("rm a; touch c"), "uncommitted changes")
	assert.Equal(t, "a c d", changed("git checkout -qb topic; "+commit+"; touch d; "+commit), "a branch")
	assert.Equal(t, "d", changed("SINCE=HEAD^"))
	assert.Equal(t, "a c d", changed("git checkout -q --detach; git update-ref refs/remotes/origin/main main; "+
		"git branch -qD main"), "a pull request")
	assert.Equal(t, "d", changed("git branch main origin/main; git update-ref refs/remotes/origin/main HEAD^"),
		"main is behind")
	c.run(128, ". scripts/changes.sh; changed_packages 0000000000000000000000000000000000000001")
	assert.Contains(t, c.run(2, ". scripts/changes.sh; SINCE=nothing change_base"), "name a commit")
}

func TestChangedPackages(t *testing.T) {
	c := newCheckout(t, "")
	c.run(0, "rm scripts/*_test.go") // this file names the page too
	c.commitFiles("go.mod", "module example\n", "gone/a.go", "package gone", "same/a.go", "package same",
		"data/a.go", "package data", "reader/a_test.go", "package reader // \"../docs/concepts.md\"",
		"runner/a_test.go", "package runner // \"../shared/cases.json\"")
	c.commitFiles("same/inner/a.go", "package inner", "data/testdata/deep/café", "", "docs/concepts.md", "",
		"shared/cases.json", "")
	assert.Equal(t, "./data\n./reader\n./runner\n./same/inner\n",
		c.run(0, "rm -r gone; . scripts/changes.sh; changed_packages HEAD^"))
}

func TestRepeat(t *testing.T) {
	if testing.Short() {
		t.Skip("builds test binaries")
	}
	cache, err := exec.Command("go", "env", "GOCACHE").Output()
	require.NoError(t, err)
	repeat := "TMPDIR='" + t.TempDir() + "' GOCACHE='" + strings.TrimSpace(string(cache)) +
		"' COUNT=3 scripts/repeat.sh"
	const head = "package a\n\nimport \"testing\"\n\n"
	const same = "func TestSame(t *testing.T) { t.Fail() }\n\nfunc TestWrapped(t *testing.T) { testWrapped(t) }\n"

	c := newCheckout(t, "")
	c.commitFiles("go.mod", "module example\n", "a/a_test.go", head+same+"func testWrapped(t *testing.T) {\n}\n")
	c.commitFiles("a/moved_test.go", head+same, "a/a_test.go", head+`var runs int

func testWrapped(t *testing.T) {
	runs++
	if runs == 4 {
		t.Error("unsteady")
	}
}
`+"func TestNew(t *testing.T) { t.Skip() }\n")
	out := c.run(0, repeat)
	assert.Contains(t, out, "a, 3 times: ^(TestNew|TestWrapped)$")
	assert.Contains(t, out, "NOT REPEATED: TestNew\n== 0 of 1")
	assert.Contains(t, c.run(1, strings.Replace(repeat, "COUNT=3", "COUNT=4", 1)), "unsteady")
	c.run(2, repeat+" a TestNone")
	c.run(2, "COUNT=0 scripts/repeat.sh")
}
