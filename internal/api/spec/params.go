package spec

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// field binds a field of a request to a parameter.
type field struct {
	Param
	index   int    // in the request
	segment int    // among the {segments} of the pattern; -1 for a query parameter
	option  string // known, filter or none
}

func fieldsOf(r *Route) (fields []field) {
	segments := slices.DeleteFunc(strings.Split(r.Pattern, "/"), func(s string) bool { return !isVariable(s) })
	for i := range r.request.NumField() {
		tag, f := r.request.Field(i).Tag, field{index: i, segment: -1}
		f.Name, f.option, _ = strings.Cut(tag.Get("path")+tag.Get("query"), ",")
		found := -1
		switch {
		case tag.Get("path") != "":
			found = slices.Index(segments, "{"+f.Name+"}")
			f.segment = found
		case tag.Get("query") != "":
			if found = slices.IndexFunc(r.Query, func(p Param) bool { return p.Name == f.Name }); found >= 0 {
				f.Param = r.Query[found]
			}
		case r.Body != nil:
			continue
		}
		if found < 0 || r.Body != nil && tag.Get("json") != "-" || !isSupported(r.request.Field(i).Type, f.option) {
			panic(fmt.Sprintf("spec: field %s of %s does not fit %s", r.request.Field(i).Name, r.request, r.Pattern))
		}
		fields = append(fields, f)
	}
	if len(fields) != len(segments)+len(r.Query) {
		panic(fmt.Sprintf("spec: %s lacks a parameter of %s", r.request, r.Pattern))
	}
	return fields
}

func isVariable(segment string) bool { return strings.HasPrefix(segment, "{") }

func isSupported(t reflect.Type, option string) bool {
	if option != "" {
		return (option == "known" || option == "filter") && t == reflect.TypeFor[sharding.TypeName]()
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	v := reflect.Zero(t)
	return v.Kind() == reflect.String || v.Kind() == reflect.Bool || v.CanInt() || v.CanUint()
}

// Bind sets the parameters of a request from the unescaped values of the pattern's {segments} and from the query. The
// router has checked the query against Required and OneOf.
func (op Op[Request, Reply]) Bind(r *Request, segments []string, query url.Values, known func() Types) error {
	for _, f := range op.fields {
		text, given := f.Default, f.Default != ""
		if f.segment >= 0 {
			text, given = segments[f.segment], true
		} else if query.Has(f.Name) {
			text, given = query.Get(f.Name), true
		}
		if f.option == "known" || f.option == "filter" && text != "" {
			t, err := known().One(sharding.TypeName(text))
			if err != nil {
				return err
			}
			text, given = string(t), true
		}
		if given {
			if err := f.parse(reflect.ValueOf(r).Elem().Field(f.index), text); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *field) parse(v reflect.Value, text string) error {
	switch {
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return f.parse(v.Elem(), text)
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Bool:
		v.SetBool(text == "1" || text == "true")
	case v.Type() == reflect.TypeFor[sharding.ShardID]():
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return badRequest(problem.Quote(text)+" is not a shard: want its number, from 0", "")
		}
		v.SetUint(n)
	default:
		most := uint64(math.MaxUint64) >> (64 - v.Type().Bits())
		if v.CanInt() {
			most /= 2
		}
		most = cmp.Or(f.Max, most)
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil || n < 1 || n > most {
			want := cmp.Or(f.Want, fmt.Sprintf("1 to %d", most))
			return badRequest("parameter "+f.Name+" is "+problem.Quote(text)+": want "+want, "")
		}
		v.Set(reflect.ValueOf(n).Convert(v.Type()))
	}
	return nil
}

// Target returns the escaped path and the query of a request. It omits parameters that have their default value,
// because an older node rejects one that it does not know.
func (op Op[Request, Reply]) Target(r Request) (path string, query url.Values) {
	path, query = op.Pattern, url.Values{}
	for _, f := range op.fields {
		v := reflect.ValueOf(r).Field(f.index)
		switch {
		case f.segment >= 0:
			path = strings.Replace(path, "{"+f.Name+"}", Segment(f.format(v)), 1)
		case v.IsZero() && (v.Kind() == reflect.Pointer || f.Default == "" && !f.Required):
		case f.Default == "" || f.format(v) != f.Default:
			query.Set(f.Name, f.format(v))
		}
	}
	return path, query
}

func (f *field) format(v reflect.Value) string {
	switch v = reflect.Indirect(v); {
	case v.Kind() == reflect.String:
		return v.String()
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	case slices.Contains(f.OneOf, "true"):
		return strconv.FormatBool(v.Bool())
	case v.Bool():
		return "1"
	}
	return "0"
}

// Segment escapes a text into one segment of a path. Dots alone are escaped too, because a proxy may clean paths.
func Segment(s string) string {
	if strings.Trim(s, ".") == "" {
		return strings.ReplaceAll(s, ".", "%2E")
	}
	return url.PathEscape(s)
}

func badRequest(detail, hint string) error {
	return &problem.Error{Kind: problem.BadRequest, Detail: detail, Hint: hint}
}
