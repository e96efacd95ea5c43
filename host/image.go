package host

import (
	"bytes"
	"slices"
)

// imagePage is the unit in which an image is compared with a memory. A call
// changes few of them; comparing reads what copying would read and write.
const imagePage = 4096

var zeroPage [imagePage]byte

// image is what an instance is brought back to before each call: its memory,
// mutable globals and clock after initialisation.
type image struct {
	bytes   uint32   // of memory
	pages   [][]byte // of imagePage bytes each; all those of zeros are zeroPage, which stays in the processor's cache
	globals []uint64
	clock   uint64
}

func (in *instance) snapshot() *image {
	mem := in.mod.Memory()
	b, _ := mem.Read(0, mem.Size())
	img := &image{bytes: mem.Size(), clock: in.clock, pages: make([][]byte, 0, len(b)/imagePage)}
	n := 0
	for page := range slices.Chunk(b, imagePage) {
		if !bytes.Equal(page, zeroPage[:]) {
			n++
		}
	}
	room := make([]byte, 0, n*imagePage) // in one piece, for the sake of reading ahead
	for page := range slices.Chunk(b, imagePage) {
		if bytes.Equal(page, zeroPage[:]) {
			img.pages = append(img.pages, zeroPage[:])
			continue
		}
		room = append(room, page...)
		img.pages = append(img.pages, room[len(room)-imagePage:])
	}
	for _, g := range in.globals {
		img.globals = append(img.globals, g.Get())
	}
	return img
}

// restore brings the instance to the image; false if it cannot be.
func (in *instance) restore(img *image) bool {
	mem := in.mod.Memory()
	if size := mem.Size(); size < img.bytes {
		if _, ok := mem.Grow((img.bytes - size) / PageBytes); !ok {
			return false
		}
	} else if size > img.bytes {
		return false
	}
	if in.restored++; in.restored == settledAfter && img.bytes >= leastMapped && img.bytes <= mostMapped {
		in.settle(img)
	}
	b, ok := mem.Read(0, img.bytes)
	if !ok {
		return false
	}
	mapped := in.memory.mapped
	surveyed := mapped != nil && mapped.survey()
	for i, want := range img.pages {
		if surveyed && mapped.pristine(i) {
			continue
		}
		if got := b[i*imagePage:][:imagePage]; !bytes.Equal(got, want) {
			copy(got, want)
		}
	}
	for i, g := range in.globals {
		g.Set(img.globals[i])
	}
	in.clock = img.clock
	return true
}

// An instance that has been restored settledAfter times is likely to stay, and worth a mapping. A smaller image than
// leastMapped is compared sooner than the kernel answers. To map a larger one than mostMapped would take too much of
// one call's budget.
const (
	settledAfter = 16
	leastMapped  = 512 << 10
	mostMapped   = 8 << 20
)

// settle replaces a memory of the image's size by a mapping of the image, in which only the pages that have ever been
// written need comparing. It goes through the allocator as shrink does. If it cannot, the memory stays as it is.
func (in *instance) settle(img *image) {
	if uint64(img.bytes) >= in.memory.most {
		return // wazero would not ask the allocator
	}
	if m, err := mapImage(img, int(in.memory.most)); err == nil {
		in.memory.next = m
		in.mod.Memory().Grow(1)
		in.memory.next = nil
	}
}

// shrink takes from the instance what memory it has beyond so many bytes, and
// tells whether it has as many then. wazero's API has no way to do so, but its
// memory is whatever slice the allocator returns when it is to grow. Making
// another instance instead costs 20 times as much for a guest in Go, which grows
// at each call on a large cluster.
func (in *instance) shrink(size uint32) bool {
	mem := in.mod.Memory()
	if mem.Size() > size {
		in.memory.cut = uint64(size)
		mem.Grow(1) // refused where memory is at its limit
		in.memory.cut = 0
	}
	return mem.Size() == size
}
