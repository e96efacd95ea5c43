package coordinator

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// run is what the leader is doing for one type.
type run struct {
	scheduler *scheduler.Scheduler
	placed    bool // eager placement has been asked for

	work    []work              // by shard; nil for a worker type
	driven  map[uint32]struct{} // shards with work that driveWork is to see: all but starts that go on by themselves
	workDue sharding.Instant    // nothing is due before
	rest    sharding.Instant    // and nothing is looked for before: see pace
	ending  int                 // entries of driveWork on their way

	copying    copying
	splitting  splitting
	monitoring monitoring
	streak     failureStreak
	reading    reading
	storing    storing

	started   []protocol.ShardEpoch // confirmed; their handovers can be forgotten
	confirmed map[uint32]sharding.Epoch
	releasing bool

	retryAt sharding.Instant // an entry was not appended: nothing is done for the type before

	failure  LastFailure // seq 0: none in this term
	missing  uint64      // the strategy that has been reported as missing
	proposed bool        // a file's strategy is on its way
}

// run gives the type's run, made at the first call of a term.
func (m *Machine) run(t *metadata.Type) *run {
	r := m.runs[t.Name()]
	if r == nil || t.Dropped() {
		r = &run{
			confirmed: map[uint32]sharding.Epoch{},
			driven:    map[uint32]struct{}{},
			copying:   newCopying(),
		}
		v := &scheduler.View{Type: t, Leader: &view{m, r, t}}
		if f := m.fleetOf(t); f != nil {
			v.Fleet = f
		} else {
			r.work = make([]work, t.NumShards())
		}
		r.scheduler = scheduler.New(&m.schedulers, v)
		if !t.Dropped() {
			m.runs[t.Name()] = r
		}
	}
	return r
}

// reconcile brings the leader's work for one shard in line with the state: after each
// entry that touched it, and for all at the start of a term. Then only a shard whose
// handover was not confirmed is started again; the others prove themselves by registering.
func (m *Machine) reconcile(r *run, t *metadata.Type, i uint32, start bool) {
	if t.HasWorkers() {
		m.reconcileWorker(r, t, i)
		return
	}
	w := &r.work[i]
	unasked := w.unasked
	switch t.State(i) {
	case protocol.Homed:
		_, handed := t.Handover(i)
		if w.kind == workStart && w.epoch == t.Epoch(i) {
			break
		}
		if start && !handed {
			m.disarm(r, i)
			break
		}
		if start || t.GrantedAt(i) == m.state.Index() { // else only its copies have changed
			m.queueStart(r, t, i)
		}
	case protocol.Moving:
		if w.kind != workHandOff || w.epoch != t.Epoch(i) {
			m.arm(r, i, workHandOff, t.Epoch(i), m.at.Add(m.cfg.HandOffTimeout))
		}
	case protocol.Fenced:
		if w.kind != workKill || w.epoch != t.Epoch(i) {
			stopped := w.stopped && w.epoch == t.Epoch(i)
			m.arm(r, i, workKill, t.Epoch(i), 0)
			w.stopped, w.unasked = stopped, stopped
		}
	case protocol.Unassigned:
		m.disarm(r, i)
	}
	r.scheduler.ShardChanged(i)
	switch {
	case t.State(i) != protocol.Unassigned || t.IsAlias(i):
	case unasked:
		// Most likely its region ends. Until that is known it would be given the shard again, and stop it
		// again, as fast as the log can.
		r.scheduler.AllocateLater(i, protocol.CauseMembership)
	case t.Epoch(i) > 0 && t.StoreOf(i) == 0: // its owner is gone
		r.scheduler.Allocate(i, protocol.CauseMembership)
	}
	if i >= t.Parents() {
		m.reconcileSplit(r, t, i)
	}
}
