package pluginapi

import (
	"runtime"
	"unsafe"
)

// Little- and big-endian integers, written so that the compiler makes one load or store of each. encoding/binary would
// bring package reflect into every guest.

func getLE16(b []byte) uint16 { return uint16(b[0]) | uint16(b[1])<<8 }

func getLE32(b []byte) uint32 {
	_ = b[3]
	return uint32(b[0]) | uint32(b[1])<<8 | uint32(b[2])<<16 | uint32(b[3])<<24
}

func getLE64(b []byte) uint64 {
	_ = b[7]
	return uint64(b[0]) | uint64(b[1])<<8 | uint64(b[2])<<16 | uint64(b[3])<<24 |
		uint64(b[4])<<32 | uint64(b[5])<<40 | uint64(b[6])<<48 | uint64(b[7])<<56
}

func putLE16(b []byte, v uint16) {
	_ = b[1]
	b[0], b[1] = byte(v), byte(v>>8)
}

func putLE32(b []byte, v uint32) {
	_ = b[3]
	b[0], b[1], b[2], b[3] = byte(v), byte(v>>8), byte(v>>16), byte(v>>24)
}

func putLE64(b []byte, v uint64) {
	_ = b[7]
	b[0], b[1], b[2], b[3] = byte(v), byte(v>>8), byte(v>>16), byte(v>>24)
	b[4], b[5], b[6], b[7] = byte(v>>32), byte(v>>40), byte(v>>48), byte(v>>56)
}

func appendBE64(dst []byte, v uint64) []byte {
	return append(dst, byte(v>>56), byte(v>>48), byte(v>>40), byte(v>>32),
		byte(v>>24), byte(v>>16), byte(v>>8), byte(v))
}

// copyNumbers fills dst with the little-endian numbers in b, in one copy, which costs a guest a fraction of a loop. On
// a big-endian machine it does nothing, and returns false.
func copyNumbers[T uint32 | uint64](dst []T, b []byte) bool {
	one := T(1)
	if *(*byte)(unsafe.Pointer(&one)) != 1 {
		return false
	}
	copy(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(dst))), len(dst)*int(unsafe.Sizeof(one))), b)
	return true
}

// putNumbers is the reverse of copyNumbers: it fills b with the numbers.
func putNumbers[T uint32 | uint64](b []byte, numbers []T) bool {
	if readsWords {
		copy(b, unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(numbers))), len(numbers)*int(unsafe.Sizeof(T(0)))))
	}
	return readsWords
}

// shareNumbers returns the numbers in b without a copy, which spares a guest the fuel to grow, clear and fill as much
// memory again. Only wasm is known to be little-endian and to allow any alignment: elsewhere it returns nil, as it does
// for no numbers.
func shareNumbers[T uint32 | uint64](b []byte) []T {
	if runtime.GOARCH != "wasm" || len(b) == 0 {
		return nil
	}
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/int(unsafe.Sizeof(T(0))))
}

// clone copies a string that shares memory with an input.
func clone(s string) string { return string([]byte(s)) }
