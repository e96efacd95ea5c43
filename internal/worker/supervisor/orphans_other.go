//go:build unix && !linux

package supervisor

// Without adoption, a job is only its process group.

func adoptOrphans()      {}
func children(int) []int { return nil }
func mark(uint64)        {}
func jobOf(int) uint64   { return 0 }
