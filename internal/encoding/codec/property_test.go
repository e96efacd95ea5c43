package codec_test

import (
	"flag"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/encoding/codec"
)

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed of the property test")
	seeds     = flag.Uint64("seeds", 600, "the number of types that the property test generates")
)

// generator makes types and values. Without hazards it makes only ordinary ones, which must not be refused.
type generator struct {
	*rand.Rand
	hazards bool
}

func pick[T any](g generator, of ...T) T { return of[g.IntN(len(of))] }

func (g generator) hazard() bool { return g.hazards && g.IntN(8) == 0 }

func (g generator) typ(depth int) reflect.Type {
	if g.hazard() {
		return pick(g, hazardousTypes...)
	}
	if depth == 0 {
		return pick(g, ordinaryTypes...)
	}
	switch g.IntN(8) {
	case 0:
		return pick(g, ordinaryTypes...)
	case 1:
		return reflect.SliceOf(g.typ(depth - 1))
	case 2:
		return reflect.ArrayOf(g.IntN(3), g.typ(depth-1))
	case 3:
		return reflect.MapOf(pick(g, keyTypes...), g.typ(depth-1))
	case 4:
		t := g.typ(depth - 1)
		if t.Kind() == reflect.Pointer && !g.hazards {
			return t
		}
		return reflect.PointerTo(t)
	}
	return g.structure(depth, "")
}

// structure makes a struct whose field names begin with prefix, unless they are meant to collide.
func (g generator) structure(depth int, prefix string) reflect.Type {
	fields := make([]reflect.StructField, 1+g.IntN(4))
	for i := range fields {
		id := fmt.Sprint(prefix, i+1)
		f := reflect.StructField{Name: "F" + id, Type: g.typ(depth - 1)}
		name := pick(g, "", "", "f"+id, id+",keyasint", "-"+id+",keyasint", strings.Repeat("long", 7)+id)
		if g.hazard() {
			name = pick(g, "same", "Same", "F1", "1,keyasint", "01,keyasint")
		}
		if tag := name + pick(g, "", "", ",omitempty", ",omitzero"); tag != "" {
			f.Tag = reflect.StructTag(fmt.Sprintf("%s:%q", pick(g, "cbor", "json"), tag))
		}
		switch {
		case g.hazard():
			f.Name, f.PkgPath = "f"+id, "generated"
		case depth > 1 && g.IntN(4) == 0 && (i > 0 || g.hazards):
			if g.hazards && g.IntN(2) == 0 {
				id = ""
			}
			f.Anonymous, f.Tag, f.Type = true, "", g.structure(depth-1, id)
			if g.IntN(2) == 0 {
				f.Type = reflect.PointerTo(f.Type)
			}
		}
		fields[i] = f
	}
	return reflect.StructOf(fields)
}

func (g generator) time() time.Time {
	t := time.Unix(g.Int64N(4e9), pick(g, 0, g.Int64N(1e9)))
	if g.hazard() {
		return t.AddDate(pick(g, 9000, -9000), 0, 0).UTC()
	}
	return pick(g, t.UTC(), t.In(time.FixedZone("zone", 900*(g.IntN(96)-48))))
}

func (g generator) bigInt() *big.Int {
	n := big.NewInt(int64(g.Uint64()) >> g.IntN(64))
	return n.Lsh(n, pick[uint](g, 0, 1, 100))
}

// known returns a valid value of a type whose fields must not be set at random.
func (g generator) known(v reflect.Value) any {
	addr := pick(g, netip.MustParseAddr("fe80::1%eth0"), netip.AddrFrom4([4]byte{10, 0, 0, byte(g.Int())}))
	switch v.Interface().(type) {
	case time.Time:
		return g.time()
	case big.Int:
		return *g.bigInt()
	case big.Rat:
		return *new(big.Rat).SetFrac(g.bigInt(), big.NewInt(1+g.Int64N(9)))
	case big.Float:
		return *new(big.Float).SetPrec(pick[uint](g, 24, 53, 200)).Quo(big.NewFloat(g.Float64()), big.NewFloat(3))
	case netip.Addr:
		return addr
	case netip.Prefix:
		return netip.PrefixFrom(addr, g.IntN(32))
	case url.URL:
		return url.URL{Scheme: "https", Host: "example.com", Path: pick(g, "", "/a b"), RawQuery: pick(g, "", "q=1")}
	}
	return nil
}

func open(v reflect.Value) reflect.Value {
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

func (g generator) fill(v reflect.Value, depth int) {
	if v = open(v); g.IntN(5) == 0 || depth == 0 {
		return
	}
	if known := g.known(v); known != nil {
		v.Set(reflect.ValueOf(known))
		return
	}
	switch t := v.Type(); {
	case v.CanInt():
		v.SetInt(int64(g.Uint64()) >> g.IntN(64))
	case v.CanUint():
		v.SetUint(g.Uint64() >> g.IntN(64))
	case v.CanFloat():
		v.SetFloat(pick(g, g.NormFloat64(), 1.5, 1e30, math.Inf(-1)))
		if g.hazard() {
			v.SetFloat(math.NaN())
		}
	case t.Kind() == reflect.Bool:
		v.SetBool(true)
	case t.Kind() == reflect.String:
		v.SetString(pick(g, "a", "A", "<é>\x00", strings.Repeat("x", 300)))
		if g.hazard() {
			v.SetString("caf\xe9")
		}
	case t.Kind() == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		g.fill(v.Elem(), depth-1)
	case t.Kind() == reflect.Slice:
		n := g.IntN(3)
		v.Set(reflect.MakeSlice(t, n, n))
		fallthrough
	case t.Kind() == reflect.Array:
		for i := range v.Len() {
			g.fill(v.Index(i), depth-1)
		}
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range g.IntN(4) {
			key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
			g.fill(key, depth-1)
			g.fill(value, depth-1)
			v.SetMapIndex(key, value)
		}
	case t.Kind() == reflect.Struct:
		for i := range v.NumField() {
			g.fill(v.Field(i), depth-1)
		}
	}
}

// dump is the oracle: it prints every field, exported or not, and knows nothing of tags, marshalers or the package
// under test. Only nil versus empty and the name of a time zone do not show.
func dump(v reflect.Value) string {
	if !v.CanAddr() {
		c := reflect.New(v.Type()).Elem()
		c.Set(v)
		v = c
	}
	v = open(v)
	switch x := v.Addr().Interface().(type) {
	case *time.Time:
		_, offset := x.Zone()
		return fmt.Sprint(x.Unix(), x.Nanosecond(), offset)
	case *big.Float:
		return fmt.Sprint(x.Text('p', 0), x.Prec())
	case *big.Int, *big.Rat, *netip.Addr:
		return fmt.Sprint(x)
	}
	var parts []string
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return "nil"
		}
		return "&" + dump(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			parts = append(parts, dump(v.Index(i)))
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			parts = append(parts, dump(key)+":"+dump(value))
		}
		slices.Sort(parts)
	case reflect.Struct:
		for _, field := range v.Fields() {
			parts = append(parts, dump(field))
		}
	default:
		return fmt.Sprintf("%#v", v)
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// released returns what earlier releases wrote for a value, and whether they read it back equal.
func released(v reflect.Value) (b []byte, lossless bool) {
	defer func() { _ = recover() }() // the library panics on some embedded pointers
	o := cbor.CoreDetEncOptions()
	o.Time, o.TimeTag = cbor.TimeRFC3339Nano, cbor.EncTagRequired
	mode, _ := o.EncMode()
	b, err := mode.Marshal(v.Interface())
	got := reflect.New(v.Type().Elem())
	return b, err == nil && cbor.Unmarshal(b, got.Interface()) == nil && dump(got) == dump(v)
}

// Every value reads back equal or is refused. An ordinary one is not refused. What earlier releases stored correctly
// keeps its bytes. To replay a failure: go test ./internal/encoding/codec -run ReadsBack -seed N -seeds 1.
func TestReadsBackEqualOrIsRefused(t *testing.T) {
	outcomes := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		g := generator{rand.New(rand.NewPCG(seed, 0)), seed%2 == 1}
		typ := g.typ(3)
		analysis := codec.Of(typ)
		if !g.hazards {
			require.NoError(t, analysis.Storable(), "seed %d", seed)
		}
		for _, mode := range []codec.Mode{codec.Stored, codec.Message, codec.Reply, codec.Transient} {
			if mode == codec.Transient && g.hazards {
				continue // it promises less
			}
			v := reflect.New(typ)
			g.fill(v.Elem(), 7)
			want := dump(v)
			where := fmt.Sprintf("seed %d, %s: %s\n%s", seed, mode, typ, want)
			b, err := analysis.Encode(nil, v.Interface(), mode)
			require.Equal(t, want, dump(v), "encoding has changed the value: %s", where)
			if err != nil {
				require.True(t, g.hazards, "%v: %s", err, where)
				outcomes["refused"]++
				continue
			}
			got := reflect.New(typ)
			require.NoError(t, analysis.Decode(b, got.Interface(), mode), where)
			require.Equal(t, want, dump(got), where)
			require.NoError(t, analysis.DecodeKnown(b, reflect.New(typ).Interface()), where)
			again, err := analysis.Encode(nil, v.Interface(), codec.Unchecked)
			require.NoError(t, err, where)
			require.Equal(t, b, again, where)
			if old, lossless := released(v); lossless {
				require.Equal(t, old, b, where)
				outcomes["unchanged"]++
			} else {
				outcomes["repaired"]++
			}
		}
	}
	t.Log(outcomes)
	if *seeds >= 100 {
		require.Len(t, outcomes, 3)
	}
}

// The decoder returns an error for any input that does not fit, and never panics.
func FuzzDecode(f *testing.F) {
	type value struct {
		Tree  tree
		By    map[any]money
		Tuple [1]tuple
		ID    *uuid
		embedsUnexported
		Any any
	}
	b, err := codec.Encode(nil, &value{
		Tree: tree{Kids: []tree{{Share: big.NewRat(1, 3)}}}, By: map[any]money{1: {1, "EUR"}}, ID: &uuid{1},
		embedsUnexported: embedsUnexported{base: &base{}}, Any: map[string]any{"a": []any{1.5}},
	}, codec.Reply)
	require.NoError(f, err)
	for i := range b {
		f.Add(slices.Concat(b[:i], []byte{b[i] ^ 0x20}, b[i+1:]))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := (codec.Durable[value]{}).Decode(b); err == nil {
			require.NoError(t, codec.Unbounded.Wellformed(b))
		}
	})
}
