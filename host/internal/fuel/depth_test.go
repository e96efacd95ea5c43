package fuel_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/internal/fuel"
	"github.com/droverhq/drover/host/internal/wasmbin"
)

// bodyBuilder makes test modules around one recursive function.
type bodyBuilder struct{ body []wasmbin.Instr }

func (b *bodyBuilder) op(op wasmbin.Op) { b.index(op, 0) }
func (b *bodyBuilder) index(op wasmbin.Op, i uint32) {
	b.body = append(b.body, wasmbin.Instr{Op: op, A: i})
}
func (b *bodyBuilder) block(op wasmbin.Op) {
	b.body = append(b.body, wasmbin.Instr{Op: op, B: blockEmpty})
}

var blockEmpty = func() uint64 { b := wasmbin.BlockEmpty; return uint64(b) }()

// recursive returns a module whose function 0, exported as "f", has the given
// type, locals and body. Global 0 is a mutable i64, 1 a mutable i32, 2 a
// mutable f64.
func recursive(t wasmbin.FuncType, locals []wasmbin.LocalRun, body []wasmbin.Instr) *wasmbin.Module {
	global := func(t wasmbin.ValType, op wasmbin.Op) wasmbin.Global {
		return wasmbin.Global{Type: wasmbin.GlobalType{Type: t, Mutable: true}, Init: wasmbin.Instr{Op: op}}
	}
	return &wasmbin.Module{
		Types: []wasmbin.FuncType{t, {}}, Funcs: []uint32{0, 1},
		Mems: []wasmbin.Limits{{Min: 1}},
		Globals: []wasmbin.Global{
			global(wasmbin.I64, wasmbin.OpI64Const), global(wasmbin.I32, wasmbin.OpI32Const),
			global(wasmbin.F64, wasmbin.OpF64Const),
		},
		Exports: []wasmbin.Export{{Name: "f"}},
		Code: []wasmbin.Code{
			{Locals: locals, Body: append(body, wasmbin.Instr{Op: wasmbin.OpEnd})},
			{Body: []wasmbin.Instr{{Op: wasmbin.OpEnd}}},
		},
	}
}

// The shapes try to make native frames as large as they can for their weight.
var frameShapes = map[string]func() *wasmbin.Module{
	"small": func() *wasmbin.Module {
		var b bodyBuilder
		b.op(wasmbin.OpCall)
		return recursive(wasmbin.FuncType{}, nil, b.body)
	},
	// As many values on the stack across the call as weigh 1.
	"stack": func() *wasmbin.Module {
		var b bodyBuilder
		for range 680 {
			b.op(wasmbin.OpGlobalGet)
			b.op(wasmbin.OpI64Clz) // or they would be one value
		}
		b.op(wasmbin.OpCall)
		for range 680 {
			b.op(wasmbin.OpGlobalSet)
		}
		return recursive(wasmbin.FuncType{}, nil, b.body)
	},
	"locals 50000": func() *wasmbin.Module {
		var b bodyBuilder
		for i := range uint32(12_000) {
			b.op(wasmbin.OpGlobalGet)
			b.index(wasmbin.OpLocalSet, i)
		}
		b.op(wasmbin.OpCall)
		for i := range uint32(12_000) {
			b.index(wasmbin.OpLocalGet, i)
			b.op(wasmbin.OpGlobalSet)
		}
		return recursive(wasmbin.FuncType{}, []wasmbin.LocalRun{{Count: wasmbin.MaxLocals, Type: wasmbin.I64}}, b.body)
	},
	"nested loops, weight 1":    func() *wasmbin.Module { return nestedLoops(24, 50) },
	"nested loops, weight more": func() *wasmbin.Module { return nestedLoops(150, 70) },
	// Loops merge their parameters.
	"loop parameters": func() *wasmbin.Module {
		const params = 400
		var b bodyBuilder
		var many []wasmbin.ValType
		for range params {
			many = append(many, wasmbin.I64)
			b.op(wasmbin.OpGlobalGet)
			b.op(wasmbin.OpI64Clz)
		}
		for range 40 {
			b.body = append(b.body, wasmbin.Instr{Op: wasmbin.OpLoop, B: 2})
			b.index(wasmbin.OpCall, 1)
			b.op(wasmbin.OpGlobalGet)
			b.op(wasmbin.OpI64Clz) // a branch takes the topmost, so all move by one
			b.index(wasmbin.OpGlobalGet, 1)
			b.op(wasmbin.OpBrIf)
			b.op(wasmbin.OpDrop)
			b.op(wasmbin.OpEnd)
		}
		b.op(wasmbin.OpCall)
		for range params {
			b.op(wasmbin.OpGlobalSet)
		}
		m := recursive(wasmbin.FuncType{}, nil, b.body)
		m.Types = append(m.Types, wasmbin.FuncType{Params: many, Results: many})
		return m
	},
	"nested ifs": func() *wasmbin.Module {
		const locals, nest = 24, 50
		var b bodyBuilder
		for range nest {
			b.index(wasmbin.OpGlobalGet, 1)
			b.op(wasmbin.OpI32Eqz)
			b.block(wasmbin.OpIf)
			b.index(wasmbin.OpCall, 1)
		}
		for i := range uint32(locals) {
			b.index(wasmbin.OpLocalGet, i)
			b.op(wasmbin.OpGlobalGet)
			b.op(wasmbin.OpI64Add)
			b.index(wasmbin.OpLocalSet, i)
		}
		b.op(wasmbin.OpCall)
		for range nest {
			b.op(wasmbin.OpEnd)
			b.index(wasmbin.OpCall, 1)
		}
		for i := range uint32(locals) {
			b.index(wasmbin.OpLocalGet, i)
			b.op(wasmbin.OpGlobalSet)
		}
		return recursive(wasmbin.FuncType{}, []wasmbin.LocalRun{{Count: locals, Type: wasmbin.I64}}, b.body)
	},
	// Results come many at a time, stay on the stack, and go many at a time.
	"results": func() *wasmbin.Module {
		var b, many, sink bodyBuilder
		var types []wasmbin.ValType
		for range 200 {
			types = append(types, wasmbin.I64)
			many.op(wasmbin.OpGlobalGet)
		}
		many.op(wasmbin.OpEnd)
		sink.op(wasmbin.OpEnd)
		for range 60 {
			b.index(wasmbin.OpCall, 2)
		}
		b.op(wasmbin.OpCall)
		for range 60 {
			b.index(wasmbin.OpCall, 3)
		}
		m := recursive(wasmbin.FuncType{}, nil, b.body)
		m.Types = append(m.Types, wasmbin.FuncType{Results: types}, wasmbin.FuncType{Params: types})
		m.Funcs = append(m.Funcs, 2, 3)
		m.Code = append(m.Code, wasmbin.Code{Body: many.body}, wasmbin.Code{Body: sink.body})
		return m
	},
	"parameters": func() *wasmbin.Module {
		var b bodyBuilder
		var many []wasmbin.ValType
		for i := range uint32(600) {
			many = append(many, wasmbin.I64)
			b.index(wasmbin.OpLocalGet, i)
		}
		b.op(wasmbin.OpCall)
		for i := range uint32(600) {
			b.index(wasmbin.OpLocalGet, i)
			b.op(wasmbin.OpGlobalSet)
		}
		return recursive(wasmbin.FuncType{Params: many}, nil, b.body)
	},
	// The canonical form of NaNs needs values of its own.
	"floats": func() *wasmbin.Module {
		var b bodyBuilder
		for range 500 {
			b.index(wasmbin.OpGlobalGet, 2)
			b.op(wasmbin.OpF64Sqrt)
		}
		b.op(wasmbin.OpCall)
		for range 500 {
			b.op(wasmbin.OpF64Sqrt)
			b.index(wasmbin.OpGlobalSet, 2)
		}
		return recursive(wasmbin.FuncType{}, nil, b.body)
	},
	"bulk": func() *wasmbin.Module {
		var b bodyBuilder
		for range 400 {
			b.index(wasmbin.OpGlobalGet, 1)
			b.index(wasmbin.OpGlobalGet, 1)
			b.index(wasmbin.OpGlobalGet, 1)
			b.op(wasmbin.OpMemoryFill)
		}
		b.op(wasmbin.OpCall)
		return recursive(wasmbin.FuncType{}, nil, b.body)
	},
}

// nestedLoops sets locals in the innermost of nested loops, so that each loop
// has a merged value of each local, alive across a call.
func nestedLoops(locals, nest int) *wasmbin.Module {
	var b bodyBuilder
	for range nest {
		b.block(wasmbin.OpLoop)
		b.index(wasmbin.OpCall, 1)
	}
	for i := range uint32(locals) {
		b.index(wasmbin.OpLocalGet, i)
		b.op(wasmbin.OpGlobalGet)
		b.op(wasmbin.OpI64Add)
		b.index(wasmbin.OpLocalSet, i)
	}
	b.op(wasmbin.OpCall)
	for range nest {
		b.index(wasmbin.OpGlobalGet, 1)
		b.op(wasmbin.OpBrIf)
		b.op(wasmbin.OpEnd)
	}
	for i := range uint32(locals) {
		b.index(wasmbin.OpLocalGet, i)
		b.op(wasmbin.OpGlobalSet)
	}
	return recursive(wasmbin.FuncType{}, []wasmbin.LocalRun{{Count: uint32(locals), Type: wasmbin.I64}}, b.body)
}

// TestDepthComesFirst: the depth limit is reached before the engines' own
// limits, whatever the frames are made of, with the same verdict. Without it,
// wazero's compiler runs out of stack at a weight of 7 300 or more on these
// shapes, its interpreter at 2000 frames.
func TestDepthComesFirst(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	t.Parallel()
	engines := newEngines(t)
	for name, shape := range frameShapes {
		m := shape()
		res, err := fuel.Rewrite(m, fuel.Options{})
		require.NoError(t, err, name)
		t.Logf("%s: weight %d", name, res.Weights[0])
		var first verdict
		for i, e := range engines {
			in := e.instantiate(t, e.compile(t, res), res)
			got := in.call("f", 1<<40, 1<<30, make([]uint64, len(m.Types[0].Params))...)
			require.Equal(t, "depth", got.kind, "%s in %s", name, e.name)
			if i == 0 {
				first = got
			}
			require.Equal(t, first, got, name)
		}
	}
}
