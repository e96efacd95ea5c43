package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// source is a module whose public package aliases an internal type. Each file starts with "-- path".
const source = `-- go.mod
module github.com/droverhq/drover
-- node/node.go
package node
import "github.com/droverhq/drover/internal/config"
type Config = config.Config
const Version = 1
func Run(Config) {}
-- router/router.go
package router
import "github.com/droverhq/drover/host"
func Limit(host.Limits) {}
-- host/host.go
package host
type Limits struct { Fuel int }
func Compile() {}
-- internal/config/config.go
package config
type Config struct { Name string; Types map[string][]*Type; state *State }
func (*Config) Validate() {}
type Type struct { Shards int }
type State struct { Loaded bool }
`

// writeModule writes source after replacing pairs of old and new text.
func writeModule(t *testing.T, edits ...string) string {
	dir := t.TempDir()
	for _, file := range strings.Split(strings.NewReplacer(edits...).Replace(source), "-- ")[1:] {
		name, text, _ := strings.Cut(file, "\n")
		require.NoError(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return dir
}

func TestCheck(t *testing.T) {
	baseline := filepath.Join(t.TempDir(), "api.zip")
	require.Error(t, check(baseline, writeModule(t), exceptions{}), "a missing baseline")
	require.NoError(t, writeBaseline(baseline, writeModule(t)))

	move := []string{"internal/config", "internal/base/config"}
	moved := exceptions{moved: map[string]string{move[0]: move[1]}}
	version := exceptions{changes: []string{"node: Version: value changed"}}
	for name, c := range map[string]struct {
		edits  []string
		except exceptions
		want   string // empty: compatible
	}{
		"unchanged":             {},
		"added field":           {edits: []string{"Name string", "Name, Zone string"}},
		"type is not exposed":   {edits: []string{"Loaded bool", ""}},
		"removed function":      {edits: []string{"func Run", "func run"}, want: "node: Run: removed"},
		"removed package":       {edits: []string{"router/", "internal/router/"}, want: "router: removed"},
		"removed aliased field": {edits: []string{"Name string;", ""}, want: "config: Config.Name: removed"},
		"removed method":        {edits: []string{"Validate", "validate"}, want: "(*Config).Validate: removed"},
		"changed nested field":  {edits: []string{"Shards int", "Shards uint"}, want: "Type.Shards: changed"},
		"unexplained move":      {edits: move, want: "node: Config: changed"},
		"allowed move":          {edits: move, except: moved},
		"allowed move hides nothing": {
			edits: append([]string{"Name string;", ""}, move...), except: moved, want: "Config.Name: removed",
		},
		"undocumented package": {edits: []string{"func Compile() {}", ""}},
		"its exposed type":     {edits: []string{"Fuel int", ""}, want: "host: Limits.Fuel: removed"},
		"changed constant":     {edits: []string{"= 1", "= 2"}, want: "node: Version: value changed"},
		"allowed constant":     {edits: []string{"= 1", "= 2"}, except: version},
		"unused exception":     {except: version, want: "unused exception"},
		"compile error":        {edits: []string{"Run(Config)", "Run(Unknown)"}, want: "does not compile"},
	} {
		t.Run(name, func(t *testing.T) {
			err := check(baseline, writeModule(t, c.edits...), c.except)
			if c.want == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, c.want)
			}
		})
	}
}
