package metadata

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The package comment promises that Apply, Snapshot and Restore reach nothing in query*.go.
func TestOnlyQueriesUseQueries(t *testing.T) {
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(fset, name, nil, 0)
			require.NoError(t, err)
			files = append(files, file)
		}
	}
	// Only the package's own names matter, so imports stay unresolved and their errors are ignored.
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, _ = (&types.Config{Error: func(error) {}}).Check("metadata", fset, files, info)
	require.NotEmpty(t, info.Uses)
	isQuery := func(p token.Pos) bool { return strings.HasPrefix(fset.Position(p).Filename, "query") }
	for use, declared := range info.Uses {
		if isQuery(declared.Pos()) && !isQuery(use.Pos()) {
			t.Errorf("%s uses %s: move that out of the query files", fset.Position(use.Pos()), use.Name)
		}
	}
}
