package host

import (
	"os"
	"syscall"
	"unsafe"
)

// shareZeros gives the whole pages of b, which holds only zeros, back to the kernel. They go on reading as zeros, but
// until they are written they are all one page, which stays in the processor's cache.
func shareZeros(b []byte) {
	page := os.Getpagesize()
	before := int(-uintptr(unsafe.Pointer(unsafe.SliceData(b))) % uintptr(page))
	if pages := (len(b) - before) / page; pages > 0 {
		_ = syscall.Madvise(b[before:][:pages*page], syscall.MADV_DONTNEED) // if it fails, they stay as they are
	}
}
