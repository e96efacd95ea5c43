package scripts

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type row struct {
	name   string
	covers [][]string // the pathspecs of each line
	pieces []piece
}

type piece struct {
	id, tiers, command string
	budget             int // 0 if it has none
}

func (p piece) in(tier string) bool { return slices.Contains(strings.Split(p.tiers, ","), tier) }

// testedDirectories returns the directories whose packages the row tests with all their slow tests.
func (r *row) testedDirectories() []string {
	for _, p := range r.pieces {
		if p.in("changed") && strings.HasPrefix(p.command, "slow_tests") {
			return r.covers[0]
		}
	}
	return nil
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

// readTable reads checks.txt with the runner's parser.
func readTable(t *testing.T) map[string]*row {
	out, err := exec.Command("awk", "-f", "checks-table.awk", "checks.txt").CombinedOutput()
	require.NoError(t, err, "%s", out)
	rows := map[string]*row{}
	named := func(name string) *row {
		if rows[name] == nil {
			rows[name] = &row{name: name}
		}
		return rows[name]
	}
	for line := range strings.Lines(string(out)) {
		words := strings.Fields(line)
		if words[0] == "uses" {
			continue
		}
		if words[0] == "covers" {
			r := named(words[1])
			r.covers = append(r.covers, words[2:])
			continue
		}
		name, _, _ := strings.Cut(words[2], ".")
		budget, _ := strconv.Atoi(words[5])
		r := named(name)
		r.pieces = append(r.pieces, piece{words[2], words[3], strings.Join(words[8:], " "), budget})
	}
	return rows
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)

type testFile struct {
	source string
	tests  []string
}

// readTestFiles returns the test files of the main module by their directory.
func readTestFiles(t *testing.T) map[string][]testFile {
	files := map[string][]testFile{}
	err := fs.WalkDir(os.DirFS(".."), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() {
			_, err := os.Stat(filepath.Join("..", name, "go.mod"))
			ignored := slices.Contains([]string{"testdata", "node_modules", "bin"}, entry.Name())
			if err == nil || ignored || entry.Name()[0] == '.' {
				return fs.SkipDir
			}
		} else if strings.HasSuffix(name, "_test.go") {
			file := testFile{source: read(t, filepath.Join("..", name))}
			for line := range strings.Lines(file.source) {
				if !strings.HasPrefix(line, "func Test") {
					continue
				}
				if match := testFunction.FindStringSubmatch(line); match != nil {
					file.tests = append(file.tests, match[1])
				}
			}
			files[path.Dir(name)] = append(files[path.Dir(name)], file)
		}
		return nil
	})
	require.NoError(t, err)
	return files
}

func testsOf(files []testFile) (tests []string) {
	for _, file := range files {
		tests = append(tests, file.tests...)
	}
	return tests
}

func isBelow(name string, directories []string) bool {
	return slices.ContainsFunc(directories, func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") })
}

// Two processors give 120 s a minute. A fifth of that is left for waits, and for slower machines.
func TestBudgetsFitTheirTiers(t *testing.T) {
	rows := readTable(t)
	for tier, minutes := range map[string]int{"gate": 25, "release": 100} {
		total := 0
		for _, r := range rows {
			for _, p := range r.pieces {
				if p.in(tier) {
					assert.Positive(t, p.budget, "give %s a budget", p.id)
					total += p.budget
				}
			}
		}
		assert.LessOrEqual(t, total, minutes*120*4/5, "move a check from the tier %s to a later one", tier)
	}
}

func TestGateRunsTheTestCommandOfTheReadme(t *testing.T) {
	assert.Regexp(t, `(?m)^make test +#`, read(t, "../README.md"))
	first := readTable(t)["test"].pieces[0]
	assert.True(t, first.in("gate"))
	assert.Regexp(t, `make test$`, first.command)
}

// After a file is renamed, a row would otherwise keep its result for ever.
func TestCoveredPathsExist(t *testing.T) {
	for _, r := range readTable(t) {
		for _, pathspec := range slices.Concat(r.covers...) {
			if !strings.HasPrefix(pathspec, ":!") {
				found, _ := filepath.Glob(filepath.Join("..", pathspec))
				assert.NotEmpty(t, found, "row %s covers %s", r.name, pathspec)
			}
		}
	}
}

func TestSlowTestsOfEveryPackageHaveARow(t *testing.T) {
	tested := []string{".", "e2e", "packaging"} // by rows of another form
	for _, r := range readTable(t) {
		tested = append(tested, r.testedDirectories()...)
	}
	for dir := range readTestFiles(t) {
		assert.True(t, isBelow(dir, tested), "add %s to the first paths of a row that runs slow_tests", dir)
	}
}

// `make test` skips a listed name in every package, and `make test-costly` runs it in the listed packages.
func TestCostlyTestsAreListedExactly(t *testing.T) {
	var listed, found []string
	costly := map[string]bool{}
	for line := range strings.Lines(read(t, "costly-tests.txt")) {
		if words := strings.Fields(line); strings.HasPrefix(line, "./") {
			listed = append(listed, strings.Join(words, " "))
			costly[words[1]] = true
		}
	}
	for dir, files := range readTestFiles(t) {
		tests := testsOf(files)
		left := len(tests)
		for _, test := range tests {
			if costly[test] {
				found = append(found, "./"+dir+" "+test)
				left--
			}
		}
		assert.True(t, left > 0 || len(tests) == 0, "leave `make test` a test of %s", dir)
	}
	for _, line := range listed {
		assert.True(t, slices.Contains(found, line), "remove %q from costly-tests.txt", line)
	}
	for _, line := range found {
		assert.True(t, slices.Contains(listed, line), "add %q to costly-tests.txt, or rename that test", line)
	}
}

// A name that matches nothing would leave the gate with a test less, and no failure.
func TestGateNamesTestsThatExist(t *testing.T) {
	_, pattern, _ := strings.Cut(readTable(t)["e2e"].pieces[0].command, "'^Test(")
	names := strings.Split(strings.TrimSuffix(pattern, ")$'"), "|")
	tests := testsOf(readTestFiles(t)["e2e"])
	for _, name := range names {
		assert.True(t, slices.Contains(tests, "Test"+name), "e2e has no Test%s", name)
	}
}

var (
	testedPackage = regexp.MustCompile(`(?:^|\s)(e2e|fleet|packages|kubernetes|sim-cluster|\./[\w/.]+)(?:\s|$)`)
	runPattern    = regexp.MustCompile(` -run '?([^\s'"]+)`)
	namedPage     = regexp.MustCompile(`"(?:\.\./)*([\w/-]+\.md)"`)
	// The packages that functions of checks-lib.sh and targets of the Makefile test.
	packageOf = map[string]string{
		"e2e": "e2e", "fleet": "e2e/fleet", "packages": "packaging", "kubernetes": "packaging", "sim-cluster": "node",
	}
	patternOf = map[string]string{"kubernetes": "TestManifestUpgrade", "sim-cluster": "TestSimulation"}
)

// testSources returns the files with the tests that a command selects. A computed pattern selects all of the package.
func testSources(files map[string][]testFile, command string) (sources []string) {
	match := testedPackage.FindStringSubmatch(command)
	if match == nil {
		return nil
	}
	dir, known := packageOf[match[1]]
	if !known {
		dir = path.Clean(strings.TrimSuffix(match[1], "/..."))
	}
	pattern := patternOf[match[1]]
	if run := runPattern.FindStringSubmatch(command); run != nil {
		pattern, _, _ = strings.Cut(run[1], "/")
	}
	selected := regexp.MustCompile(pattern)
	for _, file := range files[dir] {
		if pattern == "" || slices.ContainsFunc(file.tests, selected.MatchString) {
			sources = append(sources, file.source)
		}
	}
	return sources
}

// sourcesOf returns the files with the row's tests. It leaves out the short tests of a row of packages, which the gate
// runs after any change.
func sourcesOf(files map[string][]testFile, r *row) (sources []string) {
	for _, p := range r.pieces {
		sources = append(sources, testSources(files, p.command)...)
	}
	for dir := range files {
		if !isBelow(dir, r.testedDirectories()) {
			continue
		}
		for _, file := range files[dir] {
			if strings.Contains(file.source, "testing.Short()") {
				sources = append(sources, file.source)
			}
		}
	}
	slices.Sort(sources)
	return slices.Compact(sources)
}

// A row that reads a page without covering it would keep its result after an edit that breaks it. Tests join paths
// from parts, so a name such as "http.md" is covered by any page whose path ends with it.
func TestRowsCoverTheirPages(t *testing.T) {
	var manual []string
	for _, pattern := range []string{"docs/*/*.md", "docs/*.md", "*.md"} {
		pages, err := fs.Glob(os.DirFS(".."), pattern)
		require.NoError(t, err)
		manual = append(manual, pages...)
	}
	files, found := readTestFiles(t), 0
	for _, r := range readTable(t) {
		if r.covers == nil || r.name == "tooling" { // the tests of these scripts name pages without reading them
			continue
		}
		covered := func(page string) bool { return isBelow(page, slices.Concat(r.covers...)) }
		for _, m := range namedPage.FindAllStringSubmatch(strings.Join(sourcesOf(files, r), "\n"), -1) {
			other := func(page string) bool { return !strings.HasSuffix("/"+page, "/"+m[1]) }
			pages := slices.DeleteFunc(slices.Clone(manual), other)
			if len(pages) > 0 {
				found++
				assert.True(t, slices.ContainsFunc(pages, covered), "add %s to the paths of row %s", m[1], r.name)
			}
		}
	}
	assert.Greater(t, found, 20)
}
