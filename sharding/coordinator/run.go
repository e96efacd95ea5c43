package coordinator

import (
	"time"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// run is what the leader is doing for one type. At most one strategy question
// or answer of a type is on its way at a time.
type run struct {
	name  sharding.TypeName
	phase phase
	ask   *asking // phase asked

	candidates []sharding.Member // at the last look
	none       uint64            // index of the log at which the type had no candidate any more; 0: it never had one
	gathering  sharding.Instant  // until then homes wait for the other nodes; 0: they do not
	look       bool              // owners or members changed: look for shards to drain, or to bring to their pin
	lookAgain  sharding.Instant  // and at this time, where something was left over; 0: no
	placed     bool              // eager placement has been asked for

	replicaHosts []sharding.Member // may get standbys, as of the last look
	ring         *ring             // of replicaHosts: see ringOf
	evacuateAt   sharding.Instant  // unhealthy owners are not looked at before
	reallocateAt sharding.Instant  // nor is the strategy asked about their shards
	evacuated    int               // the place in State.members of the last one

	wishes  map[uint32]wish  // shards that need a home
	wishDue sharding.Instant // nothing of them is due before
	wishing sharding.Instant // and nothing is looked for before: see pace

	tellHomeless sharding.Instant // that there is no node for them, not before
	tellLeft     sharding.Instant // that the strategy has no home for some, not before

	failure LastFailure // seq 0: none in this term

	passDue  protocol.Cause // "": at the interval
	lastPass sharding.Instant
	lastMove sharding.Instant // began or ended
	moving   uint32           // shards that are being copied, in handoff or fenced

	queue  queue          // the rest of the last plan; see window
	window window         // of moves that the strategy has planned
	onward protocol.Cause // of the last pass, where the strategy is to be asked for more; "": it is not
	moved  shardSet       // shards that the strategy has moved since candidates or strategy last changed

	work    []work
	driven  map[uint32]struct{} // shards with work that driveWork is to see: all but starts that go on by themselves
	workDue sharding.Instant    // nothing is due before
	rest    sharding.Instant    // and nothing is looked for before: see pace

	copying copying
	budget  budgeting

	splitting splitting

	ending int // entries of driveWork on their way

	started   []protocol.ShardEpoch // confirmed; their handovers can be forgotten
	confirmed map[uint32]sharding.Epoch
	releasing bool

	retryAt sharding.Instant // an entry was not appended: nothing is done for the type before

	seq      uint64 // strategy at the last look
	missing  bool   // it was said to be missing, once
	proposed bool   // a file's strategy is on its way
}

// phase of a run.
type phase uint8

const (
	idle      phase = iota
	beginning       // BeginPass in the log
	asked           // the strategy
	deciding        // its answer in the log
)

// asking is an open question to a strategy.
type asking struct {
	id      uint64
	op      pluginapi.Op
	seq     uint64 // strategy asked
	spec    protocol.StrategySpec
	input   *pluginapi.Snapshot
	members []sharding.Member // by node index: the newest incarnation of each name
	shards  []uint32          // allocate
	epochs  []sharding.Epoch  // of shards, when the strategy was asked
	orders  protocol.Cause    // why the shards of an allocate have to move; "": they need homes
	pass    uint64
	cause   protocol.Cause // of the pass
	onward  bool           // the pass goes on where the one before was cut short
	since   sharding.Instant
}

// wish is a shard that needs a home.
type wish struct {
	cause     protocol.Cause
	notBefore sharding.Instant
}

// pace is how long to leave be what was just looked at whole, so that a look that each event asks for takes
// a part of the time that does not grow with what is there. A thousand looked at are worth a millisecond.
func pace(looked int) time.Duration { return time.Duration(looked/1000) * time.Millisecond }

func (r *run) wish(i uint32, cause protocol.Cause) {
	if _, ok := r.wishes[i]; !ok {
		r.wishes[i] = wish{cause: cause}
		r.wishDue = 0
	}
}

// run gives the type's run, made at the first call of a term.
func (m *Machine) run(t *typeState) *run {
	r := m.runs[t.name]
	if r == nil || t.dropped {
		r = &run{
			name:      t.name,
			wishes:    map[uint32]wish{},
			confirmed: map[uint32]sharding.Epoch{},
			work:      make([]work, t.numShards),
			driven:    map[uint32]struct{}{},
			copying:   newCopying(),
			look:      true,
			lastPass:  m.at,
		}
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
	was := w.kind
	delete(r.wishes, i)
	r.look = true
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
		unasked := w.unasked
		m.disarm(r, i)
		if t.isAlias(i) {
			break
		}
		if t.epoch[i] > 0 && t.storeOf(i) == 0 {
			r.wish(i, protocol.CauseMembership) // its home is gone
		}
		// Most likely its region ends. Until that is known it would be given the shard again, and stop it
		// again, as fast as the log can.
		if unasked {
			r.wishes[i] = wish{cause: protocol.CauseMembership, notBefore: m.at.Add(m.cfg.RebalanceInterval)}
		}
	}
	busy := func(k workKind) bool { return k == workHandOff || k == workKill }
	switch {
	case busy(w.kind) && !busy(was):
		r.moving++
	case !busy(w.kind) && busy(was):
		r.moving--
		r.lastMove = m.at
	}
	m.reconcileCopies(r, t, i)
	if i >= t.whole() {
		m.reconcileSplit(r, t, i)
	}
	if !t.busy(i) || t.state[i] == protocol.Fenced {
		r.window.end(i, m.at) // else it ends once its new owner has started it
	}
}
