//go:build !linux || !cgo

package malloc

// Trim does nothing, because this build does not use glibc's allocator.
func Trim() {}
