package jsonvalue

import (
	"reflect"
	"runtime"
	"slices"
	"strings"
)

// fieldPath returns the struct fields in the path of a json.UnmarshalTypeError for a value of type t. From Go 1.27 that
// path also has list indexes and map keys. Keys are users' data, which must not reach a log.
func fieldPath(t reflect.Type, path string) string {
	if strings.HasPrefix(runtime.Version(), "go1.26") {
		return path
	}
	return withoutKeys(t, path)
}

func withoutKeys(t reflect.Type, path string) string {
	var names []string
	for s := shapeOf(t).nextStruct(); s != nil && path != ""; {
		name, rest, _ := strings.Cut(path, ".")
		i := s.fieldIndex([]byte(name))
		if i < 0 { // a field's name may have dots
			i = slices.IndexFunc(s.fields, func(f field) bool {
				after, ok := strings.CutPrefix(path, f.name)
				return ok && (after == "" || after[0] == '.')
			})
			if i >= 0 {
				rest = strings.TrimPrefix(path[len(s.fields[i].name):], ".")
			}
		}
		if i >= 0 {
			names, s = append(names, s.fields[i].name), s.fields[i].shape.nextStruct()
		}
		path = rest
	}
	return strings.Join(names, ".")
}

// nextStruct returns the struct behind the pointers, lists and maps of s, or nil.
func (s *shape) nextStruct() *shape {
	for seen := map[*shape]bool{}; s != nil && !seen[s]; s = s.elem {
		if s.form == formStruct {
			return s
		}
		if s.typ != nil && s.typ.Kind() == reflect.Struct { // an unmarshaler usually fills its own fields
			return builder{}.shape(s.typ, false)
		}
		seen[s] = true
	}
	return nil
}
