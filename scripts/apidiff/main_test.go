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
-- sharding/region/region.go
package region
type Region struct { Self string }
-- sharding/protocol/protocol.go
package protocol
type Entry struct { Kind int }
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
	alias := func(fields string) []string {
		return []string{"type Region struct { Self string }", `import "github.com/droverhq/drover/internal/state"
type Region = state.Region
-- internal/state/state.go
package state
type Region struct { ` + fields + ` }`}
	}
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
		"addition to a state machine": {
			edits: []string{"Self string", "Self, Peer string"}, want: "sharding/region: Region.Peer: added",
		},
		"allowed addition": {
			edits:  []string{"Self string", "Self, Peer string"},
			except: exceptions{changes: []string{"sharding/region: Region.Peer: added"}},
		},
		"type becomes an alias":    {edits: alias("Self string")},
		"alias loses a field":      {edits: alias(""), want: "sharding/region: Region.Self: removed"},
		"alias gains a field":      {edits: alias("Self, Peer string"), want: "sharding/region: Region.Peer: added"},
		"addition to the protocol": {edits: []string{"Kind int", "Kind, Term int"}},
		"changed constant":         {edits: []string{"= 1", "= 2"}, want: "node: Version: value changed"},
		"allowed constant":         {edits: []string{"= 1", "= 2"}, except: version},
		"unused exception":         {except: version, want: "unused exception"},
		"compile error":            {edits: []string{"Run(Config)", "Run(Unknown)"}, want: "does not compile"},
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
