//go:build linux && cgo

package malloc

/*
#include <malloc.h>

static void trim(void) {
#ifdef __GLIBC__
	mallopt(M_MMAP_THRESHOLD, 1 << 20);
	mallopt(M_TRIM_THRESHOLD, 1 << 20);
	malloc_trim(0);
#endif
}
*/
import "C"

// Trim releases free pages. It also fixes glibc's thresholds for the whole process: they grow with the largest block
// that was freed, and malloc_trim does not release what they retain at the top of a thread's arena.
func Trim() { C.trim() }
