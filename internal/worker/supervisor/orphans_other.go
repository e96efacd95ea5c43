//go:build unix && !linux

package supervisor

// Without adoption, a job is only its process group.

func adoptOrphans()    {}
func children() []int  { return nil }
func jobOf(int) uint64 { return 0 }
