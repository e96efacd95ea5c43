package consensus

import (
	"fmt"
	"time"
)

// A leader whose log refuses an entry steps down. It is then the first to notice that there is no leader, and a full
// disk may still take its vote. So it could win one election after another, and never commit anything. Therefore a
// server asks for no votes for a while after its log has failed. It has to stand again eventually, because only the
// next append shows that the disk has recovered, and all voters may have had the same fault.

// abstainFor is that while, in heartbeat timeouts. The others need up to three to notice and hold an election.
const abstainFor = 5

type candidacy struct {
	faults *faults
	pause  time.Duration
}

// mayStand returns the reason why this server must not ask for votes now, or nil.
func (c candidacy) mayStand() error {
	if fault := c.faults.now[logFault].Load(); fault != nil && time.Since(*c.faults.failedAt.Load()) < c.pause {
		return fmt.Errorf("this server does not stand for election while its log cannot be written: %w", *fault)
	}
	return nil
}
