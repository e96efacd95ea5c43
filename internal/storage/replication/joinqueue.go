package replication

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
)

// joins are those of all shards that this node owns.
type joins struct {
	small, large joinQueue
	tries        uint64
	mute         map[sharding.Incarnation]sharding.Instant // stores that have not answered an offer, and when
}

type joinQueue struct {
	waiting  [priorities][]*join // by their priority when they were enqueued, or at sortedAt
	queued   int                 // the joins in waiting
	running  []*join
	sortedAt sharding.Instant
}

func (q *joinQueue) len() int { return q.queued + len(q.running) }

func (q *joinQueue) add(j *join, p priority) {
	q.waiting[p] = append(q.waiting[p], j)
	q.queued++
}

func (m *Machine) queueOf(j *join) *joinQueue {
	if j.isSmall {
		return &m.joins.small
	}
	return &m.joins.large
}

func (m *Machine) enqueue(j *join) {
	j.isSmall = j.seemsSmall()
	m.queueOf(j).add(j, m.joinPriority(j))
}

func (j *join) seemsSmall() bool {
	s := j.shard
	returns := s.copies.Min > 0 && slices.Contains(s.copies.Former, j.store) && !s.tail.dropped
	return !j.isLarge && (s.copies.Fresh || returns) && s.bytes(s.base.At, s.end()) <= smallJoin
}

// release frees the turns of joins that have ended.
func (q *joinQueue) release() {
	q.running = slices.DeleteFunc(q.running, func(j *join) bool {
		return j.isOver() || j.stage == Queued || j.stage >= Asked
	})
}

// sortJoins enqueues the waiting joins again, because their priorities change with the map.
func (m *Machine) sortJoins(q *joinQueue) {
	before := q.waiting
	q.waiting, q.queued, q.sortedAt = [priorities][]*join{}, 0, m.at
	for _, joins := range slices.Backward(before[:]) {
		for _, j := range joins {
			q.add(j, m.joinPriority(j))
		}
	}
}

// nextJoin removes the join that is to start next. It returns nil if none may start.
func (m *Machine) nextJoin(q *joinQueue, atOnce int) *join {
	for p, joins := range slices.Backward(q.waiting[:]) {
		if len(joins) == 0 {
			continue
		}
		if m.runningFrom(q, priority(p)) >= atOnce {
			break
		}
		q.waiting[p] = joins[1:]
		q.queued--
		return joins[0]
	}
	return nil
}

// runningFrom counts the running joins with at least a priority.
func (m *Machine) runningFrom(q *joinQueue, least priority) (count int) {
	if least == routine {
		return len(q.running)
	}
	for _, j := range q.running {
		if m.joinPriority(j) >= least {
			count++
		}
	}
	return count
}

// startJoins gives free turns to those that wait.
func (m *Machine) startJoins() {
	if m.joins.small.len()+m.joins.large.len() == 0 {
		return
	}
	m.joins.small.release()
	m.joins.large.release()
	m.startFrom(&m.joins.small, smallAtOnce*m.cfg.AtOnce)
	m.startFrom(&m.joins.large, m.cfg.AtOnce)
}

func (m *Machine) startFrom(q *joinQueue, atOnce int) {
	if m.at.Sub(q.sortedAt) >= m.cfg.Patience {
		m.sortJoins(q)
	}
	for m.loaded {
		j := m.nextJoin(q, atOnce)
		if j == nil {
			return
		}
		at, isMute := m.joins.mute[j.store]
		switch s := j.shard; {
		case j.isOver():
		case isMute && m.at.Sub(at) < m.cfg.Patience:
			m.fail(s, j.peer, silent)
		case j.isSmall && !j.seemsSmall(), // the shard was written to meanwhile
			m.runningFrom(q, m.joinPriority(j)) >= atOnce: // its priority has fallen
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

// restartJoin puts a join back into a queue, unless the leader has been asked. An interrupted snapshot goes to the
// front, because it still has its slot at the receiver, which would answer Busy to a join that took its turn.
func (m *Machine) restartJoin(s *shard) {
	j := s.owner.join
	if j == nil || j.stage == Queued || j.stage >= Asked {
		return
	}
	hasSlot := j.stage == Filling && !j.isSmall
	j.stage = Queued
	if !hasSlot {
		m.enqueue(j)
		return
	}
	waiting := &m.joins.large.waiting[m.joinPriority(j)]
	*waiting = slices.Insert(*waiting, 0, j)
	m.joins.large.queued++
}
