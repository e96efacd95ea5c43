//go:build unix && !linux

package supervisor

import "time"

// Without adoption, a job is only its process group. Only the client can resume the supervisor.

func newResumer(time.Duration) func() { return func() {} }

func adoptOrphans()      {}
func children(int) []int { return nil }
func mark(uint64)        {}
func jobOf(int) uint64   { return 0 }
