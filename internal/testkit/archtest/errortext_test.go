package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// textMatchers are the files that may match the text of an error, and whose texts they match.
var textMatchers = map[string]string{
	"host/harness/scenario/expect.go":             "what a scenario expects",
	"internal/simulator/answers/answers.go":       "what a scenario expects",
	"internal/api/httpapi/reply.go":               "encoding/json",
	"internal/api/spec/deadletters.go":            "the documented label of a dead letter",
	"internal/base/savedtext/json.go":             "encoding/json",
	"internal/base/tomldoc/position.go":           "toml",
	"internal/cluster/consensus/configuration.go": "raft",
	"internal/cluster/gossip/join.go":             "memberlist",
	"internal/cluster/gossip/net.go":              "memberlist",
	"internal/net/transport/credentials.go":       "crypto/tls",
	"internal/storage/pebblestore/damage.go":      "pebble",
	"internal/storage/pebblestore/sorter.go":      "pebble",
	"internal/storage/postgres/connect.go":        "pgx",
	"internal/storage/postgres/errors.go":         "pgx",
}

var (
	matchingCall = regexp.MustCompile(`^(Contains|(Has|Cut)(Prefix|Suffix)|EqualFold|Index|MatchString)$`)
	textField    = regexp.MustCompile(`^(Error|Message|Detail|Reason|Fault)$`)
)

// isErrorText recognizes err.Error(), string(r.Payload), and a variable that was declared as one of them.
func isErrorText(e ast.Expr) bool {
	if name, ok := e.(*ast.Ident); ok && name.Obj != nil {
		if d, ok := name.Obj.Decl.(*ast.AssignStmt); ok && len(d.Lhs) == 1 {
			e = d.Rhs[0]
		}
	}
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	if name, ok := call.Fun.(*ast.Ident); ok && name.Name == "string" {
		return selected(call.Args[0]) == "Payload"
	}
	return selected(call.Fun) == "Error" && len(call.Args) == 0
}

func selected(e ast.Expr) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return s.Sel.Name
	}
	return ""
}

// isFixedText recognizes a literal, a constant and an exported name. A comparison with an earlier error is harmless.
func isFixedText(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Value != `""`
	case *ast.Ident:
		return e.Name != "nil" && (e.Obj == nil || e.Obj.Kind == ast.Con)
	}
	return ast.IsExported(selected(e))
}

// textMatches goes by syntax, so it misses a text that is passed to another function first.
func textMatches(file *ast.File) (found []token.Pos) {
	for n := range ast.Preorder(file) {
		matches := false
		switch n := n.(type) {
		case *ast.CallExpr:
			matches = len(n.Args) > 0 && matchingCall.MatchString(selected(n.Fun)) &&
				(isErrorText(n.Args[0]) || textField.MatchString(selected(n.Args[0])))
		case *ast.BinaryExpr:
			matches = (n.Op == token.EQL || n.Op == token.NEQ) && isErrorText(n.X) && isFixedText(n.Y)
		case *ast.SwitchStmt:
			matches = isErrorText(n.Tag)
		}
		if matches {
			found = append(found, n.Pos())
		}
	}
	return found
}

// Rewording an error must not change behavior.
func TestNothingBranchesOnErrorTexts(t *testing.T) {
	files, err := Files(root)
	require.NoError(t, err)
	for _, f := range files {
		if f.Test {
			continue
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, filepath.Join(root, f.Path), nil, 0)
		require.NoError(t, err)
		found := textMatches(file)
		if textMatchers[f.Path] != "" {
			assert.NotEmpty(t, found, "remove %s from textMatchers", f.Path)
			continue
		}
		for _, at := range found {
			t.Errorf("%s:%d: matches the text of an error: use errors.Is, or a code of internal/base/reason", f.Path,
				fset.Position(at).Line)
		}
	}
}

func TestTextMatches(t *testing.T) {
	for code, want := range map[string]int{
		`strings.Contains(err.Error(), "full")`:       1,
		`s := err.Error(); strings.HasPrefix(s, "a")`: 1,
		`pattern.MatchString(e.Reason)`:               1,
		`_ = string(r.Payload) == region.DeadWaiting`: 1,
		`switch err.Error() {}`:                       1,
		`_ = err.Error() == l.logged`:                 0,
		`_ = iterator.Error() != nil`:                 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+code+"}", 0)
		require.NoError(t, err)
		assert.Len(t, textMatches(file), want, code)
	}
}
