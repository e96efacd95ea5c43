package coordinator

import (
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// run is what the leader is doing for one type.
type run struct {
	scheduler *scheduler.Scheduler
	placed    bool // eager placement has been asked for

	work    []work
	driven  map[uint32]struct{} // shards with work that driveWork is to see: all but starts that go on by themselves
	workDue sharding.Instant    // nothing is due before
	rest    sharding.Instant    // and nothing is looked for before: see pace
	ending  int                 // entries of driveWork on their way

	copying    copying
	splitting  splitting
	monitoring monitoring

	started   []protocol.ShardEpoch // confirmed; their handovers can be forgotten
	confirmed map[uint32]sharding.Epoch
	releasing bool

	retryAt sharding.Instant // an entry was not appended: nothing is done for the type before

	failure  LastFailure // seq 0: none in this term
	missing  uint64      // the strategy that has been reported as missing
	proposed bool        // a file's strategy is on its way
}

// run gives the type's run, made at the first call of a term.
func (m *Machine) run(t *typeState) *run {
	r := m.runs[t.name]
	if r == nil || t.dropped {
		r = &run{
			confirmed: map[uint32]sharding.Epoch{},
			work:      make([]work, t.numShards),
			driven:    map[uint32]struct{}{},
			copying:   newCopying(),
		}
		r.scheduler = scheduler.New(&m.schedulers, &view{m, r, t})
		if !t.dropped {
			m.runs[t.name] = r
		}
	}
	return r
}

// reconcile brings the leader's work for one shard in line with the state: after each
// entry that touched it, and for all at the start of a term. Then only a shard whose
// handover was not confirmed is started again; the others prove themselves by registering.
func (m *Machine) reconcile(r *run, t *typeState, i uint32, start bool) {
	w := &r.work[i]
	unasked := w.unasked
	switch t.state[i] {
	case protocol.Homed:
		_, handed := t.handovers[i]
		if w.kind == workStart && w.epoch == t.epoch[i] {
			break
		}
		if start && !handed {
			m.disarm(r, i)
			break
		}
		if start || t.granted[i] == m.state.index { // else only its copies have changed
			m.queueStart(r, t, i)
		}
	case protocol.Moving:
		if w.kind != workHandOff || w.epoch != t.epoch[i] {
			m.arm(r, i, workHandOff, t.epoch[i], m.at.Add(m.cfg.HandOffTimeout))
		}
	case protocol.Fenced:
		if w.kind != workKill || w.epoch != t.epoch[i] {
			stopped := w.stopped && w.epoch == t.epoch[i]
			m.arm(r, i, workKill, t.epoch[i], 0)
			w.stopped, w.unasked = stopped, stopped
		}
	case protocol.Unassigned:
		m.disarm(r, i)
	}
	r.scheduler.ShardChanged(i)
	switch {
	case t.state[i] != protocol.Unassigned || t.isAlias(i):
	case unasked:
		// Most likely its region ends. Until that is known it would be given the shard again, and stop it
		// again, as fast as the log can.
		r.scheduler.AllocateLater(i, protocol.CauseMembership)
	case t.epoch[i] > 0 && t.storeOf(i) == 0: // its owner is gone
		r.scheduler.Allocate(i, protocol.CauseMembership)
	}
	if i >= t.whole() {
		m.reconcileSplit(r, t, i)
	}
}
