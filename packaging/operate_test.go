//go:build linux

package packaging

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/buildinfo"
	"github.com/droverhq/drover/internal/testkit/pagetest"
)

// Following docs/operations/install.md yields a three-machine cluster with TLS from the Debian package. The page's
// node.toml is the one that the package installs.
func TestOperatePage(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "docs", "operations", "install.md"))
	require.NoError(t, err)
	shipped, err := os.ReadFile("node.toml")
	require.NoError(t, err)
	machines, _, ok := strings.Cut(string(page), "\n### 5. Allow client access\n")
	require.True(t, ok)
	require.Contains(t, machines, "`node.toml`:\n\n```toml\n"+string(shipped)+"```\n")

	need(t)
	n := boot(t, "a", "b", "c")
	desk := t.TempDir()
	named := "drover_" + strings.TrimPrefix(buildinfo.Release, "v") + "_amd64.deb"
	require.NoError(t, os.Symlink(deb(t, buildinfo.Release), filepath.Join(desk, named)))
	tools := filepath.Join(desk, "bin")
	archive := filepath.Join(release(t, buildinfo.Release),
		"drover_"+buildinfo.Release+"_linux_"+runtime.GOARCH+".tar.gz")
	require.NoError(t, do("mkdir "+tools+" && tar -xzf "+archive+" --strip-components=1 -C "+tools))

	runner := pagetest.Runner{
		Dir:   desk,
		Env:   []string{"PATH=" + filepath.Join(n.dir, "bin") + ":" + tools + ":" + os.Getenv("PATH")},
		Again: func(line string) bool { return strings.HasSuffix(line, "drover cluster members") },
	}
	for _, step := range pagetest.Steps(machines) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		said, err := runner.Do(ctx, step)
		cancel()
		if err != nil {
			for _, c := range n.computers {
				journal, _ := n.try(c.name, "systemctl --no-pager status drover; journalctl --no-pager -n 30 -u drover")
				t.Log(journal)
			}
		}
		require.NoError(t, err)
		t.Logf("$ %s\n%s", step.Line, said)
	}
}
