package codec

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// FieldPaths returns a sorted name for each stored field, at any depth. A name consists of the keys of the field and
// of the two fields around it, so the list is finite for recursive types, and adding a field changes no other name.
// Keys are in lower case, since decoding ignores case.
func (t *Type) FieldPaths() []string {
	type position struct {
		t            *Type
		outer, inner string
	}
	paths, seen := map[string]bool{}, map[position]bool{}
	var visit func(position)
	visit = func(p position) {
		if p.t == nil || seen[p] {
			return
		}
		seen[p] = true
		visit(position{p.t.key, p.outer, p.inner})
		visit(position{p.t.elem, p.outer, p.inner})
		for _, f := range p.t.fields {
			name := strings.ToLower(f.name)
			paths[p.outer+"."+p.inner+"."+name] = true
			visit(position{f.typ, p.inner, name})
		}
	}
	visit(position{t: t})
	return slices.Sorted(maps.Keys(paths))
}

// Struct returns the struct that t is or points to, and nil for any other type. It accepts a nil receiver.
func (t *Type) Struct() *Type {
	for t != nil && t.kind == reflect.Pointer {
		t = t.elem
	}
	if t == nil || t.kind != reflect.Struct {
		return nil
	}
	return t
}
