package codec

import (
	"encoding"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// Type is the analysis of a Go type.
type Type struct {
	typ       reflect.Type
	kind      reflect.Kind
	class     class
	key, elem *Type
	layout    // of a struct

	// custom: the library calls a CBOR or binary method of the type, to encode or to decode.
	custom bool
	// binaryPair: these methods are MarshalBinary and UnmarshalBinary.
	binaryPair bool
	// pointerFree: equal values of the type usually have the same bits.
	pointerFree bool
	// trusted: the methods are known to be lossless.
	trusted bool
	// embeds is an embedded type whose marshaler this struct inherits, unless it declares its own.
	embeds reflect.Type
	// formats are tried for a value whose fields cannot be encoded.
	formats []*format
	// readable are the formats that can be decoded. An earlier version of the type may have needed them.
	readable []*format
	// hasReadable: the type contains one with readable formats.
	hasReadable bool
	// walkAlways and walkDurable: the library cannot decode the type on its own, in any mode or for durable kinds.
	walkAlways, walkDurable bool
	// hasAny: the type contains an interface.
	hasAny bool
	// zeroMethod: the type has an IsZero method.
	zeroMethod bool

	scratch sync.Pool // of *reflect.Value
}

// class says how a type is encoded.
type class uint8

const (
	byKind class = iota
	asBytes
	asTime
	asBigInt
	asTag
	byCBORMethod
	byBinaryMethod
	unsupported
)

var (
	timeType     = reflect.TypeFor[time.Time]()
	bigIntType   = reflect.TypeFor[big.Int]()
	bigRatType   = reflect.TypeFor[big.Rat]()
	bigFloatType = reflect.TypeFor[big.Float]()

	trustedTypes = []reflect.Type{
		bigRatType, bigFloatType, reflect.TypeFor[netip.Addr](), reflect.TypeFor[netip.AddrPort](),
	}
)

var (
	types     sync.Map // reflect.Type → *Type
	analyzing sync.Mutex
)

// For returns the analysis of T.
func For[T any]() *Type { return Of(reflect.TypeFor[T]()) }

// Of returns the analysis of a type.
func Of(t reflect.Type) *Type {
	if known, ok := types.Load(t); ok {
		return known.(*Type)
	}
	analyzing.Lock()
	defer analyzing.Unlock()
	// Types may be recursive, so what depends on a type's parts is computed once all of them exist.
	added := map[reflect.Type]*Type{}
	root := analyze(t, added)
	for _, t := range added {
		if t.class != byKind && t.class != unsupported || t.custom {
			t.readable = nil
		}
		if t.contains((*Type).mayLose) {
			t.formats = t.readable
		}
	}
	for _, t := range added {
		t.hasAny = t.contains(func(t *Type) bool { return t.kind == reflect.Interface })
		t.hasReadable = t.contains(func(t *Type) bool { return len(t.readable) > 0 })
		t.walkAlways = t.contains(func(t *Type) bool { return len(t.formats) > 0 || t.unexportedPointer })
		t.walkDurable = t.walkAlways || t.contains(func(t *Type) bool { return t.custom })
	}
	for typ, t := range added {
		types.Store(typ, t)
	}
	return root
}

func analyze(typ reflect.Type, added map[reflect.Type]*Type) *Type {
	if known, ok := types.Load(typ); ok {
		return known.(*Type)
	}
	if t := added[typ]; t != nil {
		return t
	}
	t := &Type{typ: typ, kind: typ.Kind(), class: classOf(typ), trusted: slices.Contains(trustedTypes, typ)}
	added[typ], t.zeroMethod = t, has[zeroer](typ)
	t.scratch.New = func() any { return new(reflect.New(typ).Elem()) }
	if t.class == asTime || t.class == asBigInt {
		return t
	}
	readsCBOR, readsBinary := has[cbor.Unmarshaler](typ), has[encoding.BinaryUnmarshaler](typ)
	t.binaryPair = t.class == byBinaryMethod && readsBinary && !readsCBOR
	t.pointerFree = pointerFree(typ)
	t.custom = t.class == byCBORMethod || t.class == byBinaryMethod || t.class == asTag || readsCBOR ||
		t.class == asBytes && readsBinary
	t.readable, t.embeds = formatsOf(typ), embeddedMarshaler(typ)
	if t.class != byKind {
		return t
	}
	switch t.kind {
	case reflect.Map:
		t.key, t.elem = analyze(typ.Key(), added), analyze(typ.Elem(), added)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		t.elem = analyze(typ.Elem(), added)
	case reflect.Struct:
		t.layout = layoutOf(typ)
		for _, f := range t.fields {
			declared := typ.FieldByIndex(f.index)
			f.typ, f.offset = analyze(declared.Type, added), declared.Offset
			if k := f.typ.kind; f.direct && !f.omitZero && !f.typ.custom &&
				(k == reflect.String || k == reflect.Int || k == reflect.Int64) {
				f.quick = k
			}
		}
	}
	return t
}

func classOf(t reflect.Type) class {
	switch {
	case t == timeType:
		return asTime
	case t == bigIntType:
		return asBigInt
	case t == reflect.TypeFor[cbor.Tag]():
		return asTag
	case has[cbor.Marshaler](t):
		return byCBORMethod
	case has[encoding.BinaryMarshaler](t):
		return byBinaryMethod
	}
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return asBytes
		}
	case reflect.Chan, reflect.Func, reflect.UnsafePointer, reflect.Uintptr, reflect.Complex64, reflect.Complex128:
		return unsupported
	}
	return byKind
}

func pointerFree(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return pointerFree(t.Elem())
	case reflect.Struct:
		return !slices.ContainsFunc(slices.Collect(t.Fields()), func(f reflect.StructField) bool {
			return !pointerFree(f.Type)
		})
	}
	return t.Kind() <= reflect.Complex128
}

// has reports whether t or *t has the methods of I. It is false for pointers and interfaces.
func has[I any](t reflect.Type) bool { return reflect.PointerTo(t).Implements(reflect.TypeFor[I]()) }

// embeddedMarshaler returns an embedded type of t that has a marshaler.
func embeddedMarshaler(t reflect.Type) reflect.Type {
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		in := indirect(f.Type)
		if f.Anonymous && (has[cbor.Marshaler](in) || has[encoding.BinaryMarshaler](in) || formatsOf(in) != nil) {
			return in
		}
	}
	return nil
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// mayLose reports whether the type itself has a part that cannot be encoded field by field.
func (t *Type) mayLose() bool {
	return len(t.hidden)+len(t.jsonSkipped) > 0 || t.kind == reflect.Interface || t.class == unsupported
}

// contains reports whether t or a type that is encoded as part of it satisfies is.
func (t *Type) contains(is func(*Type) bool) bool {
	seen := map[*Type]bool{}
	var visit func(*Type) bool
	visit = func(t *Type) bool {
		if t == nil || seen[t] {
			return false
		}
		seen[t] = true
		return is(t) || visit(t.key) || visit(t.elem) ||
			slices.ContainsFunc(t.fields, func(f *field) bool { return visit(f.typ) })
	}
	return visit(t)
}

// borrow returns an addressable zero value, which release takes back.
func (t *Type) borrow() *reflect.Value { return t.scratch.Get().(*reflect.Value) }

func (t *Type) release(v *reflect.Value) {
	v.SetZero()
	t.scratch.Put(v)
}

// addressable returns v, or a copy if v has no address.
func addressable(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return v
	}
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}

// pointerTo returns a pointer to v, which has the methods of both receiver kinds.
func pointerTo(v reflect.Value) any { return addressable(v).Addr().Interface() }

// fieldOf returns a field of a struct with full access, even if it is unexported.
func fieldOf(v reflect.Value, i int) reflect.Value {
	f := v.Field(i)
	if f.CanInterface() {
		return f
	}
	return reflect.NewAt(f.Type(), addressable(v).Field(i).Addr().UnsafePointer()).Elem()
}
