package machine

import (
	"crypto/sha256"
	"fmt"

	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/sharding"
)

// A restore runs the alarms, Sends and answers of its backup a second time. So the work that such a turn creates takes
// its key from that of the turn, and from what the work is. Its number, its message and the entity's identity play no
// part, because they depend on writes that the backup lacks.
//
// An alarm's key also depends on its time. Otherwise a periodic alarm would go through the keys of the lost cluster's
// runs again after a restore, and receivers would drop new work as duplicates.

// derivedKeyBytes is what a derived key adds to a row.
const derivedKeyBytes = 18

// deriveKeys gives the keys to the work that a queued call has created.
func deriveKeys(c call, w *program.Work) {
	if len(w.Sends)+len(w.Alarms) == 0 {
		return
	}
	derive := func(what string, n int64) sharding.Incarnation {
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %q %q %s %d", c.key, uint8(c.cause), w.Entity.Type(),
			w.Entity.ID(), what, n))
		return sharding.Incarnation(sum[:16])
	}
	earlier := map[string]int64{}
	for _, s := range w.Sends {
		what := fmt.Sprintf("effect %q %q", s.Effect, s.Settings().ID)
		if s.Effect == "" {
			command, _, _ := wire.ParseCommand(s.Payload) // a plain receiver may have none
			what = fmt.Sprintf("send %q %q %q", s.Type, s.ID, command)
		}
		s.Key = derive(what, earlier[what])
		earlier[what]++
	}
	for name, a := range w.Alarms { // unordered: each has its own key
		if a != nil {
			a.Key = derive(fmt.Sprintf("alarm %q", name), a.When)
		}
	}
	w.Reserve += derivedKeyBytes * (len(w.Sends) + len(w.Alarms))
}
