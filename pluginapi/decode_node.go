package pluginapi

import (
	"math/bits"
	"runtime"
	"unsafe"
)

// This file reads a node that is as hosts of this version write it. It is written for the code that Go makes for wasm,
// where a branch, a call and an allocation cost about 15, 70 and 1,500 units of fuel. So it compares whole words, notes
// a mismatch in inputDecoder.wrong and reads on, and checks the bounds only after each node and each element of a list.

const (
	// quickMargin is the memory that must follow an input. It is more than is read between two checks of the bounds.
	quickMargin = 4096
	// readsWords says that the machine is little-endian, and reads numbers at any alignment.
	readsWords = runtime.GOARCH == "wasm" || runtime.GOARCH == "amd64" || runtime.GOARCH == "arm64"
)

// Keys of a node as they are encoded, head included, read as one little-endian word; those of more than 7 bytes have
// their first 7 here.
const (
	wordAddr        = 'a'<<8 | 'd'<<16 | 'd'<<24 | 'r'<<32 | majorText | 4
	wordName        = 'n'<<8 | 'a'<<16 | 'm'<<24 | 'e'<<32 | majorText | 4
	wordZone        = 'z'<<8 | 'o'<<16 | 'n'<<24 | 'e'<<32 | majorText | 4
	wordTags        = 't'<<8 | 'a'<<16 | 'g'<<24 | 's'<<32 | majorText | 4
	wordLoad        = 'l'<<8 | 'o'<<16 | 'a'<<24 | 'd'<<32 | majorText | 4
	wordCoord       = 'c'<<8 | 'o'<<16 | 'o'<<24 | 'r'<<32 | 'd'<<40 | majorText | 5
	wordRoles       = 'r'<<8 | 'o'<<16 | 'l'<<24 | 'e'<<32 | 's'<<40 | majorText | 5
	wordState       = 's'<<8 | 't'<<16 | 'a'<<24 | 't'<<32 | 'e'<<40 | majorText | 5
	wordWeight      = 'w'<<8 | 'e'<<16 | 'i'<<24 | 'g'<<32 | 'h'<<40 | 't'<<48 | majorText | 6
	wordShards      = 's'<<8 | 'h'<<16 | 'a'<<24 | 'r'<<32 | 'd'<<40 | 's'<<48 | majorText | 6
	wordVersion     = 'v'<<8 | 'e'<<16 | 'r'<<24 | 's'<<32 | 'i'<<40 | 'o'<<48 | 'n'<<56 | majorText | 7
	wordMetrics     = 'm'<<8 | 'e'<<16 | 't'<<24 | 'r'<<32 | 'i'<<40 | 'c'<<48 | 's'<<56 | majorText | 7
	wordUp          = 'u'<<8 | 'p'<<16 | majorText | 2
	wordIncarnation = 'i'<<8 | 'n'<<16 | 'c'<<24 | 'a'<<32 | 'r'<<40 | 'n'<<48 | 'a'<<56 | majorText | 11
	wordTion        = 't' | 'i'<<8 | 'o'<<16 | 'n'<<24
)

func word(p unsafe.Pointer) uint64 { return *(*uint64)(p) }

// differs returns 0 if a text of at most 7 bytes is at p.
func differs(p unsafe.Pointer, text uint64) uint64 { return (word(p) ^ text) << (56 - 8*(text&7)) }

// key passes over a key of at most 7 bytes.
func (d *inputDecoder) key(p unsafe.Pointer, text uint64) unsafe.Pointer {
	d.wrong |= differs(p, text)
	return unsafe.Add(p, 1+text&7)
}

// quickNode reports whether it has read a node. If not, be the node wrong or new, node has to read it again.
func (d *inputDecoder) quickNode(n *Node) bool {
	if !readsWords {
		return false
	}
	if d.padded == nil {
		d.pad()
	}
	first := unsafe.Add(unsafe.Pointer(unsafe.SliceData(d.padded)), d.pos-d.paddedFrom)
	keys := *(*byte)(first) - majorMap - byte(len(requiredOfNode)) // counts the optional ones down
	d.wrong = 0
	// What a strategy has not declared is empty, and is passed over without a call.
	p := d.key(unsafe.Add(first, 1), wordAddr)
	if *(*byte)(p) == majorText {
		p = unsafe.Add(p, 1)
	} else {
		p = d.quickText(p, &n.Addr)
	}
	if differs(p, wordLoad) == 0 {
		p, keys = d.quickLoad(d.key(p, wordLoad), n), keys-1
	}
	p = d.quickText(d.key(p, wordName), &n.Name)
	if differs(p, wordTags) == 0 {
		p, keys = d.quickTags(d.key(p, wordTags), n), keys-1
	}
	if differs(p, wordZone) == 0 {
		p, keys = d.quickText(d.key(p, wordZone), &n.Zone), keys-1
	}
	if differs(p, wordCoord) == 0 {
		p, keys = d.quickCoord(d.key(p, wordCoord), n), keys-1
	}
	p = d.key(p, wordRoles)
	if *(*byte)(p) == majorArray {
		p = unsafe.Add(p, 1)
	} else {
		n.Roles, p = cut(&d.roles, p, majorArray, d)
		for i := 0; i < len(n.Roles) && d.within(p); i++ {
			p = d.quickText(p, &n.Roles[i])
		}
	}
	p = d.key(p, wordState)
	if differs(p, wordUp) == 0 {
		n.State, p = StateUp, d.key(p, wordUp)
	} else {
		var state string
		p = d.quickText(p, &state)
		n.State, _ = ParseNodeState(state)
	}
	p = d.key(p, wordWeight)
	if b := (*[2]byte)(p); b[0] == majorUint|24 {
		n.Weight, p = uint64(b[1]), unsafe.Add(p, 2)
	} else {
		n.Weight, p = d.quickUint(p)
	}
	p = d.quickText(d.key(p, wordVersion), &n.Version)
	d.wrong |= (word(p) ^ wordIncarnation) | (word(unsafe.Add(p, 8))^wordTion)<<32 | uint64(keys)
	p = unsafe.Add(p, 12)
	if *(*byte)(p) == majorText {
		p = unsafe.Add(p, 1)
	} else {
		p = d.quickText(p, &n.Incarnation)
	}
	d.pos += int(uintptr(p) - uintptr(first))
	return d.within(p)
}

// pad provides the rest of the input with a margin. A guest's buffer has one; any other input is copied.
func (d *inputDecoder) pad() {
	d.padded = d.data
	if !d.alias || cap(d.data)-len(d.data) < quickMargin {
		d.paddedFrom = d.pos
		d.padded = append(make([]byte, 0, len(d.data)-d.pos+quickMargin), d.data[d.pos:]...)
	}
}

// within reports whether all has matched so far, and p is within the input. Once false, it stays so for this node.
func (d *inputDecoder) within(p unsafe.Pointer) bool {
	read := uint64(uintptr(p) - uintptr(unsafe.Pointer(unsafe.SliceData(d.padded))))
	d.wrong |= (uint64(len(d.padded)) - read) >> 63
	return d.wrong == 0
}

// cut reads the head of a short array or map, and returns as many elements from a pool that the nodes share.
func cut[T any](pool *[]T, p unsafe.Pointer, major byte, d *inputDecoder) ([]T, unsafe.Pointer) {
	const nodesPerPool = 64
	n := int(*(*byte)(p) - major)
	if n == 0 || n > 23 || d.wrong != 0 {
		d.wrong |= uint64(n)
		return nil, unsafe.Add(p, 1)
	}
	if len(*pool) < n {
		*pool = make([]T, n*min(d.nodes+1, nodesPerPool))
	}
	rest := len(*pool) - n
	elements := (*pool)[rest:len(*pool):len(*pool)]
	*pool = (*pool)[:rest]
	return elements, unsafe.Add(p, 1)
}

// loadKey is a key of a node's load as it is encoded, head included, in two little-endian words.
type loadKey struct {
	words, masks [2]uint64
	size         int
	name         string
	offset       uintptr // of its figure in NodeLoad
}

// loadKeys are in the order in which hosts write them.
var loadKeys = func() (keys [loadFigures]loadKey) {
	var l NodeLoad
	for i, f := range l.fields() {
		var text, mask [16]byte
		k := &keys[i]
		k.name = f.key
		k.size = len(appendText(text[:0], f.key))
		for j := range k.size {
			mask[j] = 0xff
		}
		k.words = [2]uint64{getLE64(text[:]), getLE64(text[8:])}
		k.masks = [2]uint64{getLE64(mask[:]), getLE64(mask[8:])}
		k.offset = uintptr(unsafe.Pointer(f.figure)) - uintptr(unsafe.Pointer(&l))
	}
	return keys
}()

// figure returns the one with an index into fields, without building that list.
func (l *NodeLoad) figure(i int) *Figure {
	return (*Figure)(unsafe.Add(unsafe.Pointer(l), loadKeys[i].offset))
}

func (d *inputDecoder) quickLoad(p unsafe.Pointer, n *Node) unsafe.Pointer {
	keys := *(*byte)(p) - majorMap
	p = unsafe.Add(p, 1)
	first := 0
	if differs(p, wordShards) == 0 { // the only figure that many strategies declare
		first = figuresBeforeShards
	}
	p, keys = d.quickFigures(p, &n.Load, loadKeys[first:figuresBeforeMetrics], keys)
	if keys == 0 {
		return p
	}
	if word(p) == wordMetrics {
		keys--
		n.Metrics, p = cut(&d.metrics, d.key(p, wordMetrics), majorMap, d)
		for i := 0; i < len(n.Metrics) && d.within(p); i++ {
			m := &n.Metrics[i]
			m.Value, p = d.quickUint(d.quickText(p, &m.Name))
			if i > 0 && !keyLess(n.Metrics[i-1].Name, m.Name) {
				d.wrong = 1
			}
		}
	}
	p, keys = d.quickFigures(p, &n.Load, loadKeys[figuresBeforeMetrics:], keys)
	d.wrong |= uint64(keys)
	return p
}

// shortUints says how to read an integer of up to 32 bits, by its first byte: its value is the next four bytes shifted
// right, plus value. A size of 0 says that the byte begins no such integer.
var shortUints = func() (heads [256]struct{ size, shift, value, _ uint8 }) {
	for b := range uint8(24) {
		heads[b].size, heads[b].shift, heads[b].value = 1, 32, b
	}
	for i := range 3 {
		heads[24+i].size, heads[24+i].shift = 1+1<<i, 32-8<<i
	}
	return heads
}()

// quickFigures reads those of some figures that come next, and counts left down.
func (d *inputDecoder) quickFigures(p unsafe.Pointer, l *NodeLoad, keys []loadKey, left byte) (unsafe.Pointer, byte) {
	for i := range keys {
		k, at := &keys[i], (*[2]uint64)(p)
		if (at[0]&k.masks[0]^k.words[0])|(at[1]&k.masks[1]^k.words[1]) != 0 {
			continue
		}
		p, left = unsafe.Add(p, k.size), left-1
		f, b := (*Figure)(unsafe.Add(unsafe.Pointer(l), k.offset)), (*[5]byte)(p)
		h := &shortUints[b[0]]
		next := uint64(b[1])<<24 | uint64(b[2])<<16 | uint64(b[3])<<8 | uint64(b[4])
		f.Value, f.Known, p = next>>(h.shift&63)+uint64(h.value), true, unsafe.Add(p, h.size)
		if h.size == 0 {
			f.Value, p = d.quickUint(p)
		}
	}
	return p, left
}

func (d *inputDecoder) quickUint(p unsafe.Pointer) (uint64, unsafe.Pointer) {
	head := uint64(*(*byte)(p))
	if head < 24 {
		return head, unsafe.Add(p, 1)
	}
	d.wrong |= (head - 24) &^ 3
	width := uint64(1) << (head & 3)
	return bits.ReverseBytes64(word(unsafe.Add(p, 1))) >> (-8 * int(width) & 63), unsafe.Add(p, 1+width)
}

func (d *inputDecoder) quickTags(p unsafe.Pointer, n *Node) unsafe.Pointer {
	n.Tags, p = cut(&d.tagPool, p, majorMap, d)
	for i := 0; i < len(n.Tags) && d.within(p); i++ {
		p = d.quickText(d.quickText(p, &n.Tags[i].Key), &n.Tags[i].Value)
		if i > 0 && !keyLess(n.Tags[i-1].Key, n.Tags[i].Key) {
			d.wrong = 1
		}
	}
	return p
}

// quickCoord leaves the vector where it is in the input.
func (d *inputDecoder) quickCoord(p unsafe.Pointer, n *Node) unsafe.Pointer {
	const head = majorTag | 24 | tagFloat64<<8 | (majorBytes|24)<<16 // and one byte with the length
	size := word(p) >> 24 & 0xff
	d.wrong |= (word(p)^head)<<40 | size&7 | (size-32)>>63
	vs := unsafe.Slice((*float64)(unsafe.Add(p, 4)), max(size/8, 4))
	last := len(vs) - 3
	n.Coord.Vec, n.Coord.Error, n.Coord.Adjustment, n.Coord.Height = vs[:last:last], vs[last], vs[last+1], vs[last+2]
	return unsafe.Add(p, 4+size)
}

// quickText reads up to 255 bytes of ASCII.
func (d *inputDecoder) quickText(p unsafe.Pointer, text *string) unsafe.Pointer {
	n := uint64(*(*byte)(p) - majorText)
	p = unsafe.Add(p, 1)
	if n >= 24 {
		d.wrong |= n - 24
		n, p = uint64(*(*byte)(p)), unsafe.Add(p, 1)
	}
	all := word(unsafe.Add(p, n&^7)) & (1<<(n&7*8) - 1)
	for i := n &^ 7; i > 0; i -= 8 {
		all |= word(unsafe.Add(p, i-8))
	}
	d.wrong |= all & 0x8080808080808080
	*text = unsafe.String((*byte)(p), n)
	return unsafe.Add(p, n)
}
