package cli

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestExamples does what the READMEs of the examples say: each is asked for a decision, and plays its scenario files;
// the configuration that is shown is one that the strategy knows; and the table of plugins-examples/README.md has the
// size and the fuel of each, give or take a tenth.
func TestExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	root, err := filepath.Abs(filepath.Join("..", "..", "plugins-examples"))
	require.NoError(t, err)
	table, err := os.ReadFile(filepath.Join(root, "README.md"))
	require.NoError(t, err)
	readmes, err := filepath.Glob(filepath.Join(root, "*", "README.md"))
	require.NoError(t, err)
	require.NotEmpty(t, readmes)
	dir := t.TempDir()
	for _, readme := range readmes { // one may name the files of another
		from := filepath.Dir(readme)
		to := filepath.Join(dir, filepath.Base(from))
		require.NoError(t, os.Mkdir(to, 0o700))
		scenarios := filepath.Join(from, "scenarios")
		if _, err := os.Stat(scenarios); err == nil {
			require.NoError(t, os.CopyFS(filepath.Join(to, "scenarios"), os.DirFS(scenarios)))
		}
	}
	for _, readme := range readmes {
		name := filepath.Base(filepath.Dir(readme))
		t.Run(name, func(t *testing.T) {
			page, err := os.ReadFile(readme)
			require.NoError(t, err)
			modules, err := filepath.Glob(filepath.Join(filepath.Dir(readme), "*.wasm"))
			require.NoError(t, err)
			require.Len(t, modules, 1)
			module := filepath.Base(modules[0])
			wasm, err := os.ReadFile(modules[0])
			require.NoError(t, err)
			t.Chdir(filepath.Join(dir, name))
			require.NoError(t, os.WriteFile(module, wasm, 0o600))

			drover := func(args ...string) string {
				var out, errs bytes.Buffer
				require.Zero(t, run(args, strings.NewReader(""), &out, &errs), "%s: %s%s", args, out.String(),
					errs.String())
				return out.String()
			}
			input := regexp.MustCompile(`(?m)^    echo '(.*)' > input\.json$`).FindSubmatch(page)
			require.NotNil(t, input, "an input to try it with")
			require.NoError(t, os.WriteFile("input.json", input[1], 0o600))
			commands := regexp.MustCompile(`(?m)^    drover (strategy (run|test) .*)$`).FindAllSubmatch(page, -1)
			require.Len(t, commands, 2)
			assert.Contains(t, drover(append(strings.Fields(string(commands[0][1])), "--budget", "1m")...), "ok")
			assert.Regexp(t, `(?m)^[1-9]\d* passed, 0 failed$`, drover(strings.Fields(string(commands[1][1]))...))

			var file struct {
				Type []struct{ Config map[string]any }
			}
			shown := regexp.MustCompile(`(?m)^    \[\[type\]\]\n(?:    .*\n|\n    )*`).Find(page)
			_, err = toml.Decode(string(shown), &file)
			require.NoError(t, err)
			require.Len(t, file.Type, 1)
			config, err := json.Marshal(file.Type[0].Config)
			require.NoError(t, err)
			if file.Type[0].Config != nil {
				assert.NotContains(t, drover("strategy", "check", module, "--strategy-config", string(config)),
					"warning")
			}

			var bench struct {
				Points []struct {
					Op, Owners string
					Fuel       int
				}
			}
			require.NoError(t, json.Unmarshal([]byte(drover("strategy", "bench", module, "--shards", "1000", "--nodes",
				"10", "--repeat", "1", "--json")), &bench))
			is := []int{len(wasm)}
			for _, p := range bench.Points {
				if c := p.Op + " " + p.Owners; c == "allocate none" || c == "rebalance uneven" {
					is = append(is, p.Fuel)
				}
			}
			says := regexp.MustCompile(`(?m)^\| \[` + name + `\]\(` + name +
				`/\) .* \| (\d+) KB \| (\d+) k \| (\d+) k \|$`).FindSubmatch(table)
			require.NotNil(t, says, "a row in plugins-examples/README.md")
			for i, n := range is {
				k, err := strconv.Atoi(string(says[i+1]))
				require.NoError(t, err)
				assert.InDelta(t, n, k*1000, max(1000, float64(n)/10),
					"plugins-examples/README.md: size and fuel are %d", is)
			}
		})
	}
}
