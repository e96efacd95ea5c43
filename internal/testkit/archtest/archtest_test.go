package archtest

import (
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
)

var root = filepath.Join("..", "..", "..")

// TestImports holds the whole tree against the import rules.
func TestImports(t *testing.T) {
	files, err := Files(root)
	require.NoError(t, err)
	require.Greater(t, len(files), 20, "is this the root of the module?")
	for _, problem := range Check(files, Rules) {
		t.Error(problem)
	}
}

func TestRulesHaveReasons(t *testing.T) {
	for _, r := range Rules {
		assert.NotEmpty(t, r.Reason, r.Name)
		assert.NotEmpty(t, r.In, r.Name)
		assert.True(t, len(r.Deny) > 0 || r.Allow != nil || len(r.Std) > 0, r.Name)
	}
}

// TestCore: the state machines neither run, wait, look at a clock nor depend on the order of maps.
func TestCore(t *testing.T) {
	if testing.Short() {
		t.Skip("type-checks the core")
	}
	patterns := []string{}
	for _, p := range core {
		patterns = append(patterns, "./"+p)
	}
	loaded, err := packages.Load(&packages.Config{
		Dir:  root,
		Mode: packages.LoadSyntax,
	}, patterns...)
	require.NoError(t, err)
	checked := 0
	for _, p := range loaded {
		if len(p.GoFiles) == 0 { // a package that is still to come
			continue
		}
		for _, e := range p.Errors {
			t.Error(e)
		}
		for _, file := range p.Syntax {
			checked++
			for _, problem := range append(Impure(p.Fset, file, p.TypesInfo), Unordered(p.Fset, file, p.TypesInfo)...) {
				t.Error(problem)
			}
		}
	}
	assert.Positive(t, checked)
}

// TestCheckSeesViolations: each rule goes red on a file that breaks it, and stays green beside it.
func TestCheckSeesViolations(t *testing.T) {
	own := func(p string) string { return Module + "/" + p }
	for _, tc := range []struct {
		pkg, imported string
		test          bool
		rule          string // empty: no rule is broken
	}{
		{"node", "github.com/hashicorp/serf/serf", false, "only internal/cluster/gossip imports serf"},
		{"node", "github.com/hashicorp/memberlist", true, "only internal/cluster/gossip imports serf"},
		{"internal/cluster/gossip", "github.com/hashicorp/serf/serf", false, ""},
		{"internal/api/httpapi", "github.com/hashicorp/raft", false, "only internal/cluster/consensus imports raft"},
		{"internal/cluster/consensus", "github.com/hashicorp/raft-wal", false, ""},
		{"internal/cli", "github.com/tetratelabs/wazero/api", false, "only host imports wazero"},
		{"host/internal/fuel", "github.com/tetratelabs/wazero", false, "fuel imports wasmbin alone"},
		{"host/internal/fuel", "github.com/tetratelabs/wazero", true, ""},
		{"host/internal/fuel", own("host/internal/wasmbin"), false, ""},
		{"host/internal/reference", own("host/internal/fuel"), false,
			"the reference interpreter imports wasmbin alone"},
		{"host/internal/reference", own("host/internal/wasmbin"), false, ""},
		{"host/internal/wasmbin", own("host/internal/fuel"), false, "wasmbin imports the standard library alone"},
		{"node", "google.golang.org/grpc", false, "only internal/net/transport imports grpc"},
		{"pluginapi", "github.com/fxamacker/cbor/v2", false, "pluginapi imports the standard library alone"},
		{"internal/encoding/snapshotfile", "github.com/fxamacker/cbor/v2", false, ""},
		{"internal/placement/coordinator", own("strategies"), false,
			"the core imports sharding, pluginapi and pure strategies alone"},
		{"internal/placement/coordinator", own("strategies/hash"), false, ""},
		{"internal/placement/metadata", own("internal/placement/scheduler"), false,
			"metadata imports none of the leader's code"},
		{"internal/placement/metadata", own("internal/placement/health"), false,
			"metadata imports none of the leader's code"},
		{"strategies/hash", own("sharding"), false, "a strategy imports pluginapi alone"},
		{"strategies/hash", "time", false, "a strategy imports pluginapi alone"},
		{"strategies/hash", own("pluginapi"), false, ""},
		{"internal/entity/region", "context", false, "the core imports sharding, pluginapi and pure strategies alone"},
		{"internal/placement/coordinator", "sync/atomic", false,
			"the core imports sharding, pluginapi and pure strategies alone"},
		{"internal/placement/coordinator", "hash/maphash", false,
			"the core imports sharding, pluginapi and pure strategies alone"},
		{"internal/placement/coordinator", own("host"), false,
			"the core imports sharding, pluginapi and pure strategies alone"},
		{"internal/placement/coordinator", own("internal/protocol"), false, ""},
		{"sharding", own("internal/entity/region"), false, "sharding is the vocabulary and imports none of its parts"},
		{"internal/placement/scheduler", own("internal/entity/ordering"), false,
			"placement imports nothing that it places"},
		{"internal/placement/scheduler", own("internal/protocol/layout"), false, ""},
		{"node", own("internal/testkit/faultsim"), false, "only tests import the simulation"},
		{"node", own("internal/testkit/faultsim"), true, ""},
		{"internal/api/httpapi", own("node"), false, "an adapter imports neither node nor cmd"},
		{"node", own("internal/cli"), false, "node does not import cmd"},
		{"internal/api/httpapi", own("internal/cluster/gossip"), false, "httpapi imports no adapter that runs " +
			"the cluster"},
		{"internal/config", own("sharding"), false, "config and tomldoc import toml alone"},
		{"internal/base/trust", own("internal/config"), false, "trust imports edwards25519 and digest alone"},
		{"internal/base/trust", "github.com/BurntSushi/toml", false, "trust imports edwards25519 and digest " +
			"alone"},
		{"node", "testing", false, "testify stays in tests"},
		{"host/harness", "github.com/stretchr/testify/assert", false, ""},
		{"host/harness/lab", "testing", false, "testify stays in tests"},
		{"host/harness/lab", "pgregory.net/rapid", false, "testify stays in tests"},
		{"internal/cli", own("host/harness"), false, "only tests import the harness"},
		{"internal/cli", own("host/harness/lab"), false, ""},
		{"internal/cli", own("internal/testkit/pagetest"), false, "only tests import pagetest"},
		{"internal/cli", own("internal/testkit/pagetest"), true, ""},
		{"node", own("plugins-examples"), false, "only the command line imports the examples"},
		{"internal/cli", own("plugins-examples"), false, ""},
		{"plugins-examples/role-pinning", own("host/harness"), true, ""},
	} {
		file := File{Package: tc.pkg, Path: tc.pkg + "/x.go", Test: tc.test, Imports: []string{tc.imported}}
		problems := Check([]File{file}, Rules)
		if tc.rule == "" {
			assert.Empty(t, problems, "%s importing %s", tc.pkg, tc.imported)
			continue
		}
		assert.Contains(t, strings.Join(problems, "\n"), tc.rule, "%s importing %s", tc.pkg, tc.imported)
	}
}

// TestFilesOfFixture: the reader finds files behind build tags, and leaves testdata and nested modules alone.
func TestFilesOfFixture(t *testing.T) {
	files, err := Files(filepath.Join("testdata", "tree"))
	require.NoError(t, err)
	problems := Check(files, Rules)
	assert.Equal(t, []string{
		"node/tagged.go imports github.com/hashicorp/serf/serf: " + Rules[0].Name + " (" + Rules[0].Reason + ")",
	}, problems)
}

// TestPurityFixture: each impurity of the fixture is found on its line, which a comment there names.
func TestPurityFixture(t *testing.T) {
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax}, "./testdata/impure")
	require.NoError(t, err)
	require.Empty(t, loaded[0].Errors)
	fset, file, info := loaded[0].Fset, loaded[0].Syntax[0], loaded[0].TypesInfo

	var want []string
	for _, group := range file.Comments {
		for _, c := range group.List {
			if text, ok := strings.CutPrefix(c.Text, "// want: "); ok {
				want = append(want, strings.Join([]string{position(fset, c.Pos()), text}, " "))
			}
		}
	}
	var have []string
	for _, problem := range append(Impure(fset, file, info), Unordered(fset, file, info)...) {
		place, text, ok := strings.Cut(problem, ": ")
		require.True(t, ok, problem)
		have = append(have, strings.Split(place, ":")[1]+" "+text)
	}
	require.NotEmpty(t, want)
	assert.ElementsMatch(t, want, have)
}

func position(fset *token.FileSet, at token.Pos) string {
	return strings.Split(fset.Position(at).String(), ":")[1]
}

// A newcomer finds each part in docs/internals/architecture.md, and what each of its packages does in its comment.
func TestEveryPackageIsDescribed(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "internals", "architecture.md"))
	require.NoError(t, err)
	files, err := Files(root)
	require.NoError(t, err)
	hasComment := map[string]bool{}
	for _, f := range files {
		if f.Test || f.Package == "." {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, f.Path), nil,
			parser.PackageClauseOnly|parser.ParseComments)
		require.NoError(t, err)
		hasComment[f.Package] = hasComment[f.Package] || parsed.Doc != nil
	}
	for pkg, has := range hasComment {
		assert.True(t, has, "%s has no package comment", pkg)
		assert.True(t, strings.Contains(string(page), "`"+partOf(pkg)+"`"), "the page lacks the part of %s", pkg)
	}
}

// The files that the architecture page names exist, and have the functions that it names in them.
func TestArchitecturePageNamesWhatExists(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "internals", "architecture.md"))
	require.NoError(t, err)
	named := regexp.MustCompile("(?:`(\\w+)` in )?`([\\w/]+\\.go)`").FindAllStringSubmatch(string(page), -1)
	require.Greater(t, len(named), 50)
	for _, m := range named {
		source, err := os.ReadFile(filepath.Join(root, m[2]))
		require.NoError(t, err)
		assert.True(t, m[1] == "" || strings.Contains(string(source), " "+m[1]+"("), "%s has no %s", m[2], m[1])
	}
}
