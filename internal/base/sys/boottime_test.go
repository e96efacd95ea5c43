package sys

import (
	"testing"
	"time"
)

// TestNowGoesOnWithTheClockOfGo holds for each system on which the tests run: no second of this clock is shorter or
// longer than one of Go's, as long as the machine does not sleep.
func TestNowGoesOnWithTheClockOfGo(t *testing.T) {
	const span = 50 * time.Millisecond
	const coarse = 20 * time.Millisecond // the steps of the clock on Windows

	// The test may be preempted between any two readings, so Go's clock is read on both sides of this one.
	earliest := time.Now()
	before := Now()
	started := time.Now()
	for time.Since(started) < span {
		if now := Now(); now < before {
			t.Fatalf("the clock went back from %d to %d", before, now)
		}
	}
	least := time.Since(started)
	passed := Now().Sub(before)
	most := time.Since(earliest)
	if passed < least-coarse || passed > most+coarse {
		t.Errorf("%s passed by this clock, and between %s and %s by Go's", passed, least, most)
	}
}
