// Package gosource copies Drover's packages into generated Go projects, which so need neither a checkout nor a
// published module. Only the command line may import it, because it links their source.
package gosource

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"

	_ "github.com/droverhq/drover" // sets hook.Source
	"github.com/droverhq/drover/internal/base/hook"
)

const module = "github.com/droverhq/drover/"

// indirect has the modules that a dependency imports in turn.
var indirect = map[string][]string{
	"github.com/fxamacker/cbor/v2":  {"github.com/x448/float16"},
	"github.com/tetratelabs/wazero": {"golang.org/x/sys"},
}

// Copy is a set of packages with all that they import.
type Copy struct {
	Files   map[string]string // by their paths in the module, with slashes
	Require string            // the directive for go.mod that names the other modules, at Drover's versions
	Sums    string            // their lines of go.sum
}

// Of returns a copy of packages, which are named by their directories.
func Of(packages ...string) (*Copy, error) {
	c := &Copy{Files: map[string]string{}}
	var external []string
	for i := 0; i < len(packages); i++ {
		imports, err := c.add(packages[i])
		if err != nil {
			return nil, err
		}
		for _, imported := range imports {
			switch dir, own := strings.CutPrefix(imported, module); {
			case !own:
				external = append(append(external, imported), indirect[imported]...)
			case !slices.Contains(packages, dir):
				packages = append(packages, dir)
			}
		}
	}
	c.Files["LICENSE"] = read("LICENSE")
	c.require(external)
	return c, nil
}

// add copies one package, and returns its imports.
func (c *Copy) add(dir string) (imports []string, err error) {
	names, _ := fs.Glob(hook.Source, path.Join(dir, "*.go")) // the pattern is valid
	if len(names) == 0 {
		return nil, fmt.Errorf("this program lacks the source of %s: add it to source.go in Drover's root", dir)
	}
	for _, name := range names {
		if name == "pluginapi/source.go" { // it only embeds its package
			continue
		}
		c.Files[name] = read(name)
		file, err := parser.ParseFile(token.NewFileSet(), name, c.Files[name], parser.ImportsOnly)
		if err != nil {
			return nil, err
		}
		for _, spec := range file.Imports {
			imports = append(imports, strings.Trim(spec.Path.Value, `"`))
		}
	}
	return imports, nil
}

// require selects the lines of Drover's go.mod and go.sum for the modules that provide some packages.
func (c *Copy) require(packages []string) {
	for line := range strings.Lines(read("go.mod")) {
		f := strings.Fields(line)
		provided := func(p string) bool { return strings.HasPrefix(p+"/", f[0]+"/") }
		if len(f) < 2 || line[0] != '\t' || !slices.ContainsFunc(packages, provided) {
			continue
		}
		version := f[0] + " " + f[1]
		c.Require += "\t" + version + " // indirect\n"
		for sum := range strings.Lines(read("go.sum")) {
			if strings.HasPrefix(sum, version+" ") || strings.HasPrefix(sum, version+"/go.mod ") {
				c.Sums += sum
			}
		}
	}
	c.Require = "\nrequire (\n" + c.Require + ")\n"
}

func read(name string) string {
	data, err := fs.ReadFile(hook.Source, name)
	if err != nil {
		panic(err) // the file is embedded
	}
	return string(data)
}
