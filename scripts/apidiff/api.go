package main

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/gcexportdata"
	"golang.org/x/tools/go/packages"
)

const module = "github.com/droverhq/drover/"

// api is the public packages of the module by import path.
type api map[string]*types.Package

// undocumented matches the packages that the manual does not show, but that are importable here or in the baseline.
var undocumented = regexp.MustCompile(
	`^(host|plugins-examples|pluginapi/snapshotfile|sdk(/go/conformance)?|sharding/.*|strategies(/answers)?)$`)

// isInternal reports whether only those types of a package are promised that a public package exposes.
func isInternal(path string) bool {
	name, ours := strings.CutPrefix(path, module)
	return ours && (strings.Contains(path+"/", "/internal/") || undocumented.MatchString(name))
}

// load reads the API of the module in dir.
func load(dir string) (api, error) {
	listed, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedFiles}, "./...")
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, p := range listed {
		if p.Name != "main" && len(p.GoFiles) > 0 && !isInternal(p.PkgPath) {
			paths = append(paths, p.PkgPath)
		}
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s has no public packages", dir)
	}
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, paths...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, fmt.Errorf("%s does not compile", dir)
	}
	public := api{}
	for _, p := range loaded {
		public[p.PkgPath] = p.Types
	}
	return public, nil
}

// writeBaseline stores the API of the module in dir as a zip archive with the export data of each package. It omits
// times and source positions, so the same API gives the same bytes.
func writeBaseline(file, dir string) error {
	public, err := load(dir)
	if err != nil {
		return err
	}
	var buf bytes.Buffer
	archive := zip.NewWriter(&buf)
	for _, importPath := range slices.Sorted(maps.Keys(public)) {
		w, err := archive.Create(importPath + ".export")
		if err != nil {
			return err
		}
		if err := gcexportdata.Write(w, token.NewFileSet(), public[importPath]); err != nil {
			return fmt.Errorf("%s: %w", importPath, err)
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return os.WriteFile(file, buf.Bytes(), 0o644)
}

// readBaseline reads an API, and gives the internal packages that have moved since then their current paths.
func readBaseline(file string, moved map[string]string) (api, error) {
	archive, err := zip.OpenReader(file)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	imports := map[string]*types.Package{}
	public := api{}
	for _, f := range archive.File {
		data, err := fs.ReadFile(archive, f.Name)
		if err != nil {
			return nil, err
		}
		importPath := strings.TrimSuffix(f.Name, ".export")
		public[importPath], err = gcexportdata.Read(bytes.NewReader(data), token.NewFileSet(), imports, importPath)
		if err != nil {
			return nil, fmt.Errorf("%s: %w; run `make apidiff-baseline`", file, err)
		}
	}
	maps.DeleteFunc(public, func(path string, _ *types.Package) bool { return isInternal(path) })
	if len(public) == 0 {
		return nil, errors.New(file + " is empty")
	}
	for from, to := range moved {
		if imports[module+from] == nil {
			return nil, fmt.Errorf("unused exception: %s has no package %s", file, from)
		}
		setPath(imports[module+from], module+to)
	}
	return public, nil
}

// setPath changes the import path of pkg in place, because its types point to it and go/types has no setter.
func setPath(pkg *types.Package, path string) {
	renamed := types.NewPackage(path, pkg.Name())
	for _, name := range pkg.Scope().Names() {
		renamed.Scope().Insert(pkg.Scope().Lookup(name))
	}
	*pkg = *renamed
}
