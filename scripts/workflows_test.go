package scripts

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

type workflow struct {
	Permissions map[string]string
	Jobs        map[string]struct {
		Permissions map[string]string
		Container   struct{ Image string }
		Env         map[string]string
		With        map[string]string
		Steps       []struct{ Uses string }
	}
}

func readWorkflow(t *testing.T, name string) (w workflow) {
	require.NoError(t, yaml.Unmarshal([]byte(read(t, "../.github/workflows/"+name)), &w))
	return w
}

func checksOf(t *testing.T, name, job string) (checks []string) {
	require.NoError(t, json.Unmarshal([]byte(readWorkflow(t, name).Jobs[job].With["checks"]), &checks), name)
	return checks
}

func TestWorkflowsFollowTheTable(t *testing.T) {
	for _, name := range []string{"ci.yml", "release.yml"} {
		checks := checksOf(t, name, "tiers")
		parts := max(len(checks)-1, 1)
		want := []string{"gate"}
		for part := range parts {
			want = append(want, fmt.Sprintf("changed:%d/%d", part+1, parts))
		}
		assert.Equal(t, want, checks, name)
	}

	var nightly []string
	for _, r := range readTable(t) {
		for _, p := range r.pieces {
			if p.in("nightly") {
				nightly = append(nightly, r.name, p.id)
			}
		}
	}
	scheduled := checksOf(t, "long.yml", "rows")
	assert.NotEmpty(t, scheduled)
	assert.Subset(t, nightly, scheduled)

	toolchain := regexp.MustCompile(`(?m)^toolchain go(\S+)`).FindStringSubmatch(read(t, "../go.mod"))[1]
	assert.Equal(t, "golang:"+toolchain+"-bookworm", readWorkflow(t, "checks.yml").Jobs["check"].Container.Image)
}

func TestReleaseIsCheckedAndBuiltWithOneGo(t *testing.T) {
	const resolved = "go${{ needs.go.outputs.version }}"
	jobs := readWorkflow(t, "release.yml").Jobs
	assert.Equal(t, resolved, jobs["tiers"].With["release-go"])
	assert.Equal(t, resolved, jobs["dist"].Env["RELEASE_GO"])
	assert.Equal(t, resolved, jobs["image"].Env["RELEASE_GO"])
	assert.NotRegexp(t, `go1\.\d+\.\d+`, read(t, "../packaging/Dockerfile"), "it would replace a newer Go")
}

// Only the jobs that publish a release may write, and every action is pinned to a commit.
func TestWorkflowsHaveLeastPermissions(t *testing.T) {
	files, err := os.ReadDir("../.github/workflows")
	require.NoError(t, err)
	var writers []string
	for _, file := range files {
		w := readWorkflow(t, file.Name())
		assert.NotNil(t, w.Permissions, "%s has the repository's default permissions", file.Name())
		assert.NotContains(t, slices.Collect(maps.Values(w.Permissions)), "write", file.Name())
		for name, job := range w.Jobs {
			for scope, access := range job.Permissions {
				if access == "write" {
					writers = append(writers, file.Name()+" "+name+" "+scope)
				}
			}
			for _, step := range job.Steps {
				assert.Regexp(t, `^$|@[0-9a-f]{40}$`, step.Uses)
			}
		}
	}
	assert.ElementsMatch(t, []string{"release.yml image packages", "release.yml publish contents"}, writers)
}
