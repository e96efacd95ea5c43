//go:build !wasip1 || tinygo

package pluginapi

// collectLate leaves the collector alone, unless this is a module built by Go's own compiler.
func collectLate(uint64) {}
