//go:build !race

package bubble

import "runtime"

// oneThread runs all goroutines on one thread until restore is called. In virtual time they mostly wake each other,
// which costs system calls across threads.
func oneThread() (restore func()) {
	before := runtime.GOMAXPROCS(1)
	return func() { runtime.GOMAXPROCS(before) }
}
