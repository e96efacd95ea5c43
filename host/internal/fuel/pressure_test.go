package fuel_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host/internal/fuel"
	"github.com/droverhq/drover/host/internal/reference"
	"github.com/droverhq/drover/host/internal/wasmbin"
)

// These tests look for errors of wazero's register allocation, which differs by processor. `make arm64` runs them for
// arm64 on any machine.

// pressureModules is the default of DROVER_FUEL_MODULES for TestDifferentialUnderPressure.
const pressureModules = 30

// TestDifferentialUnderPressure is TestDifferential for modules that keep many values live.
func TestDifferentialUnderPressure(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many generated modules")
	}
	t.Parallel()
	n, first := environment(t, "DROVER_FUEL_MODULES", pressureModules), environment(t, "DROVER_FUEL_SEED", 0)
	d := newDifferential(t)
	d.generate, d.meteredOnly = reference.GenerateWithPressure, true
	for seed := first; seed < first+n; seed++ {
		d.module(t, uint64(seed))
	}
	if n >= pressureModules {
		require.Greater(t, d.seen["ok"], n, "most calls should end normally")
	}
}

// operator is a numeric instruction with its type.
type operator struct {
	op     wasmbin.Op
	params []wasmbin.ValType
	result wasmbin.ValType
}

// numericOperators derives the types of all numeric instructions from their names.
func numericOperators() (all []operator) {
	types := map[string]wasmbin.ValType{"i32": wasmbin.I32, "i64": wasmbin.I64, "f32": wasmbin.F32, "f64": wasmbin.F64}
	add := func(first, last wasmbin.Op) {
		for op := first; op <= last; op++ {
			prefix, name, _ := strings.Cut(op.String(), ".")
			words := strings.Split(name, "_")
			t := types[prefix]
			o := operator{op, []wasmbin.ValType{t, t}, t}
			if strings.Contains(" eqz clz ctz popcnt abs neg ceil floor trunc nearest sqrt extend8 extend16 extend32 ",
				" "+words[0]+" ") {
				o.params = o.params[:1]
			}
			for _, word := range words {
				if from, converts := types[word]; converts {
					o.params = []wasmbin.ValType{from}
				}
			}
			if op <= wasmbin.OpF64Ge {
				o.result = wasmbin.I32
			}
			all = append(all, o)
		}
	}
	add(wasmbin.OpI32Eqz, wasmbin.OpI64Extend32S)
	add(wasmbin.OpI32TruncSatF32S, wasmbin.OpI64TruncSatF64U)
	for _, t := range []wasmbin.ValType{wasmbin.I32, wasmbin.I64, wasmbin.F32, wasmbin.F64} {
		all = append(all, operator{wasmbin.OpSelect, []wasmbin.ValType{t, t, wasmbin.I32}, t})
	}
	return all
}

// The layout of the memory in TestOperatorsUnderPressure, in slots of 8 bytes: operands, then live values, then output.
const (
	operandSlots = 3
	outputSlot   = 100
)

// pressured returns a function that applies an operator while so many integers and as many floats are live. The
// operands and the result stay live longest, so they are the first to be spilled.
func pressured(o operator, live int) wasmbin.Code {
	type in = wasmbin.Instr
	offset := map[wasmbin.ValType]wasmbin.Op{wasmbin.I32: 0, wasmbin.I64: 1, wasmbin.F32: 2, wasmbin.F64: 3}
	locals := append([]wasmbin.ValType(nil), o.params...)
	for range live {
		locals = append(locals, wasmbin.I64, wasmbin.F64)
	}
	var c wasmbin.Code
	for i, t := range locals {
		c.Body = append(c.Body, in{Op: wasmbin.OpI32Const}, in{Op: wasmbin.OpI32Load + offset[t], B: uint64(8 * i)},
			in{Op: wasmbin.OpLocalSet, A: uint32(i)})
	}
	for i := range o.params {
		c.Body = append(c.Body, in{Op: wasmbin.OpLocalGet, A: uint32(i)})
	}
	c.Body = append(c.Body, in{Op: o.op}, in{Op: wasmbin.OpLocalSet, A: uint32(len(locals))})
	store := func(i int, t wasmbin.ValType) {
		c.Body = append(c.Body, in{Op: wasmbin.OpI32Const}, in{Op: wasmbin.OpLocalGet, A: uint32(i)},
			in{Op: wasmbin.OpI32Store + offset[t], B: uint64(8 * (outputSlot + i))})
	}
	for i := len(locals) - 1; i >= 0; i-- {
		store(i, locals[i])
	}
	store(len(locals), o.result)
	c.Body = append(c.Body, in{Op: wasmbin.OpEnd})
	for _, t := range append(locals, o.result) {
		c.Locals = append(c.Locals, wasmbin.LocalRun{Count: 1, Type: t})
	}
	return c
}

// operandsOf returns ordinary operands, the edge cases of division, and random ones.
func operandsOf(o operator, r *rand.Rand) (all [][operandSlots]uint64) {
	for _, numbers := range [][operandSlots]int64{{1000003, 60, 1}, {-1000003, 60}, {1000003, -60}, {7, 0}, {7, -1},
		{math.MinInt32, -1}, {math.MinInt64, -1}} {
		var operands [operandSlots]uint64
		for i, t := range o.params {
			switch operands[i] = uint64(numbers[i]); t {
			case wasmbin.F32:
				operands[i] = uint64(math.Float32bits(float32(numbers[i])))
			case wasmbin.F64:
				operands[i] = math.Float64bits(float64(numbers[i]))
			}
		}
		all = append(all, operands)
	}
	for range 8 {
		var operands [operandSlots]uint64
		for i, t := range o.params {
			operands[i] = reference.Argument(r, t)
		}
		all = append(all, operands)
	}
	return all
}

// TestOperatorsUnderPressure: each numeric operator has the result, the trap and the price that it has in the
// reference, and changes no other value, whether registers are free, just used up or long exhausted.
func TestOperatorsUnderPressure(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a module for each operator")
	}
	t.Parallel()
	compiler, r := newEngines(t)[0], rand.New(rand.NewPCG(1, 2))
	for _, o := range numericOperators() {
		t.Run(o.op.String(), func(t *testing.T) {
			m := &wasmbin.Module{Types: []wasmbin.FuncType{{}}, Mems: []wasmbin.Limits{{Min: 1}},
				Exports: []wasmbin.Export{{Name: "memory", Kind: wasmbin.KindMemory}}}
			for i, live := range []int{0, 11, 20, 23, 34} {
				m.Funcs, m.Code = append(m.Funcs, 0), append(m.Code, pressured(o, live))
				m.Exports = append(m.Exports, wasmbin.Export{Name: fmt.Sprint(live, " live"), Index: uint32(i)})
			}
			ref, err := reference.New(m, reference.Options{DepthLimit: 10, MaxPages: 1})
			require.NoError(t, err)
			res, err := fuel.Rewrite(m, fuel.Options{})
			require.NoError(t, err)
			in := compiler.instantiate(t, compiler.compile(t, res), res)
			defer in.close(t)
			for i := range outputSlot {
				binary.LittleEndian.PutUint64(ref.Memory[8*i:], r.Uint64())
			}
			const limit, compared = 1 << 20, 2 * 8 * outputSlot
			for _, operands := range operandsOf(o, r) {
				for i := range o.params {
					binary.LittleEndian.PutUint64(ref.Memory[8*i:], operands[i])
				}
				copy(read(t, in), ref.Memory[:compared])
				for _, e := range m.Exports[1:] {
					got := in.call(e.Name, limit, limit)
					if _, trap := ref.Call(e.Index, limit); trap != nil {
						require.Equal(t, trap.Error(), got.kind, "%x, %s", operands, e.Name)
						continue
					}
					require.Equal(t, verdict{kind: "ok", used: ref.Used}, got, "%x, %s", operands, e.Name)
					require.Equal(t, ref.Memory[:compared], read(t, in)[:compared], "%x, %s", operands, e.Name)
				}
			}
		})
	}
}
