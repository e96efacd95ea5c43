package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	inNode = regexp.MustCompile(
		`^(node|router|internal/(api|cluster|datamodel|entity|net|proxy|service|storage|strategy|worker/relay))/`)
	// keepsDates matches the packages whose functions store, sign or compare the times that they are given.
	keepsDates = regexp.MustCompile(
		`^internal/(api/(admin|audit|entityadmin|entitydata|events)|service/(deploy|remote)|storage/backup)/`)
	toDate   = regexp.MustCompile(`^(Unix.*|UTC|(Append)?Format|Marshal.*)$`)
	fromDate = regexp.MustCompile(`^time\.(Unix.*|Parse|Date)$`)
	compares = regexp.MustCompile(`^(Sub|Before|After|Compare)$`)
)

// origins follows times through the assignments of one declaration.
type origins map[string]origin

type origin struct{ machine, stored bool }

func (o origins) of(e ast.Expr) origin {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return o[types.ExprString(e)]
	}
	if s, ok := call.Fun.(*ast.SelectorExpr); ok && (s.Sel.Name == "Add" || s.Sel.Name == "Truncate") {
		return o.of(s.X)
	}
	return origin{isCall(call, "time", "Now"), fromDate.MatchString(types.ExprString(call.Fun))}
}

// usesDate reports whether a call takes the machine's clock for a date. If strict, so does passing that on.
func (o origins) usesDate(call *ast.CallExpr, strict bool) bool {
	var name string
	var receiver origin
	if s, ok := call.Fun.(*ast.SelectorExpr); ok {
		name, receiver = s.Sel.Name, o.of(s.X)
	}
	switch {
	case isCall(call, "time", "Since"), isCall(call, "time", "Until"):
		return o.of(call.Args[0]).stored
	case compares.MatchString(name) && len(call.Args) == 1:
		other := o.of(call.Args[0])
		return receiver.machine && other.stored || receiver.stored && other.machine
	case strict && !strings.HasSuffix(name, "Deadline"):
		for _, arg := range call.Args {
			if origins(nil).of(arg).machine {
				return true
			}
		}
	}
	return receiver.machine && toDate.MatchString(name)
}

// machineDates returns the lines that use the machine's clock for more than an interval, and give no reason.
func machineDates(t *testing.T, source string, strict bool) (lines []int) {
	fset, text := token.NewFileSet(), strings.Split(source, "\n")
	file, err := parser.ParseFile(fset, "", source, parser.SkipObjectResolution)
	require.NoError(t, err)
	for _, decl := range file.Decls {
		o := origins{}
		ast.Inspect(decl, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				for i, value := range n.Rhs {
					if from := o.of(value); from != (origin{}) {
						o[types.ExprString(n.Lhs[i])] = from
					}
				}
			case *ast.CallExpr:
				line := fset.Position(n.Pos()).Line
				if o.usesDate(n, strict) && !strings.Contains(text[line-1], "// machine clock: ") {
					lines = append(lines, line)
				}
			}
			return true
		})
	}
	return lines
}

// A time that is stored, signed or compared between nodes must be the cluster's, since a machine's can be wrong.
func TestDatesUseTheClustersTime(t *testing.T) {
	files, err := Files(root)
	require.NoError(t, err)
	for _, f := range files {
		if f.Test || !inNode.MatchString(f.Path) {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, f.Path))
		require.NoError(t, err)
		for _, line := range machineDates(t, string(source), keepsDates.MatchString(f.Path)) {
			t.Errorf(`%s:%d: take this time from probe.Clock, or add "// machine clock: REASON"`, f.Path, line)
		}
	}
}

func TestMachineDatesAreSeen(t *testing.T) {
	const source = `package p
func a() { head.Began = time.Now().UnixMilli() }
func b() { asked := time.Now(); show(asked.Add(-lag).UTC()) }
func c() { at, _ := time.Parse(layout, text); at.After(time.Now()) }
func d() { time.Since(time.UnixMilli(ended)) }
func e() { sign(time.Now()) }
func f() { began := time.Now(); conn.SetDeadline(time.Now().Add(time.Since(began))) }
func g() { time.Now().Unix() } // machine clock: no cluster runs`
	assert.Equal(t, []int{2, 3, 4, 5}, machineDates(t, source, false))
	assert.Equal(t, []int{2, 3, 4, 5, 6}, machineDates(t, source, true))
}
