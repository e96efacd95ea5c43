package scripts

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

type row struct {
	name, tier    string
	pieces, pages []string
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

func readTable(t *testing.T) (rows []*row) {
	for line := range strings.Lines(read(t, "checks.txt")) {
		words := strings.Fields(line)
		switch {
		case len(words) == 0 || words[0][0] == '#':
		case strings.HasPrefix(line, words[0]):
			rows = append(rows, &row{name: words[0], tier: words[1]})
		case words[0] == "pages:":
			rows[len(rows)-1].pages = append(rows[len(rows)-1].pages, words[1:]...)
		default:
			rows[len(rows)-1].pieces = append(rows[len(rows)-1].pieces, line)
		}
	}
	return rows
}

type workflow struct {
	Permissions map[string]string
	Jobs        map[string]struct {
		Permissions map[string]string
		Container   struct{ Image string }
		With        struct{ Checks string }
		Steps       []struct{ Uses string }
	}
}

func readWorkflow(t *testing.T, name string) (w workflow) {
	require.NoError(t, yaml.Unmarshal([]byte(read(t, "../.github/workflows/"+name)), &w))
	return w
}

func checksOf(t *testing.T, name, job string) (checks []string) {
	require.NoError(t, json.Unmarshal([]byte(readWorkflow(t, name).Jobs[job].With.Checks), &checks), name)
	return checks
}

func TestWorkflowsFollowTheTable(t *testing.T) {
	var tiers, longRows []string
	for _, r := range readTable(t) {
		if r.tier == "long" {
			longRows = append(longRows, r.name)
		} else if !slices.Contains(tiers, r.tier) {
			tiers = append(tiers, r.tier)
		}
	}
	assert.ElementsMatch(t, tiers, checksOf(t, "ci.yml", "tiers"))
	assert.ElementsMatch(t, tiers, checksOf(t, "release.yml", "tiers"))
	assert.Contains(t, read(t, "../.ci/run"), "set -- "+strings.Join(tiers, " ")+"\n")
	scheduled := checksOf(t, "long.yml", "rows")
	assert.NotEmpty(t, scheduled)
	assert.Subset(t, longRows, scheduled)

	toolchain := regexp.MustCompile(`(?m)^toolchain go(\S+)`).FindStringSubmatch(read(t, "../go.mod"))[1]
	assert.Equal(t, "golang:"+toolchain+"-bookworm", readWorkflow(t, "checks.yml").Jobs["check"].Container.Image)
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

var (
	testedPackage = regexp.MustCompile(`\s(e2e|fleet|packages|kubernetes|sim-cluster|\./[\w/.]+)\s`)
	runPattern    = regexp.MustCompile(` -run '?([^\s'"]+)`)
	testFunction  = regexp.MustCompile(`(?m)^func (Test\w+)`)
	namedPage     = regexp.MustCompile(`"(?:\.\./)*([\w/-]+\.md)"`)
	// The packages that functions of checks-lib.sh and targets of the Makefile test.
	packageOf = map[string]string{
		"e2e": "e2e", "fleet": "e2e/fleet", "packages": "packaging", "kubernetes": "packaging", "sim-cluster": "node",
	}
	patternOf = map[string]string{"kubernetes": "TestManifestUpgrade", "sim-cluster": "TestSimulation"}
)

// testSources returns the files with the tests that a piece selects. A computed pattern selects all of the package.
func testSources(t *testing.T, piece string) (sources []string) {
	match := testedPackage.FindStringSubmatch(piece)
	if match == nil {
		return nil
	}
	dir, known := packageOf[match[1]]
	if !known {
		dir = strings.TrimSuffix(match[1], "/...")
	}
	pattern := patternOf[match[1]]
	if run := runPattern.FindStringSubmatch(piece); run != nil {
		pattern, _, _ = strings.Cut(run[1], "/")
	}
	selected := regexp.MustCompile(pattern)
	files, err := filepath.Glob(filepath.Join("..", dir, "*_test.go"))
	require.NoError(t, err)
	for _, file := range files {
		source := read(t, file)
		tests := testFunction.FindAllStringSubmatch(source, -1)
		if pattern == "" || slices.ContainsFunc(tests, func(m []string) bool { return selected.MatchString(m[1]) }) {
			sources = append(sources, source)
		}
	}
	return sources
}

// A row that reads a page without listing it would keep its result after an edit that breaks it. Tests join paths from
// parts, so a name such as "http.md" is covered by any listed page whose path ends with it.
func TestLongRowsListTheirPages(t *testing.T) {
	manual, err := filepath.Glob("../docs/*/*.md")
	require.NoError(t, err)
	for _, pattern := range []string{"../docs/*.md", "../*.md"} {
		more, _ := filepath.Glob(pattern)
		manual = append(manual, more...)
	}
	found := 0
	for _, r := range readTable(t) {
		if r.tier != "long" || slices.Contains(r.pages, "*.md") {
			continue
		}
		listed := func(path string) bool {
			return slices.ContainsFunc(r.pages, func(page string) bool { return strings.HasPrefix(path, "../"+page) })
		}
		for _, piece := range r.pieces {
			for _, m := range namedPage.FindAllStringSubmatch(strings.Join(testSources(t, piece), "\n"), -1) {
				other := func(path string) bool { return !strings.HasSuffix(path, "/"+m[1]) }
				paths := slices.DeleteFunc(slices.Clone(manual), other)
				if len(paths) > 0 {
					found++
					assert.True(t, slices.ContainsFunc(paths, listed), "add %s to the pages of row %s", m[1], r.name)
				}
			}
		}
	}
	assert.Greater(t, found, 20)
}
