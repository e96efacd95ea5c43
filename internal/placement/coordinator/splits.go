package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// The leader begins the splits of a doubling, a few on each node, and commits the steps that their owners request. It
// ends a split once late messages to the parent have had time to arrive. Package metadata has the replicated part.

const (
	splitsPerNode = 4
	// settleFor is the time for which a region holds messages behind those that may be on their way.
	settleFor = 5 * time.Second
	// splitEvery is the time between two looks at a doubling in which nothing has happened.
	splitEvery    = 250 * time.Millisecond
	maxSplitRetry = 30 * time.Second
)

// splitting is the leader's part in one doubling.
type splitting struct {
	count    uint32                        // of shards after the doubling
	asked    map[uint32]protocol.SplitStep // by owners, and not proposed yet
	progress map[uint32]*splitProgress     // by child, for splits that have begun in this term or before
	proposed bool
	next     sharding.Instant // of the next look
	obstacle string           // why some split could not begin at the last look
}

type splitProgress struct {
	state      protocol.SplitState
	switchedAt sharding.Instant
	switchedIn uint64 // a revision that shows the switch
	delay      string // as the owner has told it
	failures   int
	retryAt    sharding.Instant
}

// followDoublings adapts what the machine keeps by shard to the types that have grown. It runs on every server.
func (m *Machine) followDoublings(e *protocol.Entry) {
	m.followDoubling(m.state.Type(reshardedBy(e)))
	if e.Register != nil {
		for i := range e.Register.Regions {
			m.followDoubling(m.state.Type(e.Register.Regions[i].Type))
		}
	}
}

func (m *Machine) followDoubling(t *metadata.Type) {
	if t == nil || t.HasWorkers() {
		return
	}
	m.loads.Grow(t)
	if r := m.runs[t.Name()]; r != nil && len(r.work) < int(t.NumShards()) {
		r.work = metadata.Grown(r.work, t.NumShards())
		r.scheduler.Grown()
	}
}

// reshardedBy returns the type that an entry may double, or "".
func reshardedBy(e *protocol.Entry) sharding.TypeName {
	switch {
	case e.Reshard != nil:
		return e.Reshard.Type
	case e.AdvanceSplits != nil:
		return e.AdvanceSplits.Type
	}
	return ""
}

// splitsOf returns the leader's part in the present doubling of a type.
func (r *run) splitsOf(t *metadata.Type) *splitting {
	if sp := &r.splitting; sp.count != t.NumShards() {
		sp.count, sp.asked, sp.progress = t.NumShards(), map[uint32]protocol.SplitStep{}, map[uint32]*splitProgress{}
	}
	return &r.splitting
}

func (m *Machine) splitsAsked(from sharding.Member, msg *protocol.AdvanceSplits) {
	t := m.state.Type(msg.Type)
	for _, step := range msg.Steps {
		if t != nil && step.To == protocol.SplitFilling {
			m.splitDelayed(from, t, step)
		}
		if t == nil || !t.MayAdvanceSplit(step) || step.To == protocol.SplitPreparing ||
			step.To == protocol.SplitDone {
			continue
		}
		of := uint32(step.Child)
		if step.To == protocol.SplitCleaned {
			of -= t.Parents()
		}
		if m.state.MemberAt(t.Owner(of)) == from {
			step.Why = clip(step.Why)
			m.run(t).splitsOf(t).asked[uint32(step.Child)] = step
		}
	}
}

// splitDelayed notes why an owner cannot freeze the departing entities.
func (m *Machine) splitDelayed(from sharding.Member, t *metadata.Type, step protocol.SplitStep) {
	child := uint32(step.Child)
	if p := m.run(t).splitsOf(t).progress[child]; p != nil && p.state == protocol.SplitFilling &&
		t.Owns(child, step.Epoch) && m.state.MemberAt(t.Owner(child)) == from {
		p.delay = fmt.Sprintf("the split of shard %d waits, because %s", child-t.Parents(), clip(step.Why))
	}
}

// reconcileSplit follows a change of a child's record, or the start of a term.
func (m *Machine) reconcileSplit(r *run, t *metadata.Type, child uint32) {
	sp, state := r.splitsOf(t), t.SplitOf(child)
	p := sp.progress[child]
	if p == nil {
		p = &splitProgress{}
		sp.progress[child] = p
	}
	was := p.state
	if state != was {
		p.delay = ""
	}
	p.state, sp.next = state, min(sp.next, m.at.Add(pace(int(t.NumShards()))))
	switch parent := child - t.Parents(); {
	case state == protocol.SplitDone:
		delete(sp.progress, child)
	case state >= protocol.SplitSwitched && p.switchedAt == 0:
		p.switchedAt, p.switchedIn = m.at, m.state.Revision().Index
		if was != protocol.SplitNone {
			m.loads.Split(t, parent, child)
		}
	case state == protocol.SplitNone && was != protocol.SplitNone:
		p.retryAt = m.at.Add(min(splitEvery<<min(p.failures, 10), maxSplitRetry))
		p.failures++
		p.switchedAt = 0 // if the switch was undone
		sp.obstacle = whyAborted(t, child)
		m.note(Note{Kind: NoteSplitAborted, Level: Warn, Type: t.Name(), Shard: sharding.ShardID(parent),
			Text: sp.obstacle})
	}
}

func whyAborted(t *metadata.Type, child uint32) string {
	return fmt.Sprintf("the split of shard %d was aborted and will be retried: %s", child-t.Parents(), t.Reason(child))
}

func (m *Machine) driveSplits(r *run, t *metadata.Type) {
	if !t.IsDoubling() {
		return
	}
	sp := r.splitsOf(t)
	if sp.proposed {
		return
	}
	body := &protocol.AdvanceSplits{Type: t.Name()}
	for _, child := range sortedKeys(sp.asked) {
		if step := sp.asked[child]; t.MayAdvanceSplit(step) {
			body.Steps = append(body.Steps, step)
		}
	}
	clear(sp.asked)
	if m.at >= sp.next && m.hasTime() {
		m.charge(int(t.Parents()), costOfScan)
		sp.next = m.at.Add(splitEvery)
		body.Steps = slices.Concat(body.Steps, m.settledSplits(r, t), m.nextSplits(r, t))
	}
	if sp.proposed = len(body.Steps) > 0; sp.proposed {
		e := &protocol.Entry{Kind: protocol.KindAdvanceSplits, AdvanceSplits: body}
		m.proposeFor(r, e, func(Result) { sp.proposed = false })
	}
}

// settledSplits returns the steps that end the splits of which every member knows. A member whose map lags for longer
// than a lease is not waited for.
func (m *Machine) settledSplits(r *run, t *metadata.Type) (steps []protocol.SplitStep) {
	applied := m.state.Revision().Index
	for _, n := range m.state.Slots() {
		if p := m.peers[m.state.MemberAt(n)]; p != nil {
			applied = min(applied, p.applied.Index)
		}
	}
	for _, child := range t.ActiveSplits() {
		if r.splitting.progress[child] == nil {
			m.reconcileSplit(r, t, child)
		}
		p := r.splitting.progress[child]
		for _, i := range [...]uint32{child, child - t.Parents()} {
			if t.Owner(i) == 0 && t.StoreOf(i) == 0 && !t.IsAlias(child) {
				r.scheduler.Allocate(i, protocol.CauseContact) // the remaining steps need both owners
			}
		}
		since := m.at.Sub(p.switchedAt) - m.cfg.SplitSettle
		if p.state == protocol.SplitCleaned && len(steps) < plansPerEntry &&
			(since >= 0 && applied >= p.switchedIn || since >= m.ttl()) {
			steps = append(steps, protocol.SplitStep{Child: sharding.ShardID(child), To: protocol.SplitDone})
		}
	}
	return steps
}

// drainAt returns when a drain may move a shard, or 0 if it may now. A parent can pass late messages on only while
// both shards stay in place. A node that ends has little time, so a drain waits for only a part of SplitSettle.
//
// It also waits for a child that can commit to be reported as live, which follows the tells that it has inherited.
func (m *Machine) drainAt(r *run, t *metadata.Type, i uint32) sharding.Instant {
	child := i%t.Parents() + t.Parents()
	if !t.InSplit(i) || t.IsAlias(child) {
		return 0
	}
	switchedAt := m.at
	if p := r.splitsOf(t).progress[child]; p != nil && p.switchedAt != 0 {
		switchedAt = p.switchedAt
	}
	if at := switchedAt.Add(m.cfg.SplitSettle / 5); at > m.at {
		return at
	}
	if i == child && t.SplitOf(i) == protocol.SplitSwitched && t.Node(t.Owner(i)).Drains &&
		!t.Copies(i).BelowMin() && m.at < switchedAt.Add(layout.MaxInheritedWait) {
		return m.at.Add(splitEvery)
	}
	return 0
}

// nextSplits returns the steps that begin splits, and asks for owners of the parents that have none.
func (m *Machine) nextSplits(r *run, t *metadata.Type) (steps []protocol.SplitStep) {
	s, sp := m.state, &r.splitting
	if t.ReshardPaused() {
		return nil
	}
	running := map[uint32]int{} // by slot
	obstacle, aborted := "", ""
	for _, child := range t.ActiveSplits() {
		if t.SplitOf(child) < protocol.SplitCleaned {
			running[t.Owner(child-t.Parents())]++
			if obstacle = cmp.Or(obstacle, splitDelay(s, t, child)); obstacle == "" && sp.progress[child] != nil {
				obstacle = sp.progress[child].delay
			}
		}
	}
	for parent := uint32(0); parent < t.Parents() && len(steps) < plansPerEntry; parent++ {
		child, owner := parent+t.Parents(), t.Owner(parent)
		if t.SplitOf(child) != protocol.SplitNone || running[owner] >= splitsPerNode {
			continue
		}
		if p := sp.progress[child]; p != nil && p.failures > 0 && aborted == "" {
			aborted = whyAborted(t, child)
		}
		if p := sp.progress[child]; p != nil && m.at < p.retryAt {
			continue
		}
		if owner == 0 && t.StoreOf(parent) == 0 {
			r.scheduler.Allocate(parent, protocol.CauseContact)
		}
		if why := m.splitObstacle(t, parent); why != "" {
			if obstacle == "" {
				obstacle = fmt.Sprintf("shard %d cannot be split yet: %s", parent, why)
			}
			continue
		}
		step := protocol.SplitStep{Child: sharding.ShardID(child), Epoch: t.Epoch(parent), To: protocol.SplitPreparing}
		if t.MayAdvanceSplit(step) {
			steps = append(steps, step)
			running[owner]++
		}
	}
	sp.obstacle = cmp.Or(obstacle, aborted)
	return steps
}

// splitDelay says what a split that has begun waits for. It is empty if both shards can commit.
func splitDelay(s *metadata.State, t *metadata.Type, child uint32) string {
	for _, i := range [...]uint32{child - t.Parents(), child} {
		why := ""
		switch {
		case t.Owner(i) == 0:
			why = "has no owner"
		case t.Copies(i).BelowMin() && (i != child || t.SplitOf(i) > protocol.SplitPreparing):
			why = "has fewer in-sync replicas than min_replicas"
		default:
			continue
		}
		return fmt.Sprintf("the split of shard %d waits, because shard %d %s", child-t.Parents(), i, why)
	}
	return ""
}

func (m *Machine) splitObstacle(t *metadata.Type, parent uint32) string {
	s := m.state
	switch {
	case t.Owner(parent) == 0 && t.StoreOf(parent) != 0:
		return fmt.Sprintf("it waits for node %s, which has its state", s.Store(t.StoreOf(parent)).Node)
	case t.Owner(parent) == 0:
		return "it has no owner"
	case t.Busy(parent):
		return "it is moving"
	case t.StoreOf(parent) != 0:
		for _, store := range t.Replicas(parent).Set {
			who := s.MemberAt(s.MemberWithStore(store, ""))
			if size := m.loads.Shard(t, parent).Bytes; size > 0 && m.splitRoom(who) < float64(size/2) {
				return fmt.Sprintf("node %s has too little disk space", who.Node)
			}
		}
	}
	return t.SplitObstacleAt(t.Owner(parent))
}

// reshardEnded reports whether the last entry of a reshard has completed it: by its last split, or by a lower goal.
func reshardEnded(t *metadata.Type) bool {
	return !t.IsDoubling() && t.ChangedAt() == t.Cluster().Index()
}

// tellReshard makes the notes of an entry that may have begun or ended a doubling.
func (m *Machine) tellReshard(t *metadata.Type, e *protocol.Entry) {
	note := Note{Kind: NoteReshard, Type: t.Name(), Count: int(t.NumShards())}
	switch {
	case reshardEnded(t):
		note.Text = fmt.Sprintf("the reshard of %s is complete: it has %d shards", t.Name(), t.NumShards())
	case e.Reshard == nil || !t.IsDoubling():
		return
	case t.ReshardPaused():
		note.Text = fmt.Sprintf("the reshard of %s is paused", t.Name())
	default:
		note.Text = fmt.Sprintf("%s is being resharded to %d shards", t.Name(), t.Goal())
	}
	m.note(note)
}
