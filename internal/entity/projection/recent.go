package projection

import (
	"slices"
	"time"
)

// maxRecent bounds recentFailures.
const maxRecent = 1000

// recentFailures are the changes that were set aside last, oldest first. A receiver whose database restarts refuses
// good changes too, and a round through another tenant's bad ones can take hours. So these are also retried during a
// round, each time that their age has doubled.
type recentFailures []recentFailure

type recentFailure struct {
	mark       mark
	added, due time.Time
}

func (r *recentFailures) add(m mark, now time.Time) {
	if len(*r) == maxRecent {
		*r = slices.Delete(*r, 0, 1)
	}
	*r = append(*r, recentFailure{m, now, now.Add(roundInterval)})
}

// take returns a copy of the newest mark that is due, or none.
func (r *recentFailures) take(now time.Time) []*mark {
	for i := len(*r) - 1; i >= 0; i-- {
		if c := &(*r)[i]; !now.Before(c.due) {
			c.due = now.Add(now.Sub(c.added))
			return []*mark{new(c.mark)}
		}
	}
	return nil
}

func (r *recentFailures) remove(match func(*mark) bool) {
	for i := len(*r) - 1; i >= 0; i-- {
		if match(&(*r)[i].mark) {
			*r = slices.Delete(*r, i, i+1)
		}
	}
}
