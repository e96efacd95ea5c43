package host

import (
	"slices"

	"github.com/droverhq/drover/host/internal/wasmbin"
)

// The constructors of C and C++, and of what is linked with them, are one function,
// which LLVM's linker makes. Who calls it depends on how a module was linked:
//
//   - a reactor's _initialize does,
//   - if the module exports the function, nobody does,
//   - if the module has no _initialize, the linker puts a wrapper around each export,
//     which calls the constructors before it and the destructors behind it. So they
//     would run twice a decision, and the second time forget what the first has done,
//   - newer C libraries call it in the _start of a program, which the host never calls.
//
// Strategies are no programs: the host sees to it that _initialize calls the
// constructors, once, and that nothing else does.

const (
	exportConstructors = "__wasm_call_ctors"
	exportStart        = "_start"
)

// runConstructorsOnce changes a valid module so that its _initialize calls the
// constructors, and its other exports do not. Modules that are so already, and all
// that have no constructors, stay as they are.
func runConstructorsOnce(m *wasmbin.Module) {
	f := functions{m: m, types: append(m.ImportedFuncs(), m.Funcs...)}
	constructors, ok := f.exported(exportConstructors)
	if !ok {
		constructors, ok = f.unwrap()
	}
	if !ok {
		constructors, ok = f.calledByStart()
	}
	if ok && f.isVoid(constructors) {
		f.initialiseBy(constructors)
	}
}

// functions looks at a module by the indices of its functions, imports first.
type functions struct {
	m     *wasmbin.Module
	types []uint32
}

func (f functions) typeOf(i uint32) wasmbin.FuncType { return f.m.Types[f.types[i]] }

func (f functions) isVoid(i uint32) bool { return sameType(f.typeOf(i), typeVoid) }

// body returns the code of a function; nil for an import.
func (f functions) body(i uint32) *wasmbin.Code {
	imported := len(f.types) - len(f.m.Code)
	if int(i) < imported {
		return nil
	}
	return &f.m.Code[int(i)-imported]
}

func (f functions) exported(name string) (uint32, bool) {
	i := slices.IndexFunc(
		f.m.Exports,
		func(e wasmbin.Export) bool { return e.Name == name && e.Kind == wasmbin.KindFunc },
	)
	if i < 0 {
		return 0, false
	}
	return f.m.Exports[i].Index, true
}

// unwrap takes the linker's wrappers off the contract's exports, and returns the
// constructors. It does so only if each export has one around it, even the marker,
// which does nothing: no other compiler writes that.
func (f functions) unwrap() (constructors uint32, ok bool) {
	exports := slices.Clone(f.m.Exports)
	known := strategyABI
	if _, ok := f.exported(exportServiceABI); ok {
		known = serviceABI
	}
	marked := false
	for i, e := range exports {
		if !known.has(e.Name) {
			continue
		}
		first, within, wrapped := f.wrapper(e.Index)
		if !wrapped || marked && first != constructors {
			return 0, false
		}
		constructors, marked = first, true
		exports[i].Index = within
	}
	if marked {
		f.m.Exports = exports
	}
	return constructors, marked
}

// wrapper tells whether a function calls the constructors, then another function
// with its own parameters, then at most the destructors.
func (f functions) wrapper(i uint32) (constructors, within uint32, ok bool) {
	c := f.body(i)
	if c == nil || len(c.Locals) > 0 {
		return 0, 0, false
	}
	code, params := c.Body[:len(c.Body)-1], len(f.typeOf(i).Params) // without its end
	if n := len(code); n != params+2 && n != params+3 {
		return 0, 0, false
	}
	for p := range params {
		if get := code[1+p]; get.Op != wasmbin.OpLocalGet || int(get.A) != p {
			return 0, 0, false
		}
	}
	first, call := code[0], code[1+params]
	if first.Op != wasmbin.OpCall || !f.isVoid(first.A) {
		return 0, 0, false
	}
	if call.Op != wasmbin.OpCall || !sameType(f.typeOf(call.A), f.typeOf(i)) {
		return 0, 0, false
	}
	if last := code[len(code)-1]; len(code) == params+3 && (last.Op != wasmbin.OpCall || !f.isVoid(last.A)) {
		return 0, 0, false
	}
	return first.A, call.A, true
}

// calledByStart returns the constructors that a C library's _start calls: before
// main, which returns the exit code.
func (f functions) calledByStart() (constructors uint32, ok bool) {
	start, ok := f.exported(exportStart)
	if !ok {
		return 0, false
	}
	c := f.body(start)
	if c == nil {
		return 0, false
	}
	var calls []uint32
	for _, in := range c.Body {
		if in.Op == wasmbin.OpCall {
			calls = append(calls, in.A)
		}
	}
	main := wasmbin.FuncType{Results: []wasmbin.ValType{wasmbin.I32}}
	if len(calls) < 2 || !f.isVoid(calls[0]) || !sameType(f.typeOf(calls[1]), main) {
		return 0, false
	}
	return calls[0], true
}

// initialiseBy makes _initialize call the constructors, unless it does, or the start
// section.
func (f functions) initialiseBy(constructors uint32) {
	m := f.m
	var from []uint32
	initialize, ok := f.exported(exportInitialize)
	if ok {
		from = append(from, initialize)
	}
	if m.HasStart {
		from = append(from, m.Start)
	}
	if f.reaches(from, constructors) {
		return
	}
	exports := slices.Clone(m.Exports)
	if !ok {
		m.Exports = append(exports, wasmbin.Export{Name: exportInitialize, Kind: wasmbin.KindFunc, Index: constructors})
		return
	}
	for i := range exports {
		if exports[i].Name == exportInitialize {
			exports[i].Index = uint32(len(f.types))
		}
	}
	m.Exports = exports
	m.Funcs = append(slices.Clone(m.Funcs), f.types[constructors])
	m.Code = append(slices.Clone(m.Code), wasmbin.Code{Body: []wasmbin.Instr{
		{Op: wasmbin.OpCall, A: constructors},
		{Op: wasmbin.OpCall, A: initialize},
		{Op: wasmbin.OpEnd},
	}})
}

// reaches tells whether one of some functions calls another one, or functions in
// between do.
func (f functions) reaches(from []uint32, to uint32) bool {
	seen := make([]bool, len(f.types))
	for len(from) > 0 {
		i := from[len(from)-1]
		from = from[:len(from)-1]
		if i == to {
			return true
		}
		c := f.body(i)
		if seen[i] || c == nil {
			continue
		}
		seen[i] = true
		for _, in := range c.Body {
			if in.Op == wasmbin.OpCall {
				from = append(from, in.A)
			}
		}
	}
	return false
}
