package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// This file runs the rounds that package workers describes. All worker types share them, so whatever workers do, they
// cause one entry per roundEvery on average, besides the moves of their shards.

const (
	roundEvery = 50 * time.Millisecond
	roundBurst = 4
	// handoffBurst applies instead to rounds in which no worker joins. A shard does not serve during its handoff.
	handoffBurst = 40
	// roundTimeout is how long calls may wait for their round to begin.
	roundTimeout = 3 * time.Second
	// A round is late after this fraction of a lease. A call may wait for two, and its worker waits an eighth.
	lateRound = 20
	// The summary of a change is told with the first entry after its period, of up to a minute (package events). So
	// for summaryTime after a change, there is a round every summaryRound, even if no worker is left to call.
	summaryTime  = 70 * time.Second
	summaryRound = 10 * time.Second
	// descriptionsPerBatch keeps the answer to a batch small, in bytes, because renewals wait for it.
	descriptionsPerBatch = 2 * workerapi.MaxDescriptions
)

// WorkersCalled is a batch of valid calls for one type, which a node relays. WorkersAnswered ends it.
type WorkersCalled struct {
	ID    uint64
	Type  sharding.TypeName
	Calls []workerapi.Call
}

// WorkersAnswered has a reply for each call, unless Err is set.
type WorkersAnswered struct {
	Answer
	Replies []workerapi.Reply
}

func (WorkersCalled) event() {}

// rounds is the leader's work for all worker types.
type rounds struct {
	fleets  map[sharding.TypeName]*workerFleet
	waiting []*workerBatch // for the next round, oldest first
	open    bool           // the entry of a round is on its way
	next    sharding.Instant
	beganAt sharding.Instant // of the last round
	lateAt  sharding.Instant // when a round was last found to endanger leases
	endAt   sharding.Instant // of the rounds for summaries
	turn    int              // the type whose changes come first
}

// workerFleet has the workers of one type.
type workerFleet struct {
	*fleet.Fleet
	watchAt sharding.Instant // its candidates are not looked at before
	stale   bool             // they have to be
}

type workerBatch struct {
	WorkersCalled
	arrived sharding.Instant
	members []sharding.Member
	replies []workerapi.Reply // without a State until it is known
}

// fleetOf returns the fleet of a worker type, which is made at the first call of a term. It is nil for other types.
func (m *Machine) fleetOf(t *metadata.Type) *workerFleet {
	if !t.HasWorkers() || t.Dropped() {
		return nil
	}
	if m.rounds.fleets[t.Name()] == nil {
		if m.rounds.fleets == nil {
			m.rounds.fleets = map[sharding.TypeName]*workerFleet{}
		}
		f := fleet.New(t, m.loads, m.at, m.cfg.Off.Workers)
		f.Constraints = func() *constraint.Set { return m.run(t).scheduler.Constraints() }
		m.rounds.fleets[t.Name()] = &workerFleet{Fleet: f}
	}
	return m.rounds.fleets[t.Name()]
}

func (m *Machine) workersCalled(ev WorkersCalled) {
	b := &workerBatch{WorkersCalled: ev, arrived: m.at}
	t, r := m.state.FindType(ev.Type)
	switch {
	case !m.active || !m.state.Created():
		r = refuse(CodeNotLeader, "this server does not lead, or has not caught up yet")
	case t != nil && !t.HasWorkers():
		r = refuse(CodeRefused, "%s is not a worker type: name a type with entity = \"worker\"", t.Name())
	}
	if r.Code != "" {
		m.answerWorkers(b, r)
		return
	}
	f := m.fleetOf(t)
	b.members, b.replies = make([]sharding.Member, len(ev.Calls)), make([]workerapi.Reply, len(ev.Calls))
	for k := range ev.Calls {
		b.members[k] = ev.Calls[k].Member(ev.Type)
		if final := f.Call(m.at, b.members[k], &ev.Calls[k]); final != nil {
			b.replies[k] = *final
		}
	}
	if m.cfg.Off.Workers.Barrier {
		m.answerWorkers(b, Result{})
		return
	}
	m.rounds.waiting = append(m.rounds.waiting, b)
}

// reportOfWorker returns the load in a message with which a model speaks for a worker, and otherwise nil.
func (m *Machine) reportOfWorker(ev Received) *protocol.NodeLoad {
	renew, is := ev.Message.(*protocol.Renew)
	if !is || !m.cfg.Off.Workers.Calls {
		return nil
	}
	if _, reg := m.state.Registered(ev.From); reg == nil || reg.WorkerLease() == 0 {
		return nil
	}
	return renew.Load
}

// answerWorkers ends a batch with the result of its round.
func (m *Machine) answerWorkers(b *workerBatch, r Result) {
	f := m.rounds.fleets[b.Type]
	if r.Code == "" && f == nil {
		r = refuse(CodeUnknownType, "type %q has been dropped", b.Type)
	}
	if r.Code != "" {
		m.do(WorkersAnswered{Answer: Answer{ID: b.ID, Err: r.Detail, Code: r.Code}})
		return
	}
	budget := descriptionsPerBatch
	for k := range b.Calls {
		if b.replies[k].State == "" {
			b.replies[k] = f.Reply(m.at, b.arrived, b.members[k], &b.Calls[k])
			budget -= f.Describe(&b.Calls[k], &b.replies[k], budget)
		}
	}
	m.do(WorkersAnswered{Answer: Answer{ID: b.ID}, Replies: b.replies})
}

// roundsAreLate reports whether the log commits so slowly that workers may lose their leases.
func (m *Machine) roundsAreLate() bool {
	return m.rounds.lateAt != 0 && m.at.Sub(m.rounds.lateAt) < roundTimeout
}

// endRounds refuses the calls that wait at the end of a term.
func (m *Machine) endRounds() {
	for _, b := range m.rounds.waiting {
		m.answerWorkers(b, refuse(CodeNotLeader, "this server is no longer the leader"))
	}
	m.rounds.waiting = nil
}

// driveWorkers reviews the fleets, and begins a round if one is due.
func (m *Machine) driveWorkers() {
	x := &m.rounds
	if len(x.fleets) == 0 {
		return
	}
	for len(x.waiting) > 0 && m.at.Sub(x.waiting[0].arrived) > roundTimeout {
		m.answerWorkers(x.waiting[0], refuse(CodeUnavailable, "the log commits no entries"))
		x.waiting = x.waiting[1:]
	}
	var changed []*workerFleet
	for _, t := range m.state.AllTypes() {
		if f := m.fleetOf(t); f != nil {
			m.watchWorkers(t, f)
			if x.open && len(t.Slots()) > 0 && m.at.Sub(x.beganAt).Milliseconds() > t.WorkerSettings().Lease/lateRound {
				x.lateAt = m.at
				f.Congest(m.at)
			}
			if f.HasChanges() {
				changed = append(changed, f)
			}
		}
	}
	if len(changed) > 0 {
		x.endAt = m.at.Add(summaryTime)
	}
	forSummaries := m.at < x.endAt && m.at.Sub(x.beganAt) >= summaryRound
	if !x.open && m.at >= x.next && (len(x.waiting)+len(changed) > 0 || forSummaries) {
		m.beginRound(changed)
	}
}

// watchWorkers brings the candidates of a worker type up to date.
func (m *Machine) watchWorkers(t *metadata.Type, f *workerFleet) {
	f.Review(m.at)
	r := m.run(t)
	if f.TakeChanged() {
		f.stale = true
	}
	if f.stale && m.at >= f.watchAt {
		f.watchAt = m.at.Add(pace(30 * len(t.Slots())))
		r.scheduler.MembersChanged()
		f.stale = r.scheduler.UpdateCandidates(f.Living())
	}
	if !r.placed {
		r.placed = true
		m.charge(int(t.NumShards()), costOfRecord)
		for i := range t.NumShards() {
			if t.State(i) == protocol.Unassigned && t.Wanted(i) {
				r.scheduler.Allocate(i, allocationCause(t, i, protocol.CauseEager))
			}
		}
	}
}

func (m *Machine) beginRound(changed []*workerFleet) {
	x, body, budget := &m.rounds, &protocol.UpdateWorkers{}, fleet.ChangesPerRound
	x.turn, x.beganAt = x.turn+1, m.at
	burst := time.Duration(handoffBurst)
	for k := 0; k < len(changed) && budget > 0; k++ {
		var c protocol.WorkerChanges
		c, budget = changed[(x.turn+k)%len(changed)].Changes(m.at, budget)
		body.Types = append(body.Types, c)
		if len(c.Joined) > 0 {
			burst = roundBurst
		}
	}
	batches := x.waiting
	x.waiting, x.open, x.next = nil, true, max(x.next, m.at.Add(-(burst-1)*roundEvery)).Add(roundEvery)
	m.propose(&protocol.Entry{Kind: protocol.KindUpdateWorkers, UpdateWorkers: body}, func(r Result) {
		m.rounds.open = false
		if r.Code != "" {
			r = refuse(CodeNotLeader, "%s", r.Detail) // a call can be repeated, whatever became of it
			for _, f := range changed {
				f.Lost(m.at)
			}
		}
		for _, b := range batches {
			m.answerWorkers(b, r)
		}
	})
}

// followWorkers follows an entry that was applied, before the shards that it has changed are reconciled.
func (m *Machine) followWorkers(u *protocol.UpdateWorkers) {
	for k := range u.Types {
		c := &u.Types[k]
		t := m.state.Type(c.Type)
		if t == nil || !t.HasWorkers() {
			continue
		}
		if c.Resize {
			m.loads.Drop(t)
			delete(m.runs, t.Name())
		}
		if m.active {
			m.fleetOf(t).Applied(m.at, c)
			m.tellWorkers(t, c)
		}
		if m.active && c.Resize {
			m.run(t).scheduler.Resized()
		}
	}
}

// followRestore pauses the starts of all workers when a restore begins.
func (m *Machine) followRestore(r *protocol.Restore) {
	if r.Stage != protocol.RestoreFilling {
		return
	}
	for _, f := range m.rounds.fleets { // unordered: each gets the same
		f.Restored(m.at)
	}
}

// reconcileWorker is reconcile for a worker type.
func (m *Machine) reconcileWorker(r *run, t *metadata.Type, i uint32) {
	f := m.fleetOf(t)
	f.KeepFormerSize(i)
	f.ShardChanged(m.at, i)
	r.scheduler.ShardChanged(i)
	if t.Named() {
		r.monitoring.excuse(i) // the number may have another name or class now
	}
	if t.State(i) == protocol.Unassigned && t.Wanted(i) {
		r.scheduler.AllocateAfter(i, allocationCause(t, i, protocol.CauseMembership), f.RetryAt(i))
	}
}

// The kinds of Note about workers. Count is the number of workers or shards.
const (
	NoteWorkersJoined    = "workers_joined"
	NoteWorkersLeft      = "workers_left"
	NoteWorkersExpired   = "workers_expired"
	NoteWorkersUnhealthy = "workers_unhealthy"
	NoteShardsFailed     = "shards_failed"
	NoteShardsTimedOut   = "shards_timed_out"
)

// tellWorkers makes one note for each kind of change, with the first one as an example.
func (m *Machine) tellWorkers(t *metadata.Type, c *protocol.WorkerChanges) {
	f := m.fleetOf(t)
	tell := func(kind string, level NoteLevel, n int, noun, what string, example any) {
		first := ":"
		if n > 1 {
			first = ", among them"
		}
		text := fmt.Sprintf("%s of %s %s %s%s %v", count(n, noun), t.Name(), has(n), what, first, example)
		m.note(Note{Kind: kind, Level: level, Type: t.Name(), Count: n, Text: text})
	}
	if n := len(c.Joined); n > 0 {
		tell(NoteWorkersJoined, Info, n, "worker", "joined", c.Joined[0].Member.Node)
	}
	if n := len(c.Gone); n > 0 {
		tell(NoteWorkersLeft, Info, n, "worker", "left", c.Gone[0].Node)
	}
	if n := len(c.Expired); n > 0 {
		tell(NoteWorkersExpired, Warn, n, "worker", "not renewed the lease", c.Expired[0].Node)
	}
	for _, i := range f.TakeQuarantined() {
		_, reason := f.Failure(i)
		reason = workerapi.Redact(reason)
		m.note(Note{Kind: NoteShardsFailed, Level: Warn, Type: t.Name(), Shard: sharding.ShardID(i), Count: 1,
			Text: fmt.Sprintf("shard %s of %s is in quarantine: %s; see their logs", f.Label(i), t.Name(), reason)})
	}
	healthy := func(h protocol.SetHealth) bool { return len(h.Conditions) == 0 }
	if sick := slices.DeleteFunc(slices.Clone(c.Health), healthy); len(sick) > 0 {
		example := fmt.Sprintf("%s (%s)", sick[0].Member.Node, sick[0].Conditions[0].Message)
		tell(NoteWorkersUnhealthy, Warn, len(sick), "worker", "become unhealthy", example)
	}
	if n := len(c.Failed); n > 0 {
		example := f.Label(uint32(c.Failed[0].Shard))
		if worker, reason := f.Failure(uint32(c.Failed[0].Shard)); worker != "" { // an edit may have come first
			example += fmt.Sprintf(" on %s (%s)", worker, workerapi.Redact(reason))
		}
		tell(NoteShardsFailed, Warn, n, "shard", "failed", example)
	}
	if n := len(c.TimedOut); n > 0 {
		i := uint32(c.TimedOut[0].Shard)
		example := fmt.Sprintf("%s (the limit is %s)", f.Label(i), f.ExceededLimit(i))
		tell(NoteShardsTimedOut, Warn, n, "shard", "not started or stopped in time", example)
	}
	if n := len(c.Aborted); n > 0 {
		mv := c.Aborted[0]
		example := fmt.Sprintf("%s to %s (%s)", f.Label(uint32(mv.Shard)), mv.Target.Node, mv.Reason)
		tell(scheduler.NoteMoveAborted, Warn, n, "move", "been aborted", example)
	}
	if c.Resize {
		m.note(Note{Kind: NoteReshard, Type: t.Name(), Count: int(t.NumShards()),
			Text: fmt.Sprintf("type %s has %s now", t.Name(), count(int(t.NumShards()), "shard"))})
	}
}

// Workers describes the workers of a type. It reports false unless this server leads, and the type is a worker type.
func (m *Machine) Workers(name sharding.TypeName) ([]fleet.Status, bool) {
	f := m.rounds.fleets[name]
	if f == nil {
		return nil, false
	}
	all := f.Workers(m.at)
	if r := m.runs[name]; r != nil {
		spare, note := r.scheduler.Spare()
		for k := range all {
			if all[k].Member == spare {
				all[k].Warning = note
			}
		}
	}
	return all, true
}

// ShardFailure returns the worker on which a shard has failed last in this term and the reason, or two empty strings.
// The reason may hold data: see workerapi.Redact.
func (m *Machine) ShardFailure(name sharding.TypeName, shard sharding.ShardID) (worker sharding.NodeID, reason string) {
	if f := m.rounds.fleets[name]; f != nil {
		return f.Failure(uint32(shard))
	}
	return "", ""
}
