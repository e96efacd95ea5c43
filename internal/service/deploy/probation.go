package deploy

import (
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
)

// New code is on probation: it is rolled back automatically if it fails most turns. The minimum of entities keeps one
// bad state from causing that, and the time limit keeps callers from causing it later.
const (
	probation         = time.Minute
	minTurns          = 100
	minFailedEntities = 10
)

// onProbation reports whether the active code may still be rolled back automatically.
func onProbation(r protocol.ServiceRecord, now time.Time) bool {
	return r.Previous != nil && r.Previous.Version == r.Active.Version &&
		now.Sub(time.UnixMilli(r.Changed)).Abs() < probation
}

// tally counts the turns of code on probation.
type tally struct {
	Turns    uint64   `cbor:"0,keyasint,omitempty"`
	Failed   uint64   `cbor:"1,keyasint,omitempty"`
	Entities []uint64 `cbor:"2,keyasint,omitempty"` // hashes of the first IDs with a failed turn
}

func (t *tally) count(id string, r *contract.Result) {
	for i := range r.Turns {
		t.Turns++
		if r.Turns[i].Failed != nil {
			t.Failed++
			t.addEntity(xxhash.Sum64String(id))
		}
	}
}

func (t *tally) addEntity(hash uint64) {
	if len(t.Entities) < minFailedEntities && !slices.Contains(t.Entities, hash) {
		t.Entities = append(t.Entities, hash)
	}
}

func (t *tally) merge(other tally) {
	t.Turns += other.Turns
	t.Failed += other.Failed
	for _, hash := range other.Entities {
		t.addEntity(hash)
	}
}

// failure returns the reason for a rollback, or "" if there is none.
func (t *tally) failure() string {
	if t.Turns < minTurns || 2*t.Failed <= t.Turns || len(t.Entities) < minFailedEntities {
		return ""
	}
	return fmt.Sprintf("%d of its first %d turns failed", t.Failed, t.Turns)
}
