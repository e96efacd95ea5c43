//go:build !linux

package host

// shareZeros does nothing here: only Linux promises that pages which are given back read as zeros.
func shareZeros([]byte) {}
