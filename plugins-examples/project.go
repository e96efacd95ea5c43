// Package examples holds strategies to start from: those in its folders, and the project that "drover strategy new"
// writes, which is one policy in each language with what that needs of Drover beside it.
//
// This package is part of Drover's implementation and is not meant to be imported. Run "drover strategy new" instead.
package examples

import (
	"embed"
	"io/fs"
	"path"
	"strings"

	"github.com/droverhq/drover/internal/base/gosource"
)

//go:embed all:project c/drover.h c/policy.h rust/drover assemblyscript/drover.ts assemblyscript/policy.ts
var files embed.FS

// rules is the end of each language's Makefile.
//
//go:embed project/rules.mk
var rules string

//go:embed search/search.wasm
var search []byte

// Search returns the module that decides for policies in other languages than Go. The caller must not change it.
func Search() []byte { return search }

// Language is one that a new project can be in.
type Language struct {
	Name   string // as --lang has it
	Title  string // for people
	Source string // the file of a project that holds the strategy

	sdk fs.FS // reads the input and writes the answer; nil for Go, whose library is part of this module
	at  string
	to  string // its place in a project

	harness bool
}

// WithHarness returns the language with projects that also have the test harness and a test. Only Go has them.
func (l Language) WithHarness() Language {
	l.harness = true
	return l
}

// Languages returns those that a new project can be in.
func Languages() []Language {
	return []Language{
		{"go", "Go", "strategy.go", nil, "", "drover", false},
		{"rust", "Rust", "src/lib.rs", files, "rust/drover", "drover", false},
		{"c", "C", "strategy.c", files, "c/drover.h", "drover.h", false},
		{"assemblyscript", "AssemblyScript", "strategy.ts", files, "assemblyscript/drover.ts", "drover.ts", false},
		{"cpp", "C++", "strategy.cc", files, "c/drover.h", "drover.h", false},
	}
}

// Project returns the files of a new project by their paths, with slashes. The strategy is called name; drover is the
// program that tests it.
func (l Language) Project(name, drover string) (map[string]string, error) {
	return l.project(name, drover, "project/all", "project/"+l.Name)
}

// HandwrittenProject is Project for a strategy that has its own allocation and rebalance instead of a policy.
func (l Language) HandwrittenProject(name, drover string) (map[string]string, error) {
	const root = "project/handwritten/"
	language := strings.TrimSuffix(l.Name, "pp") // C++ takes the source of C
	project, err := l.project(name, drover, "project/all", "project/"+l.Name, root+"all", root+language)
	if err == nil && language != l.Name {
		project[l.Source] = project["strategy.c"]
		delete(project, "strategy.c")
	}
	return project, err
}

// project fills in the files of some folders, of which later ones replace those of earlier ones, and adds the library.
func (l Language) project(name, drover string, parts ...string) (map[string]string, error) {
	project := map[string]string{}
	fill := strings.NewReplacer("my-strategy", name, "`SOURCE`", "`"+l.Source+"`", "DROVER ?= drover", "DROVER ?= "+drover,
		`"github.com/droverhq/drover/plugins-examples/project/go"`, `"example.org/`+name+`"`)
	add := func(from fs.FS, root, to string) error {
		return fs.WalkDir(from, root, func(at string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			data, err := fs.ReadFile(from, at)
			// A go.mod is called go.mod.in here: a folder with a go.mod would be no part of this module, and could not
			// be embedded.
			within := strings.TrimSuffix(strings.TrimPrefix(at, root), ".in")
			project[path.Join(".", to, within)] = fill.Replace(string(data))
			return err
		})
	}
	for _, part := range parts {
		if err := add(files, part, ""); err != nil {
			return nil, err
		}
	}
	project["Makefile"] += fill.Replace(rules)
	if l.sdk != nil {
		err := add(l.sdk, l.at, l.to)
		if policy := "policy" + path.Ext(l.at); err == nil && path.Ext(l.at) != "" { // a second file, beside the first
			err = add(l.sdk, path.Join(path.Dir(l.at), policy), policy)
		}
		return project, err
	}
	packages := []string{"pluginapi/policy"}
	if l.harness {
		packages = append(packages, "host/harness", "strategies/balanced", "strategies/leastshard",
			"strategies/rendezvous")
	}
	library, err := gosource.Of(packages...)
	if err != nil {
		return nil, err
	}
	for at, text := range library.Files {
		project[path.Join(l.to, at)] = text
	}
	if !l.harness {
		delete(project, "strategy_test.go")
		return project, nil
	}
	project["go.mod"] += library.Require
	project["drover/go.mod"] += library.Require
	project["go.sum"] = library.Sums
	return project, nil
}
