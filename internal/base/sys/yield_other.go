//go:build !linux

package sys

// Yield does nothing outside Linux.
func Yield() {}
