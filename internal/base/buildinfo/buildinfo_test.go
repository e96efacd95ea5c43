package buildinfo

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Everything that is released has the version in Release. In each file, the first match of the pattern counts.
func TestVersionsAgree(t *testing.T) {
	require.Regexp(t, `^v\d+\.\d+\.\d+$`, Release)
	const (
		toml  = `(?m)^version = "(.*)"`
		npm   = `"name": "@droverhq/drover",\s+"version": "(.*)"`
		goMod = `require github.com/droverhq/drover v(\S+)`
	)
	for _, c := range []struct{ file, pattern string }{
		{"internal/base/buildinfo/buildinfo.go", `(?m)^const Release = "v(.*)"$`}, // as scripts/dist.sh reads it
		{"CHANGELOG.md", `(?m)^## v?(\S+)`},
		{"packaging/helm/drover/Chart.yaml", `(?m)^version: (\S+)`},
		{"packaging/helm/drover/Chart.yaml", `(?m)^appVersion: "?v?([^"\s]+)`},
		{"docs/entities/embedding.md", `drover@v(\d\S+)`},
		{"docs/operations/install.md", `drover_(\S+)_amd64.deb`},
		{"docs/operations/upgrade.md", `(?m)^\| v(\S+) \|`},
		{"docs/strategies/go.md", goMod},
		{"examples/auction/package-lock.json", npm},
		{"plugins-examples/project/go/go.mod.in", goMod},
		{"sdk/go/template/go.mod.in", goMod},
		{"sdk/python/pyproject.toml", toml},
		{"sdk/rust/Cargo.toml", toml},
		{"sdk/typescript/package.json", npm},
		{"sdk/typescript/package-lock.json", npm},
		{"sdk/typescript/package-lock.json", `"": \{\s+` + npm},
		{"sdk/typescript/template/drover/package.json", npm},
	} {
		text, err := os.ReadFile(filepath.Join("..", "..", "..", c.file))
		require.NoError(t, err)
		m := regexp.MustCompile(c.pattern).FindSubmatch(text)
		if assert.NotNil(t, m, "%s has no match for %s", c.file, c.pattern) {
			assert.Equal(t, Release, "v"+string(m[1]), c.file)
		}
	}
}

// The way in which Drover is built changes only the revision. A program that embeds it keeps its own version.
func TestVersionOfEachKindOfBuild(t *testing.T) {
	const commit, short = "0123456789abcdef0123456789abcdef01234567", "0123456789ab"
	const app = "example.org/shop"
	for name, c := range map[string]struct{ path, stamped, vcs, version, revision string }{
		"no build information":          {"", "", "", Release, ""},
		"go build without git":          {module, "(devel)", "", Release, ""},
		"go build without tags":         {module, "v0.0.0-20260101000000-" + short + "+dirty", commit, Release, commit},
		"go install of the release":     {module, Release, "", Release, ""},
		"go install of a commit":        {module, "v0.4.1-0.20260101000000-" + short, "", Release, short},
		"embedded":                      {app, "v3.1.0", commit, "v3.1.0", commit},
		"embedded, without any version": {app, "(devel)", "", Release, ""},
	} {
		build := &debug.BuildInfo{Main: debug.Module{Path: c.path, Version: c.stamped}}
		if c.vcs != "" {
			build.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: c.vcs}}
		}
		info := describe(build)
		assert.Equal(t, c.version, info.Version, name)
		assert.Equal(t, c.revision, info.Revision, name)
	}
}
