package main

import (
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// subject matches the name that a message of apidiff starts with: "T.Field: removed", "(*T).Method: removed".
var subject = regexp.MustCompile(`^(?:\(\*)?(\w+)`)

// incompatible lists the changes that can break a program, each as "package: name: change".
//
// apidiff compares a type of another package by its name alone, and so would miss a field that is removed from
// node.Config, an alias of an internal type. The internal packages are therefore compared too, but only for the types
// that the released API exposes.
func incompatible(released, current api) []string {
	var changes []string
	compare := func(before, after *types.Package, counts func(name string) bool) {
		prefix := strings.TrimPrefix(before.Path(), module) + ": "
		if after == nil {
			changes = append(changes, prefix+"removed from the API")
			return
		}
		for _, c := range apidiff.Changes(before, after).Changes {
			if name := subject.FindStringSubmatch(c.Message); !c.Compatible && (name == nil || counts(name[1])) {
				changes = append(changes, prefix+strings.ReplaceAll(c.Message, module, ""))
			}
		}
	}
	for path, before := range released {
		compare(before, current[path], func(string) bool { return true })
	}
	internal := map[string]*types.Package{}
	for after := range exposed(current) {
		internal[after.Path()] = after
	}
	for before, names := range exposed(released) {
		compare(before, internal[before.Path()], func(name string) bool {
			return slices.Contains(names, name) || before.Scope().Lookup(name) == nil
		})
	}
	slices.Sort(changes)
	return slices.Compact(changes)
}

// exposed returns the names of the internal types that a program can reach through exported declarations, fields and
// methods.
func exposed(public api) map[*types.Package][]string {
	names := map[*types.Package][]string{}
	seen := map[types.Type]bool{}
	var visit func(types.Type)
	member := func(o types.Object) {
		if o.Exported() {
			visit(o.Type())
		}
	}
	visit = func(t types.Type) {
		if t = types.Unalias(t); seen[t] {
			return
		}
		seen[t] = true
		switch t := t.(type) {
		case *types.Named:
			for arg := range t.TypeArgs().Types() {
				visit(arg)
			}
			if pkg := t.Obj().Pkg(); pkg != nil && isInternal(pkg.Path()) {
				names[pkg] = append(names[pkg], t.Obj().Name())
			}
			visit(t.Origin().Underlying())
			for m := range t.Origin().Methods() {
				member(m)
			}
		case *types.Struct:
			for f := range t.Fields() {
				if f.Exported() || f.Embedded() {
					visit(f.Type())
				}
			}
		case *types.Interface:
			for m := range t.Methods() {
				member(m)
			}
		case *types.Signature:
			visit(t.Params())
			visit(t.Results())
		case *types.Tuple:
			for v := range t.Variables() {
				visit(v.Type())
			}
		case *types.Map:
			visit(t.Key())
			visit(t.Elem())
		case interface{ Elem() types.Type }: // pointer, slice, array, channel
			visit(t.Elem())
		}
	}
	for _, pkg := range public {
		for _, name := range pkg.Scope().Names() {
			member(pkg.Scope().Lookup(name))
		}
	}
	return names
}
