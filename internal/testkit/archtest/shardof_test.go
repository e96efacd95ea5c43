package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Code that hashes a whole ID puts the entities of a type with shard keys into shards where nobody finds them.
func TestOnlyOneFunctionMapsIDsToShards(t *testing.T) {
	files, err := Files(root)
	require.NoError(t, err)
	uses := 0
	for _, f := range files {
		if f.Test {
			continue
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, filepath.Join(root, f.Path), nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			name, plain := call.Fun.(*ast.Ident)
			if plain && name.Name == "ShardOf" || isCall(call, "sharding", "ShardOf") {
				if uses++; f.Path != "sharding/shardof.go" {
					t.Errorf("%s:%d: ShardOf ignores shard keys: call ShardOfEntity with the type's separator", f.Path,
						fset.Position(call.Pos()).Line)
				}
			}
			return true
		})
	}
	require.Positive(t, uses)
}
