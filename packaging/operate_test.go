//go:build linux

package packaging

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/buildinfo"
	"github.com/droverhq/drover/internal/testkit/pagetest"
)

// Following docs/operations/install.md yields a cluster of three nodes and two workers from the Debian package, with
// TLS, HTTPS and tokens. The page's node.toml is the one that the package installs.
func TestOperatePage(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "docs", "operations", "install.md"))
	require.NoError(t, err)
	shipped, err := os.ReadFile("node.toml")
	require.NoError(t, err)
	machines, _, ok := strings.Cut(string(page), "\n## Sizing\n")
	require.True(t, ok)
	require.Contains(t, machines, "`node.toml`:\n\n```toml\n"+string(shipped)+"```\n")

	need(t)
	n := boot(t, "a", "b", "c", "w1", "w2")
	desk := t.TempDir()
	// The desk knows the nodes as a worker does. Only this test binary's namespace has the mount.
	require.NoError(t, do("mount --bind "+filepath.Join(n.dir, "w1", "files", "etc", "hosts")+" /etc/hosts"))
	t.Cleanup(func() { assert.NoError(t, do("umount /etc/hosts")) })
	named := "drover_" + strings.TrimPrefix(buildinfo.Release, "v") + "_amd64.deb"
	require.NoError(t, os.Symlink(deb(t, buildinfo.Release), filepath.Join(desk, named)))
	tools := filepath.Join(desk, "bin")
	archive := filepath.Join(release(t, buildinfo.Release),
		"drover_"+buildinfo.Release+"_linux_"+runtime.GOARCH+".tar.gz")
	require.NoError(t, do("mkdir "+tools+" && tar -xzf "+archive+" --strip-components=1 -C "+tools))

	runner := pagetest.Runner{
		Dir:   desk,
		Env:   []string{"PATH=" + filepath.Join(n.dir, "bin") + ":" + tools + ":" + os.Getenv("PATH")},
		Again: regexp.MustCompile(`drover cluster (members|workers poller)$`).MatchString,
	}
	terminal := "" // the commands that affect later ones
	for _, step := range pagetest.Steps(machines) {
		if strings.HasPrefix(step.Line, "export ") || strings.HasPrefix(step.Line, "umask ") {
			terminal += step.Line + "; "
			continue
		}
		if step.Line != "" {
			step.Line = terminal + step.Line
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		said, err := runner.Do(ctx, step)
		cancel()
		if err != nil {
			for _, c := range n.computers {
				journal, _ := n.try(c.name, "systemctl --no-pager status drover; journalctl -n 30 -u 'drover*'")
				t.Log(journal)
			}
		}
		require.NoError(t, err)
		t.Logf("$ %s\n%s", step.Line, said)
	}
	n.on("w1", "journalctl -u drover-worker@poller | grep 'of 100 starts with epoch'")

	// A setting that the cluster refuses stops only the first node.
	_, err = runner.Do(t.Context(), pagetest.Step{
		Line: "sed -i 's/^shards = 100$/shards = 1000/' node.toml && ! sh roll.sh",
	})
	require.NoError(t, err)
	n.on("a", "systemctl show -p ExecMainStatus drover | grep -x ExecMainStatus=2")
	n.on("b", "drover ready --wait 1m")
	n.on("c", "drover ready --wait 1m")
}
