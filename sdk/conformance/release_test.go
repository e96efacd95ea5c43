package conformance_test

import (
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/remote"
	"github.com/droverhq/drover/internal/testkit/conformance"
)

const oddRelease = "größe 100% +\n"

// releaseAt returns the release in a service's header. The description has only the one that the program names: a
// rollback compares it, and a hash differs between two builds of one program.
func releaseAt(t *testing.T, url, named string) string {
	code, err := remote.New(remote.Config{URL: url})
	require.NoError(t, err)
	defer code.Close()
	entities := []*contract.Entity{{ID: "a", Turns: []contract.Turn{{Command: "get"}}}}
	_, release, err := code.CallRelease(t.Context(), contract.AppendTurns(nil, "a", entities))
	require.NoError(t, err)
	body, err := code.Call(t.Context(), contract.AppendDescribe(nil, "a"))
	require.NoError(t, err)
	d, err := contract.DecodeDescription(body)
	require.NoError(t, err)
	require.Equal(t, named, d.Release)
	return release
}

// A release may be any text. Without one, a library names a hash that changes with the code, also outside of handlers.
func TestReleases(t *testing.T) {
	t.Run("go", func(t *testing.T) {
		for release, want := range map[string]string{"": "^[0-9a-f]{12}$", oddRelease: "^größe 100% \\+\n$"} {
			handler, err := service.NewHandler(conformance.Kind(), service.WithRelease(release))
			require.NoError(t, err)
			server := httptest.NewServer(handler)
			assert.Regexp(t, want, releaseAt(t, server.URL, release))
			server.Close()
		}
	})
	sdk, err := filepath.Abs("..")
	require.NoError(t, err)
	for language, p := range map[string]struct{ command, main, helper, helperText string }{
		"python": {"python3 -B main.py", `import dataclasses, os, drover, helper
@dataclasses.dataclass
class State: pass
drover.App(drover.Service("a", State, release=os.environ["RELEASE"])).serve()`, "helper.py", "x = "},
		"typescript": {"node main.mjs", `import "./helper.mjs";
import { defineService, serve } from "` + sdk + `/typescript/dist/index.js";
await serve(defineService({ name: "a", release: process.env.RELEASE, state: () => ({}), commands: {} }));`,
			"helper.mjs", "export const x = "},
	} {
		t.Run(language, func(t *testing.T) {
			if os.Getenv("ALL_LANGUAGES") == "" {
				t.Skip("ALL_LANGUAGES is not set")
			}
			run := func(value, release string) string {
				dir, command := t.TempDir(), strings.Fields(p.command)
				require.NoError(t, os.WriteFile(filepath.Join(dir, command[len(command)-1]), []byte(p.main), 0o600))
				require.NoError(t, os.WriteFile(filepath.Join(dir, p.helper), []byte(p.helperText+value), 0o600))
				env := []string{"PYTHONPATH=" + sdk + "/python", "RELEASE=" + release}
				return releaseAt(t, start(t, dir, env, "", command), release)
			}
			first := run("1", "")
			assert.Regexp(t, "^[0-9a-f]{12}$", first)
			assert.Equal(t, first, run("1", ""))
			assert.NotEqual(t, first, run("2", ""))
			assert.Equal(t, oddRelease, run("1", oddRelease))
		})
	}
}
