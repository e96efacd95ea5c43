package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Who leaves out a type's strategy hears what that means, once there is more than one node. Who has chosen hash knows.
func TestTypeWithoutStrategy(t *testing.T) {
	types := oneType + "[[type]]\nname = \"chosen\"\nentity = \"counter\"\nstrategy = \"builtin:hash\"\n"
	for name, c := range map[string]struct {
		set  []string
		want int
	}{
		"a lone node":         {nil, 0},
		"one that joins":      {[]string{`gossip.join=["127.0.0.1:7946"]`}, 1},
		"one of three":        {[]string{"raft.bootstrap_expect=3"}, 1},
		"set by its own flag": {[]string{"raft.bootstrap_expect=3", "type.counter.strategy=builtin:leastshard"}, 0},
	} {
		cfg, err := Load(Options{Data: []byte(types), Set: c.set})
		require.NoError(t, err, name)
		var said []string
		for _, w := range cfg.Warnings() {
			if strings.Contains(w, "builtin:hash") {
				said = append(said, w)
			}
		}
		if assert.Len(t, said, c.want, name) && c.want == 1 {
			assert.Regexp(t, `^type\.counter\.strategy is not set, .* most shards move each time`, said[0])
		}
	}
}

// Every [[type]] that the documentation shows names its strategy: people copy it. Only a worker type has a good
// default.
func TestDocumentedTypesNameAStrategy(t *testing.T) {
	table := regexp.MustCompile(`(?m)^[ \t]*\[\[type\]\][^\[` + "`" + `]*`)
	found := 0
	require.NoError(t, filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		hidden := strings.HasPrefix(d.Name(), ".") && d.Name() != ".."
		if err == nil && d.IsDir() && (hidden || d.Name() == "node_modules") {
			return filepath.SkipDir
		}
		if err != nil || filepath.Ext(path) != ".md" && d.Name() != "node.toml" {
			return err
		}
		text, readErr := os.ReadFile(path)
		for _, example := range table.FindAllString(string(text), -1) {
			found++
			assert.Regexp(t, `strategy = |entity = "worker"`, example, path)
		}
		return errors.Join(err, readErr)
	}))
	assert.Greater(t, found, 5)
}
