package copies

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Config.AtOnce limits the joins that transfer data. A small join has hardly any: its shard is new, or its replica
// has missed only a few records. It takes several round trips, which are slow on a busy node, so many run at once.
// One that turns out to need a snapshot goes to the other queue, before it has changed anything.

const (
	smallAtOnce = 16         // times Config.AtOnce
	smallJoin   = perMessage // bytes of records
	urgentAmong = 4096       // bounds the search for an urgent join, which precedes every start
)

// joins are those of all shards that this node owns.
type joins struct {
	small, large joinQueue
	tries        uint64
	mute         map[sharding.Incarnation]sharding.Instant // stores that have not answered an offer, and when
}

type joinQueue struct{ waiting, running []*join }

func (m *Machine) queueOf(j *join) *joinQueue {
	if j.isSmall {
		return &m.joins.small
	}
	return &m.joins.large
}

func (m *Machine) enqueue(j *join) {
	j.isSmall = j.seemsSmall()
	q := m.queueOf(j)
	q.waiting = append(q.waiting, j)
}

func (j *join) seemsSmall() bool {
	s := j.shard
	returns := s.copies.Min > 0 && slices.Contains(s.copies.Former, j.store) && !s.tail.dropped
	return !j.isLarge && (s.copies.Fresh || returns) && s.bytes(s.base.At, s.end()) <= smallJoin
}

// isUrgent says that the shard's writes are blocked until the join is over.
func (j *join) isUrgent() bool {
	s := j.shard
	return !j.isOver() &&
		(s.copies.BelowMin() || slices.ContainsFunc(s.owner.peers, func(p *peer) bool { return p.retained }))
}

// release frees the turns of joins that have ended.
func (q *joinQueue) release() {
	q.running = slices.DeleteFunc(q.running, func(j *join) bool {
		return j.isOver() || j.stage == Queued || j.stage >= Asked
	})
}

// next removes the join that is to start next.
func (q *joinQueue) next() *join {
	if i := slices.IndexFunc(q.waiting[:min(len(q.waiting), urgentAmong)], (*join).isUrgent); i > 0 {
		q.waiting[0], q.waiting[i] = q.waiting[i], q.waiting[0]
	}
	j := q.waiting[0]
	q.waiting = q.waiting[1:]
	return j
}

// startJoins gives free turns to those that wait.
func (m *Machine) startJoins() {
	if j := &m.joins; len(j.small.waiting)+len(j.small.running)+len(j.large.waiting)+len(j.large.running) == 0 {
		return
	}
	m.joins.small.release()
	m.joins.large.release()
	m.startFrom(&m.joins.small, smallAtOnce*m.cfg.AtOnce)
	m.startFrom(&m.joins.large, m.cfg.AtOnce)
}

func (m *Machine) startFrom(q *joinQueue, atOnce int) {
	for m.loaded && len(q.waiting) > 0 && len(q.running) < atOnce {
		j := q.next()
		at, isMute := m.joins.mute[j.store]
		switch s := j.shard; {
		case j.isOver():
		case isMute && m.at.Sub(at) < m.cfg.Patience:
			m.fail(s, j.peer, silent)
		case j.isSmall && !j.seemsSmall(): // the shard was written to meanwhile
			m.enqueue(j)
		default:
			q.running = append(q.running, j)
			m.startJoin(s, j)
		}
	}
}

func (m *Machine) startJoin(s *shard, j *join) {
	m.joins.tries++
	m.begin(s)
	if !s.kept || s.end() == 0 {
		m.append(s, nil) // from now on the disk has a head
	}
	j.stage, j.acked, j.attempt = Starting, s.end(), attempt{try: m.joins.tries, until: s.end()}
	m.advance(s)
	m.watch(s)
}

// restartJoin puts a join back into a queue, unless the leader has been asked.
func (m *Machine) restartJoin(s *shard) {
	if j := s.owner.join; j != nil && j.stage > Queued && j.stage < Asked {
		j.stage = Queued
		m.enqueue(j)
	}
}
