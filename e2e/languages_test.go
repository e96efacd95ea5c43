//go:build linux

package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// ordinaryScenario is what the strategies of the host's corpus do.
const ordinaryScenario = `
nodes = [{ name = "a", zone = "z2" }, { name = "b", zone = "z1" }]
owners = ["", "", ""]
op = "allocate"
expect.homes = ["b", "a", "b"]
`

// libraryUser is a strategy of the host's corpus, and the file of a new project that it replaces.
type libraryUser struct{ lang, from, to string }

// In each language a new project takes a strategy that uses the language's ordinary library, with no change to its
// Makefile. The strategy passes its test, is swapped in, and decides on a running node.
func TestOrdinaryLibraryFromProjectToCluster(t *testing.T) {
	fromProjectToCluster(t,
		libraryUser{"go", "ordinary/main.go", "guest/main.go"},
		libraryUser{"c", "ordinary.c", "strategy.c"},
		libraryUser{"cpp", "ordinary.cc", "strategy.cc"})
}

// The same with the slowest compilers. TestOrdinaryStrategies in host builds and runs these sources too.
func TestLongOrdinaryLibraryFromProjectToCluster(t *testing.T) {
	fromProjectToCluster(t,
		libraryUser{"rust", "ordinary.rs", "src/lib.rs"},
		libraryUser{"assemblyscript", "ordinary.ts", "strategy.ts"})
}

func fromProjectToCluster(t *testing.T, languages ...libraryUser) {
	beside(t)
	c := newCluster(t, calm...)
	n := c.start("a")[0]
	n.awaitReady()
	for _, l := range languages {
		dir := filepath.Join(t.TempDir(), "mine")
		build := func(target string) ([]byte, error) {
			cmd := exec.CommandContext(t.Context(), "make", "-C", dir, target)
			cmd.Env = append(os.Environ(), "PATH=/usr/bin:"+os.Getenv("PATH")) // the distribution's compilers first
			return cmd.CombinedOutput()
		}
		cli(t, "strategy", "new", dir, "--lang", l.lang)
		source, err := os.ReadFile("../host/testdata/corpus/" + l.from)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, l.to), source, 0o600))
		scenario := filepath.Join(dir, "scenarios/strategy.toml")
		require.NoError(t, os.WriteFile(scenario, []byte(ordinaryScenario), 0o600))
		if out, err := build("compiler"); err != nil {
			require.Empty(t, os.Getenv("ALL_LANGUAGES"), "%s", out)
			t.Logf("%s is left out: %s", l.lang, out)
			continue
		}
		out, err := build("build")
		require.NoError(t, err, "%s", out)

		file := filepath.Join(dir, "build", "mine.wasm")
		wasm, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Contains(t, cli(t, "strategy", "test", file, scenario), "1 passed, 0 failed", l.lang)
		cli(t, "strategy", "swap", "counter", file, "--address", n.http)
		c.awaitStrategy(fmt.Sprintf("sha256:%x", sha256.Sum256(wasm)), "active")
		before, err := n.strategy()
		require.NoError(t, err)
		n.valueOf(l.lang) // a strategy is asked only once a shard is needed
		eventually(t, "the strategy in "+l.lang+" decides", func() error {
			s, err := n.strategy()
			if err == nil && (s.Name != "ordinary" || s.Calls-s.Failures <= before.Calls-before.Failures) {
				err = fmt.Errorf("it is %+v", s)
			}
			return err
		})
	}
}
