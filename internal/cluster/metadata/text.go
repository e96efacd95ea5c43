package metadata

import "fmt"

// ReasonRestart is the reason that snapshots keep for a shard that has returned to the store of its last owner.
const ReasonRestart = "its state is there"

// MaxReason is how many bytes of a reason the log keeps.
const MaxReason = 200

// Clip shortens a reason to MaxReason, at the boundary of a rune.
func Clip(reason string) string {
	if len(reason) <= MaxReason {
		return reason
	}
	n := MaxReason
	for n > 0 && reason[n]&0xc0 == 0x80 {
		n--
	}
	return reason[:n]
}

// Count puts a number before its noun.
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
