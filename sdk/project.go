// Package sdk holds the projects that "drover service new" and "drover worker new" write. Its directories have the
// libraries.
//
// This package is part of Drover's implementation and is not meant to be imported. Run those commands instead.
package sdk

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/droverhq/drover/internal/base/gosource"
)

// The patterns name sources by their extension, so that what a build leaves in these directories stays out of the
// binary. A test compares the result with the files that git tracks.
//
//go:embed project/*.toml
//go:embed go/template/*.go go/template/*.in go/template/*.md go/template/.gitignore go/template/drover/*.in
//go:embed python/template/*.py python/template/*.md python/template/VENDOR python/template/.gitignore
//go:embed python/drover/*.py python/drover/py.typed
//go:embed typescript/template/*.md typescript/template/VENDOR typescript/template/.gitignore
//go:embed typescript/template/package.json typescript/template/tsconfig.json typescript/template/drover/package.json
//go:embed typescript/template/src/*.ts typescript/dist/*.js typescript/dist/*.ts typescript/dist/*/*.js
//go:embed typescript/dist/*/*.ts typescript/page/*.json typescript/page/*.html typescript/page/src/*.ts
//go:embed typescript/page/*.md
//go:embed rust/template/*.md rust/template/VENDOR rust/template/.gitignore rust/template/Makefile rust/template/*.toml
//go:embed rust/template/.cargo/*.toml rust/template/src/*.rs rust/*.toml rust/src/*.rs rust/src/*/*.rs
//go:embed assemblyscript/template/*.md assemblyscript/template/VENDOR assemblyscript/template/.gitignore
//go:embed assemblyscript/template/package.json assemblyscript/template/tsconfig.json assemblyscript/template/*.ts
//go:embed assemblyscript/asconfig.json assemblyscript/drover/*.ts assemblyscript/drover/*.mjs
var files embed.FS

// Language is one that a new project can be in.
type Language struct {
	Name   string // the value of --lang
	Title  string
	Source string // the project's file with the service
	Build  string // the command that builds the project, if it needs one
	Start  string // the command that serves it over HTTP; empty for a module
}

// Languages returns those that a new project can be in.
func Languages() []Language {
	return []Language{
		{"typescript", "TypeScript", "src/service.ts", "npm install", "npm start"},
		{"python", "Python", "service.py", "", "python3 service.py"},
		{"go", "Go", "cart.go", "", "go run ."},
		{"rust", "Rust", "src/lib.rs", "make", ""},
		{"assemblyscript", "AssemblyScript", "service.ts", "npm install && npm run build", ""},
	}
}

// Module returns the file that a project without Start builds.
func (Language) Module(name string) string { return name + ".wasm" }

// Project returns the files of a new project by their paths, with slashes.
func (l Language) Project(name string) (map[string]string, error) {
	code := "entity = \"http\"\nurl = \"http://127.0.0.1:9000/\""
	if l.Start == "" {
		code = fmt.Sprintf("entity = \"wasm\"\nservice.module = %q", l.Module(name))
	}
	p := project{}
	for from, to := range map[string]string{ // unordered: they do not overlap
		l.Name + "/template": "", "project/node.toml": "node.toml", "project/cart.toml": "scenarios/cart.toml",
	} {
		if err := p.copy(files, from, to); err != nil {
			return nil, err
		}
	}
	fill := strings.NewReplacer("__NAME__", name, "__CODE__", code)
	for at, text := range p {
		p[at] = fill.Replace(text)
	}
	return p, p.addLibrary(l.Name)
}

// AddPage adds a page and its web server to the files of a new TypeScript project.
func AddPage(to map[string]string, name string) error {
	page := project{}
	err := page.copy(files, "typescript/page", "")
	page["README.md"] = to["README.md"] + page["README.md"]
	for at, text := range page {
		to[at] = strings.ReplaceAll(text, "__NAME__", name)
	}
	return err
}

type project map[string]string

// copy adds a file or a directory. It drops the suffix .in, which keeps a go.mod from hiding its directory.
func (p project) copy(source fs.FS, from, to string) error {
	return fs.WalkDir(source, from, func(at string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(source, at)
		within := strings.TrimPrefix(at+"/", from+"/")
		p[strings.TrimSuffix(path.Join(to, within), ".in")] = string(data)
		return err
	})
}

// addLibrary copies what the template's file VENDOR lists: on each line a source in the language's directory, and its
// place in the project. Go's library is part of this module instead.
func (p project) addLibrary(language string) error {
	if language == "go" {
		library, err := gosource.Of("durable/service", "durable/durabletest")
		if err != nil {
			return err
		}
		for at, text := range library.Files {
			p["drover/"+at] = text
		}
		return nil
	}
	list := p["VENDOR"]
	delete(p, "VENDOR")
	for line := range strings.Lines(list) {
		if pair := strings.Fields(line); len(pair) == 2 {
			if err := p.copy(files, path.Join(language, pair[0]), pair[1]); err != nil {
				return err
			}
		}
	}
	return nil
}
