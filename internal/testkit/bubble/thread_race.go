//go:build race

package bubble

// oneThread does nothing under the race detector, so that those runs have true parallelism.
func oneThread() (restore func()) { return func() {} }
