package reference

import (
	"math/rand/v2"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// GenerateWithPressure is Generate, but its functions often compute while more values are live than a processor has
// registers. A compiler then spills and reloads values in the middle of single operators.
func GenerateWithPressure(seed uint64) *wasmbin.Module {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x5EED)), m: &wasmbin.Module{}, pressure: true}
	g.module()
	return g.m
}

var stores = map[wasmbin.ValType]wasmbin.Op{
	wasmbin.I32: wasmbin.OpI32Store, wasmbin.I64: wasmbin.OpI64Store,
	wasmbin.F32: wasmbin.OpF32Store, wasmbin.F64: wasmbin.OpF64Store,
}

// underPressure emits a statement that computes a value above many others. It stores all of them, the result last.
func (g *generator) underPressure(depth int) {
	budget := g.budget
	var live []wasmbin.ValType
	for range 10 + g.IntN(25) {
		live = append(live, pick(g, numericTypes[:2]))
	}
	for range g.IntN(2) * (10 + g.IntN(25)) {
		live = append(live, pick(g, numericTypes[2:]))
	}
	base := g.IntN(60000)
	for i, t := range live {
		g.i32(base + 8*i)
		g.opaque(t)
	}
	g.budget = budget + 10

	t := pick(g, numericTypes)
	result := g.local(t, true)
	if g.chance(60) {
		g.arithmetic(t, depth)
	} else {
		g.value(t, depth+1)
	}
	g.index(wasmbin.OpLocalSet, result)
	budget = g.budget - 15
	for i := range live {
		g.emit(stores[live[len(live)-1-i]])
	}
	g.i32(base + 8*len(live))
	g.index(wasmbin.OpLocalGet, result)
	g.emit(stores[t])
	g.budget = budget
}

// opaque pushes a random value that a compiler cannot recompute later.
func (g *generator) opaque(t wasmbin.ValType) {
	g.i32(g.IntN(60000))
	g.emit(wasmbin.OpI64Load)
	g.instr(wasmbin.Instr{Op: wasmbin.OpI64Const, B: g.Uint64()})
	g.emit(wasmbin.OpI64Xor)
	switch t {
	case wasmbin.I32:
		g.emit(wasmbin.OpI32WrapI64)
	case wasmbin.F32:
		g.emit(wasmbin.OpF32ConvertI64S)
	case wasmbin.F64:
		g.emit(wasmbin.OpF64ConvertI64S)
	}
}
