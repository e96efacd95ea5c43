package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
)

// listedPackage is a package in the output of `go list -json`.
type listedPackage struct {
	ImportPath, Dir           string
	TestGoFiles, XTestGoFiles []string
}

// printPending prints the packages among patterns that have a test which dir does not list as passed.
func printPending(out io.Writer, dir string, patterns []string) error {
	args := append([]string{"list", "-json=ImportPath,Dir,TestGoFiles,XTestGoFiles"}, patterns...)
	cmd := exec.CommandContext(context.Background(), "go", args...)
	cmd.Stderr = os.Stderr
	listed, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	for packages := json.NewDecoder(bytes.NewReader(listed)); packages.More(); {
		var p listedPackage
		if err := packages.Decode(&p); err != nil {
			return fmt.Errorf("output of go list: %w", err)
		}
		passed, err := readList(listOf(dir, p.Dir))
		if err != nil {
			return err
		}
		if p.hasTestBesides(passed) {
			fmt.Fprintln(out, p.ImportPath)
		}
	}
	return nil
}

// testName matches every function that `go test` may run. A false match only keeps a package pending.
var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func (p listedPackage) hasTestBesides(passed []string) bool {
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return true // go test reports the error
		}
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if ok && f.Recv == nil && testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain" &&
				!slices.Contains(passed, f.Name.Name) {
				return true
			}
		}
	}
	return false
}
