package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Machine is the coordinator of one raft server: the replicated State, and what
// a leader needs beside it. One goroutine owns it.
type Machine struct {
	cfg   Config
	state *metadata.State
	seed  uint64

	at      sharding.Instant
	wall    int64
	cmds    []Command
	updates map[sharding.Revision][]*protocol.ShardMapUpdate // see updateFrom

	effort    time.Duration    // of this step: see effort.go
	busyUntil sharding.Instant // background work has used its share of the time until then

	lastResult Result // of the last committed entry

	seen  map[sharding.Member]gossipStatus // Serf's view; kept without leadership too
	loads *load.Table                      // likewise, for the ages of shards

	activations map[*metadata.Type]activation // likewise
	raftVoters  []sharding.Incarnation        // likewise; nil: not known yet

	term uint64 // that this server leads, or led last

	// These number the entries and the strategy calls of this process. They outlast a term, because an entry may commit
	// and a call may be answered in a later one, and must not be taken for one of its own.
	commands, asks uint64

	held []heldRequest // they outlast a term, so that they are answered

	leadership
}

// gossipStatus is what Serf says of a member.
type gossipStatus struct {
	status MemberStatus
	coord  pluginapi.Coord
}

// pending is an entry on its way through the log. done is called once, with what it did or with why nobody knows.
type pending struct {
	done func(Result)
}

// stalled is how long without an event this process must have stood still: ticks come every 100 ms.
const stalled = 300 * time.Millisecond

// The time between repeats of a directive that has not been answered.
const repeatEvery = time.Second

// never is after all instants.
const never = sharding.Instant(1<<63 - 1)

// retryAfter is how long a type rests after an entry of it was not appended:
// while raft hands leadership over it refuses each at once.
const retryAfter = repeatEvery / 4

// New makes a machine with an empty state. Zero times take their defaults.
func New(cfg Config) *Machine {
	def := func(d *time.Duration, v time.Duration) {
		if *d <= 0 {
			*d = v
		}
	}
	def(&cfg.RebalanceInterval, 2*time.Second)
	def(&cfg.Settle, time.Second)
	def(&cfg.SplitSettle, settleFor)
	def(&cfg.HandOffTimeout, 10*time.Second)
	if cfg.MapPart <= 0 {
		cfg.MapPart = 8192
	}
	if cfg.StartWindow <= 0 {
		cfg.StartWindow = 1024
	}
	m := &Machine{cfg: cfg, state: NewState(cfg.Off), seed: cfg.Seed, seen: map[sharding.Member]gossipStatus{}}
	m.loads = load.NewTable(m.state)
	m.schedulers.Config = scheduler.Config{
		Self: cfg.Self, RebalanceInterval: cfg.RebalanceInterval, MoveCooldown: cfg.MoveCooldown, Settle: cfg.Settle,
		ReplaceAfter: cfg.ReplaceAfter, CopyBudget: cfg.CopyBudget, CopyRate: cfg.CopyRate, Off: cfg.Off.Health,
		OffRules: cfg.Off.Rules, Modelled: cfg.Off.Workers.Calls,
	}
	m.reset()
	return m
}

// State is the replicated state: read only, and only until the next Step or Restore.
func (m *Machine) State() *metadata.State { return m.state }

// Leading says that this machine leads and its barrier has passed.
func (m *Machine) Leading() bool { return m.active }

// Term is the one that this machine leads, or led last.
func (m *Machine) Term() uint64 { return m.term }

// maxHinted bounds Machine.hinted.
const maxHinted = 1024

// hint tells a member who leads, at most once a second: one whose registration is refused would else be told for ever.
func (m *Machine) hint(who sharding.Member) {
	if last, ok := m.hinted[who]; ok && m.at < last.Add(repeatEvery) {
		return
	}
	if len(m.hinted) >= maxHinted {
		clear(m.hinted)
	}
	m.hinted[who] = m.at
	m.send(who, announcement(m.state, m.term))
}

// Step takes one event at a time and returns what is to be done, in order. at
// never goes back; an earlier one counts as the last.
func (m *Machine) Step(at sharding.Instant, ev Event) []Command {
	if at.Sub(m.at) > stalled {
		m.leases.Stalled(at.Add(m.ttl() / 2))
		for _, f := range m.rounds.fleets { // unordered: each is changed alone
			f.Stalled(at)
		}
	}
	m.at = max(m.at, at)
	m.cmds, m.updates, m.effort = nil, nil, 0
	if !m.elected && len(m.pending)+len(m.rounds.waiting) > 0 { // see Restore
		m.endRounds()
		m.fail(CodeUnknownOutcome)
	}
	switch ev := ev.(type) {
	case Ticked:
		m.wall = ev.Wall
		m.tick()
	case Elected:
		m.fail(CodeUnknownOutcome)
		m.reset()
		m.elected, m.term = true, ev.Term
		if m.cfg.Off.Barrier {
			m.lead()
		}
		m.do(Barrier{Term: ev.Term})
	case Deposed:
		m.fail(CodeUnknownOutcome)
		m.reset()
	case BarrierDone:
		if m.elected && !m.active && ev.Term == m.term {
			m.leadUnlessOutdated()
		}
	case Committed:
		m.committed(ev)
	case ProposalFailed:
		code := CodeUnknownOutcome
		if ev.Refused {
			code = CodeUnavailable
		}
		m.finish(ev.Command, Result{Code: code, Detail: ev.Reason})
	case Received:
		if report := m.reportOfWorker(ev); report != nil {
			m.loads.Report(m.at, 0, ev.From, report, 0)
			return m.cmds
		}
		if m.active && m.state.Created() {
			m.received(ev.From, ev.Message)
		}
	case MemberSeen:
		m.memberSeen(ev)
	case VotersSeen:
		m.raftVoters = ev.Servers
	case StrategyAnswered:
		m.answered(ev)
	case TermsAnswered:
		m.termsAnswered(ev)
	case Requested:
		m.held = append(m.held, heldRequest{ev, m.at.Add(termsTimeout)})
	case WorkersCalled:
		m.workersCalled(ev)
	}
	if c, ok := ev.(Committed); ok && c.More {
		return m.cmds
	}
	m.releaseHeld()
	if m.active && m.state.Created() {
		m.drive()
	}
	return m.cmds
}

func (m *Machine) do(c Command) { m.cmds = append(m.cmds, c) }

func (m *Machine) send(to sharding.Member, msg protocol.Message) {
	m.do(Send{To: to, Message: msg})
}

func (m *Machine) note(n Note) { m.do(n) }

// fail ends every request that waits for the log, in order. What leadership leaves behind in raft's log is of unknown
// outcome: the next leader commits it or drops it.
func (m *Machine) fail(code string) {
	waiting := m.pending
	m.pending = map[uint64]pending{}
	why := "this server is no longer the leader"
	if code == CodeUnknownOutcome {
		why = "leadership was lost meanwhile: it may have taken effect"
	}
	for _, n := range sortedKeys(waiting) {
		waiting[n].done(Result{Code: code, Detail: why})
	}
}

// propose appends an entry; done hears what became of it, unless leadership ends first and the work with it.
func (m *Machine) propose(e *protocol.Entry, done func(Result)) {
	m.commands++
	m.writeUnder(e)
	e.Term, e.Now = m.term, m.wall
	e.Command = protocol.Command{Client: m.cfg.Self.Incarnation, Seq: m.commands}
	inFlight, decided := m.countInFlight(e), m.expectOwners(e)
	if inFlight != nil {
		*inFlight++
	}
	m.pending[m.commands] = pending{done: func(r Result) {
		if inFlight != nil {
			*inFlight--
		}
		decided()
		if r.Code != "" && r.Code != CodeNotLeader && r.Code != CodeUnknownOutcome {
			m.note(Note{Kind: NoteEntryRefused, Level: Warn, Text: fmt.Sprintf("%s: %s (%s)", e.Kind, r.Detail,
				r.Code)})
		}
		done(r)
	}}
	m.do(Propose{Entry: e})
}

// proposeFor is propose for a type's work, which goes on after a while where the entry was not appended.
func (m *Machine) proposeFor(r *run, e *protocol.Entry, done func(Result)) {
	m.propose(e, func(res Result) {
		if undecided(res) {
			r.retryAt = m.at.Add(retryAfter)
		}
		done(res)
	})
}

func (m *Machine) finish(c protocol.Command, r Result) {
	if c.Client != m.cfg.Self.Incarnation {
		return
	}
	if p, ok := m.pending[c.Seq]; ok {
		delete(m.pending, c.Seq)
		p.done(r)
	}
}

// committed applies an entry, on leader and follower alike; a leader then follows up what changed.
func (m *Machine) committed(ev Committed) {
	if m.elected && ev.Term > m.term {
		// A later leader's entry: this one has been deposed, whether raft has told it yet or not. In the log terms
		// only rise: none of its entries that has not come by now will ever count.
		m.fail(CodeNotLeader)
		m.reset()
	}
	var dropping *metadata.Type
	if ev.Entry.DropType != nil {
		dropping = m.state.Type(ev.Entry.DropType.Type)
	}
	r := m.state.Apply(ev.Index, ev.Term, ev.Entry)
	if dropping != nil && dropping.Dropped() {
		m.releaseDropped(dropping)
	}
	m.followDoublings(ev.Entry)
	if ev.Entry.UpdateWorkers != nil && r.Code == "" {
		m.followWorkers(ev.Entry.UpdateWorkers)
	}
	if ev.Entry.EditNames != nil && r.Code == "" {
		m.followEdit(m.state.Type(ev.Entry.EditNames.Type))
	}
	if ev.Entry.Restore != nil && r.Code == "" {
		m.followRestore(ev.Entry.Restore)
	}
	m.lastResult = r
	m.charge(len(r.Touched), costOfChange)
	m.loads.Applied(m.at, ev.Entry.V, r.Touched)
	if r.Strategy != "" {
		m.followActivation(m.state.Type(r.Strategy), ev.Entry)
		m.prepare(m.state.Type(r.Strategy))
	}
	if ev.Entry.ActivateVersion != nil { // limits may have changed
		for _, t := range m.state.AllTypes() {
			m.prepareWithShadow(t)
		}
	}
	if r.Shadow != "" {
		m.do(PrepareShadow{Type: r.Shadow, Spec: m.state.Type(r.Shadow).Shadow().Spec})
	}
	if m.outdated {
		m.leadUnlessOutdated()
	}
	if m.active {
		m.joined, m.changed = m.joined || r.Members, m.changed || r.Members
		if r.Members {
			m.syncPeers()
			for _, t := range m.state.AllTypes() {
				m.run(t).scheduler.MembersChanged()
			}
			m.replaceAt = 0
		}
		if ev.Entry.Kind == protocol.KindPinShard && r.Code == "" {
			m.run(m.state.Type(ev.Entry.PinShard.Type)).scheduler.Rescan()
		}
		for _, ts := range r.Touched {
			t := m.state.Type(ts.Type)
			m.reconcile(m.run(t), t, uint32(ts.Shard), false)
		}
		if ev.Entry.Kind == protocol.KindCreateCluster && r.Code == "" {
			m.do(Broadcast{Message: announcement(m.state, m.term)})
		}
		if r.Code == "" {
			m.trackLongerTTL(ev.Entry)
			recallRestored(m, ev.Entry)
			if c := ev.Entry.SetMinReplicas; c != nil {
				m.run(m.state.Type(c.Type)).scheduler.ReviewStandbys()
			} else if t := m.state.Type(reshardedBy(ev.Entry)); t != nil && reshardEnded(t) {
				m.run(t).scheduler.RequestRebalance(protocol.CauseInterval)
			}
			if o := ev.Entry.StrategyOutcome; o != nil && o.Require != protocol.RequireUnknown {
				m.run(m.state.Type(o.Type)).scheduler.ReviewStandbys()
			} else if t := m.state.Type(r.Strategy); t != nil && t.StandbysWanted() > 0 && !t.HasStandbys() {
				m.run(t).scheduler.ReviewStandbys() // the default may have begun to apply
			}
			m.tell(ev.Entry, r)
		}
	}
	m.finish(ev.Entry.Command, r)
}

// received judges a control message by who sent it, never by what it says of its sender.
func (m *Machine) received(from sharding.Member, msg protocol.Message) {
	if r, ok := msg.(*protocol.Register); ok {
		m.register(from, r)
		return
	}
	if _, reg := m.state.Registered(from); reg == nil {
		m.hint(from) // it is not known (any more): it should register
		return
	}
	switch msg := msg.(type) {
	case *protocol.Renew:
		m.renew(from, msg)
	case *protocol.Stopping:
		m.stopping(from, msg)
	case *protocol.GetShardHome:
		m.getShardHome(from, msg)
	case *protocol.HandOffComplete:
		m.handOffComplete(from, msg)
	case *protocol.HandOffRefused:
		m.handOffRefused(from, msg)
	case *protocol.ShardsStopped:
		m.shardsStopped(from, msg)
	case *protocol.ShardStarted:
		m.shardStarted(from, msg)
	case *protocol.ShardsIdle:
		if r := m.runs[msg.Type]; r != nil {
			r.scheduler.OwnerAnswered(from, msg)
		}
	case *protocol.ChangeSets:
		m.setsAsked(from, msg)
	case *protocol.AdvanceSplits:
		m.splitsAsked(from, msg)
	case *protocol.Strays:
		m.straysTold(from, msg)
	case *protocol.LeaseRevoked:
		m.leaseRevoked(from, msg)
	case *protocol.HealthReport:
		urgent := m.health.Observe(m.at, from, msg)
		m.heardAt[m.state.StoreAt(m.state.SlotOf(from))] = m.at
		if from == m.cfg.Self { // holdsEviction depends on it, and cannot wait for a tick
			m.judgeHealth()
		} else if urgent {
			m.judgeAt = 0
			if len(m.state.Slots()) <= fewMembers { // otherwise the reports of one tick share an evaluation
				m.judgeHealth()
			}
		}
	}
}

// drive does whatever is due. It looks at members and at types, and at shards only where something is due for them.
func (m *Machine) drive() {
	if m.overdue && m.expiring == 0 {
		m.expireLeases()
	}
	if m.joined && m.at >= m.watchAt {
		m.joined, m.watchAt = false, m.at.Add(m.watchInterval())
		m.watchCandidates()
	}
	m.publish()
	m.grant()
	m.driveWorkers()
	first := m.turn
	if m.resume != nil {
		first, m.resume = max(slices.Index(m.state.AllTypes(), m.resume), 0), nil
	}
	for i := range m.state.AllTypes() {
		t := m.state.AllTypes()[(first+i)%len(m.state.AllTypes())]
		if i > 0 && m.effort >= maxEffort {
			m.resume = t
			break
		}
		r := m.run(t)
		if m.at < r.retryAt {
			continue
		}
		m.driveWork(r, t)
		m.driveHandovers(r, t)
		m.driveSplits(r, t)
		m.driveSets(r, t)
		m.driveTerms(r, t)
		storeFigures(m, r, t)
		r.scheduler.Drive()
	}
	m.driveStarts()
}

// tick is what depends on time alone and concerns members.
func (m *Machine) tick() {
	if !m.active || !m.state.Created() {
		return
	}
	m.expireLeases()
	m.settleTTL()
	m.reviewLeaseVoters()
	if m.at >= m.judgeAt {
		m.judgeHealth()
	}
	m.evictReplaced()
	for _, n := range m.state.Slots() {
		who := m.state.MemberAt(n)
		if p := m.peers[who]; p != nil && !p.synced {
			m.hint(who) // Leading may have been lost
		}
	}
	if m.at >= m.callAt {
		m.callAt = m.at.Add(repeatEvery)
		m.callStrangers()
	}
	m.joined = true // settle times and expiries pass without an event
}

func refuse(code, format string, args ...any) Result {
	return Result{Code: code, Detail: fmt.Sprintf(format, args...)}
}

// undecided says that nothing is known of what an entry did, or that it never was in the log.
func undecided(r Result) bool {
	return r.Code == CodeUnavailable || r.Code == CodeUnknownOutcome || r.Code == CodeNotLeader
}

// Snapshot gives the replicated state's bytes.
func (m *Machine) Snapshot() ([]byte, error) { return m.state.Snapshot() }

// Restore replaces the replicated state. A follower does this, at start and when
// it lags too far behind; a leader never does, but one may have been deposed
// without having been told yet: the next Step ends what waits for its entries.
func (m *Machine) Restore(b []byte) error {
	if err := m.state.Restore(b); err != nil {
		return err
	}
	entries, calls := m.pending, m.rounds.waiting
	m.rounds.waiting = nil // only a Step can answer them
	m.reset()
	m.pending, m.rounds.waiting, m.loads, m.activations = entries, calls, load.NewTable(m.state), nil
	return nil
}

// sortedKeys gives a map's keys in order.
func sortedKeys[K uint32 | uint64, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
