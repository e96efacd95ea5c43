// Package wasmstrip removes DWARF debug information from WebAssembly modules. Drover never reads it, and it can be
// nine tenths of a debug build.
package wasmstrip

import (
	"bytes"
	"encoding/binary"
)

// MaxBytes is the size of the largest module that [Fit] strips.
const MaxBytes = 64 << 20

const header = "\x00asm\x01\x00\x00\x00"

// Fit returns a module without its DWARF sections if only they make it larger than limit. It returns any other input
// unchanged, so a module within the limit keeps its digest, and an error describes the file that the user has.
func Fit(wasm []byte, limit int) []byte {
	if len(wasm) <= limit || len(wasm) > MaxBytes || !bytes.HasPrefix(wasm, []byte(header)) {
		return wasm
	}
	stripped := []byte(header)
	for rest := wasm[len(header):]; len(rest) > 0; {
		content, after, ok := cutVector(rest[1:])
		if !ok {
			return wasm
		}
		if !isDWARF(rest[0], content) {
			stripped = append(stripped, rest[:len(rest)-len(after)]...)
		}
		rest = after
	}
	if len(stripped) > limit {
		return wasm
	}
	return stripped
}

func isDWARF(sectionID byte, content []byte) bool {
	const custom = 0
	name, _, _ := cutVector(content)
	return sectionID == custom && bytes.HasPrefix(name, []byte(".debug_"))
}

// cutVector splits off bytes that follow their length.
func cutVector(b []byte) (vector, rest []byte, ok bool) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	return b[n:][:size], b[n:][size:], true
}
