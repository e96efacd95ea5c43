package codec

import (
	"bytes"
	"math"
	"math/big"
	"net/url"
	"reflect"
	"strings"
	"time"
	"unsafe"
)

// comparison decides whether a value has read back equal. Unlike reflect.DeepEqual it treats nil and empty as equal,
// and NaN as equal to itself; it compares times and big numbers by value; it ignores fields that are excluded by a
// tag; and it lets an Equal method or the type's own marshaler judge unexported fields, which may be caches.
type comparison struct {
	withJSONSkipped bool     // compare fields tagged json:"-" too
	fromJSON        bool     // the value has been through JSON
	path            []string // to the difference, innermost first
	visited         map[[2]unsafe.Pointer]bool
	depth           int // of pointers; a long linked list would overflow the stack
}

// isZero reports whether v equals the zero value of its type.
func isZero(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map:
		return v.Len() == 0
	case reflect.Struct, reflect.Array:
		return v.IsZero() || (&comparison{withJSONSkipped: true}).equal(v, reflect.New(v.Type()).Elem())
	}
	return v.IsZero()
}

func memoryOf(v reflect.Value) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(v.UnsafeAddr())), v.Type().Size())
}

func (c *comparison) equal(a, b reflect.Value) bool {
	a, b = addressable(a), addressable(b)
	if bytes.Equal(memoryOf(a), memoryOf(b)) || c.fromJSON && sameJSON(a, b) {
		return true
	}
	switch a.Kind() {
	case reflect.Struct:
		return c.structs(a, b)
	case reflect.Slice, reflect.Array:
		return c.lists(a, b) || equalByMethod(a, b)
	case reflect.Map:
		return a.Len() == b.Len() && (c.seen(a, b) || c.maps(a, b)) || equalByMethod(a, b)
	case reflect.Pointer:
		c.depth++
		same := !a.IsNil() && !b.IsNil() && c.depth <= maxDepth && (c.seen(a, b) || c.equal(a.Elem(), b.Elem()))
		c.depth--
		return same
	case reflect.Interface:
		return !a.IsNil() && !b.IsNil() && a.Elem().Type() == b.Elem().Type() && c.equal(a.Elem(), b.Elem())
	case reflect.Func, reflect.Chan:
		return a.IsNil() || !b.IsNil()
	case reflect.Float32, reflect.Float64:
		return a.Float() == b.Float() || math.IsNaN(a.Float()) && math.IsNaN(b.Float())
	}
	return a.Equal(b) || equalByMethod(a, b)
}

// seen ends the comparison of a cycle, such as that of a doubly linked list.
func (c *comparison) seen(a, b reflect.Value) bool {
	pair := [2]unsafe.Pointer{a.UnsafePointer(), b.UnsafePointer()}
	if c.visited[pair] {
		return true
	}
	if c.visited == nil {
		c.visited = map[[2]unsafe.Pointer]bool{}
	}
	c.visited[pair] = true
	return false
}

func as[T any](v reflect.Value) *T { return (*T)(v.Addr().UnsafePointer()) }

func (c *comparison) structs(a, b reflect.Value) bool {
	t := a.Type()
	switch {
	case t == bigIntType:
		return as[big.Int](a).Cmp(as[big.Int](b)) == 0
	case t == bigRatType:
		return as[big.Rat](a).Cmp(as[big.Rat](b)) == 0
	case t == bigFloatType:
		return as[big.Float](a).Cmp(as[big.Float](b)) == 0
	case t == reflect.TypeFor[url.URL]():
		return equalURLs(as[url.URL](a), as[url.URL](b))
	case t.ConvertibleTo(timeType):
		return as[time.Time](a).Equal(*as[time.Time](b))
	}
	asked := false // equalInternally has accepted the unexported fields
	for i := range t.NumField() {
		f := t.Field(i)
		internal := !f.IsExported() && !f.Anonymous
		if internal && asked || holdsNoData(f) || tagOf(f) == "-" && !c.withJSONSkipped {
			continue
		}
		if c.equal(fieldOf(a, i), fieldOf(b, i)) {
			continue
		}
		if !internal || !equalInternally(a, b) {
			c.path = append(c.path, "."+f.Name)
			return false
		}
		asked, c.path, c.visited = true, nil, nil
	}
	return true
}

// equalURLs also compares the parts, since text that is equal may split differently when it is parsed. It accepts the
// slash that String adds between a host and a relative path.
func equalURLs(a, b *url.URL) bool {
	return a.String() == b.String() && a.Host == b.Host && a.RawQuery == b.RawQuery && a.Fragment == b.Fragment &&
		(a.Opaque != "" || strings.TrimPrefix(a.Path, "/") == strings.TrimPrefix(b.Path, "/"))
}

func (c *comparison) lists(a, b reflect.Value) bool {
	if a.Len() != b.Len() {
		return false
	}
	if a.Type().Elem().Kind() == reflect.Uint8 {
		return bytes.Equal(a.Bytes(), b.Bytes())
	}
	for i := range a.Len() {
		if !c.equal(a.Index(i), b.Index(i)) {
			return false
		}
	}
	return true
}

func (c *comparison) maps(a, b reflect.Value) bool {
	for key, value := range a.Seq2() {
		other := b.MapIndex(key)
		// A key that contains a pointer, as a time does, has to be searched for.
		for i := b.MapRange(); !other.IsValid() && i.Next(); {
			if new(comparison).equal(key, i.Key()) {
				other = i.Value()
			}
		}
		if !other.IsValid() || !c.equal(value, other) {
			return false
		}
	}
	return true
}

// equalInternally judges two structs whose unexported fields differ. An Equal method decides. Without one, a type that
// declares a CBOR or binary marshaler defines its data by what that writes. An inherited marshaler does not know the
// fields.
func equalInternally(a, b reflect.Value) bool {
	if method, _ := equalMethod(a, b); method.IsValid() {
		return equalByMethod(a, b)
	}
	t := Of(a.Type())
	if t.class != byCBORMethod && t.class != byBinaryMethod || t.embeds != nil {
		return false
	}
	var x, y encoder
	_, _, errX := x.marshal(t, a)
	_, _, errY := y.marshal(t, b)
	return errX == nil && errY == nil && bytes.Equal(x.buf, y.buf)
}

// equalByMethod calls a.Equal(b) or a.Equals(b), if there is such a method for the type or a pointer to it.
func equalByMethod(a, b reflect.Value) (equal bool) {
	defer recoverTo(new(error)) // it may not expect a zero value
	method, arg := equalMethod(a, b)
	return method.IsValid() && method.Call([]reflect.Value{arg})[0].Bool()
}

// equalMethod returns that method of a, and b in the form that it takes.
func equalMethod(a, b reflect.Value) (method, arg reflect.Value) {
	// The names are constants, or the linker would have to keep every exported method of the program.
	for _, m := range []reflect.Value{a.Addr().MethodByName("Equal"), a.Addr().MethodByName("Equals")} {
		if !m.IsValid() || m.Type().NumIn() != 1 || m.Type().NumOut() != 1 || m.Type().Out(0).Kind() != reflect.Bool {
			continue
		}
		for _, arg := range []reflect.Value{b.Addr(), b} {
			if arg.Type().AssignableTo(m.Type().In(0)) {
				return m, arg
			}
		}
	}
	return method, arg
}
