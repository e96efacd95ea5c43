//go:build !linux

package machine

// DiskQueue gives 0: only Linux tells how many requests a disk has under way.
func DiskQueue(string) int { return 0 }
