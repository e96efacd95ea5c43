package wasmbin

// Outline is what can be told of a module without decoding it: also of one that is
// refused for its size, or for a feature that [Decode] does not know.
type Outline struct {
	Exports []string // names
	// Producers are the languages and tools that the module says it was made by.
	Producers []string
	// Unlinked tells that it is an object file, which a linker has yet to make a module of.
	Unlinked bool
	// Complete tells whether all sections were found.
	Complete bool
}

const (
	sectionCustom = 0
	sectionExport = 7
)

// OutlineOf reads as much of a module as is in order.
func OutlineOf(wasm []byte) (o Outline) {
	const header = 8
	if len(wasm) < header {
		return o
	}
	r := &reader{buf: wasm, pos: header, end: len(wasm)}
	for r.err == nil && r.pos < r.end {
		id := r.byte()
		size := r.u32()
		if r.err != nil || uint64(size) > uint64(r.left()) {
			return o
		}
		s := &reader{buf: wasm, pos: r.pos, end: r.pos + int(size)}
		r.pos = s.end
		switch id {
		case sectionExport:
			for range s.count(3) {
				o.Exports = append(o.Exports, s.name())
				s.byte()
				s.u32()
			}
		case sectionCustom:
			name := s.name()
			o.Unlinked = o.Unlinked || name == "linking"
			if name != "producers" {
				continue
			}
			for range s.count(2) {
				s.name() // language, processed-by or sdk
				for range s.count(2) {
					o.Producers = append(o.Producers, s.name())
					s.name() // the version
				}
			}
		}
		if s.err != nil {
			return o
		}
	}
	o.Complete = r.err == nil
	return o
}
