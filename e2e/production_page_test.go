//go:build linux

package e2e

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/pagetest"
)

// The service of docs/production.md survives the loss of a node, and its backup restores into a single node. The test
// starts the processes that the reader keeps in terminals. To save time, step 2 uses the three nodes of step 3.
func TestProductionPage(t *testing.T) {
	beside(t)
	lookPath(t, "python3")
	page, dir := read(t, "production.md"), t.TempDir()
	between := func(from, to string) string {
		_, text, found := strings.Cut(page, from)
		require.True(t, found, from)
		text, _, found = strings.Cut(text, to)
		require.True(t, found, to)
		return text
	}
	path := commands + string(os.PathListSeparator) + os.Getenv("PATH")
	follow := func(from, to, address string) {
		runner := pagetest.Runner{
			Dir: dir,
			Env: []string{"PATH=" + path, "DROVER_ADDRESS=" + address},
			Again: func(line string) bool {
				return line == "drover cluster replication" || strings.Contains(line, `{"total":{}}`)
			},
		}
		steps := pagetest.Steps(between(from, to))
		require.NotEmpty(t, steps, from)
		for _, step := range steps {
			step.Line = strings.ReplaceAll(step.Line, "localhost:8080", address)
			step.Prints = strings.ReplaceAll(step.Prints, " 65 ", " … ") // the cart of step 2 may add a shard
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			_, err := runner.Do(ctx, step)
			cancel()
			require.NoError(t, err)
		}
	}

	follow("## 2.", "Add a handler", "")
	file := filepath.Join(dir, "cart", "service.py")
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	edited := strings.Replace(string(source), "if __name__", between("```python\n", "```")+"if __name__", 1)
	require.NoError(t, os.WriteFile(file, []byte(edited), 0o600))
	url := "type.cart.url=http://" + startService(t, "python3", file).address

	three, one := newCluster(t, url), newCluster(t, url)
	a, b, c, drill := three.add("a"), three.add("b"), three.add("c"), one.add("drill")
	for _, n := range []*node{a, b, c, drill} {
		n.config = filepath.Join(dir, "cart", "node.toml")
		n.start()
	}
	for _, n := range three.nodes {
		n.awaitReady()
	}
	follow("In the second terminal", "## 3.", a.http)
	follow("Fill a hundred", "## 4.", a.http)
	eventually(t, "all nodes vote", func() error {
		members, err := a.members()
		if err == nil && (!members["a"].Voter || !members["b"].Voter || !members["c"].Voter) {
			return errNotYet
		}
		return err
	})
	c.kill()
	follow("## 4.", "A backup is restored", a.http)
	follow("A backup is restored", "## Checklist", drill.http)
}
