package location

import (
	"slices"
	"time"
)

// minKept is how many backups stay whatever their age, so that neither an outage nor a wrong clock deletes them all.
const minKept = 3

// Retention decides which scheduled backups a cluster deletes.
type Retention struct {
	Every time.Duration
	Keep  time.Duration // 0: for ever
}

// Minimum returns how many backups always stay. It is no more than the schedule would keep anyway.
func (r Retention) Minimum() int { return int(min((r.Keep-1)/r.Every+1, minKept)) }

// Expired returns the backups to delete, oldest first. backups are those of one cluster, oldest first. own is the
// branch of the running cluster, and others are the rest.
//
// A scheduled backup expires at the age of Keep, unless another branch has it too, or it is among the newest Minimum
// backups of any kind, of those with entities, or of those that are also complete.
func (r Retention) Expired(backups []Entry, own Branch, others []Branch, now time.Time) (expired []Entry) {
	if r.Keep == 0 {
		return nil
	}
	var newer [4]int // by quality: how many newer backups are at least as good
	for _, e := range slices.Backward(backups) {
		if e.Manual || !own.Owns(e) {
			continue
		}
		needed := newer[e.quality()] < r.Minimum()
		for q := range e.quality() + 1 {
			newer[q]++
		}
		shared := slices.ContainsFunc(others, func(b Branch) bool { return b.follows(e) })
		if !needed && !shared && now.Sub(e.Began) >= r.Keep {
			expired = append(expired, e)
		}
	}
	slices.Reverse(expired)
	return expired
}

// quality ranks backups. One does not make up for another of a higher rank.
func (e Entry) quality() int {
	switch {
	case e.Empty || e.Bytes == 0:
		return 0
	case e.Sparse:
		return 1
	case e.Incomplete:
		return 2
	}
	return 3
}
