package faultsim

import (
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With featureRestores, an operator takes a restore of all types through the stages that the log knows. That pauses
// the workers, brings a pin, and has the shards of entities granted anew. No rows are modelled.

// worldRestore is the state of that restore.
type worldRestore struct {
	active bool // the operator is still at it
	began  bool // it is in the log
	hold   bool
}

func (w *world) beginRestore() {
	w.mix.restore = worldRestore{active: true, hold: w.rng.IntN(3) == 0}
	w.advanceRestore()
}

// advanceRestore asks for each next step. A restore that has not begun is given up when the faults end.
func (w *world) advanceRestore() {
	r := &w.mix.restore
	if p := w.leaderProc(); p != nil {
		s := p.machine.State()
		next := protocol.Restore{Backup: sharding.Incarnation{0xba}, Stage: s.Restoring().Stage + 1, Hold: r.hold}
		switch next.Stage {
		case protocol.RestoreFilling:
			if w.now > int64(faultsTill+time.Second) && !r.began {
				r.active = false
				return
			}
		case protocol.RestoreOpening:
			for _, record := range w.canon { // unordered: the highest
				next.Above = max(next.Above, record.Epoch)
			}
			if w.opts.workers && !w.omits(featurePins) {
				w.pinToAnyWorker(true)
			}
		}
		switch {
		case next.Stage <= protocol.RestoreDone:
			w.ask(coordinator.AdvanceRestore{Body: next}, nil)
		case s.Held():
			w.ask(coordinator.ReleaseHold{}, nil)
		default:
			r.active = false
			return
		}
	}
	w.schedule(w.now+int64(100*time.Millisecond+w.upTo(time.Second)), nil, w.advanceRestore)
}

// followRestore checks that no restore begins while a shard of entities is on a node that its policy forbids (I41).
func (w *world) followRestore(s *metadata.State) {
	if w.mix.restore.began || s.Restoring().Stage != protocol.RestoreFilling {
		return
	}
	w.mix.restore.began = true
	for _, t := range s.AllTypes() {
		w.noteFeature(t.Name(), featureRestores)
		if t.HasWorkers() {
			continue
		}
		for _, slot := range t.Slots() {
			who := s.MemberAt(slot)
			for _, i := range shardsFor(s, t, who) {
				if !termsInForce(t).permits(i, who.Node, &s.Registration(slot).Info) {
					w.fail("I41", "a restore begins while %s/%d is on %v, which its policy forbids", t.Name(), i, who)
				}
			}
		}
	}
}
