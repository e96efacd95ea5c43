package wasmbin

import "encoding/binary"

// CustomSections returns the contents of a module's custom sections of one name, without decoding the module. They
// alias wasm.
func CustomSections(wasm []byte, name string) (contents [][]byte) {
	eachCustom(wasm, name, func(_, content, end int) { contents = append(contents, wasm[content:end]) })
	return contents
}

// SetCustomSection returns a copy of a module that ends with a custom section, and has no other of that name.
func SetCustomSection(wasm []byte, name string, content []byte) []byte {
	var out []byte
	kept := 0
	eachCustom(wasm, name, func(start, _, end int) { out, kept = append(out, wasm[kept:start]...), end })
	out = append(append(out, wasm[kept:]...), sectionCustom)
	head := append(binary.AppendUvarint(nil, uint64(len(name))), name...)
	out = binary.AppendUvarint(out, uint64(len(head)+len(content)))
	return append(append(out, head...), content...)
}

// eachCustom gives the offsets of each custom section of one name, as far as the module is well-formed.
func eachCustom(wasm []byte, name string, visit func(start, content, end int)) {
	const header = 8
	r := &reader{buf: wasm, pos: header, end: len(wasm)}
	for r.pos < r.end {
		start := r.pos
		id, size := r.byte(), r.u32()
		if r.err != nil || uint64(size) > uint64(r.left()) {
			return
		}
		s := &reader{buf: wasm, pos: r.pos, end: r.pos + int(size)}
		r.pos = s.end
		if id == sectionCustom && s.name() == name && s.err == nil {
			visit(start, s.pos, s.end)
		}
	}
}
