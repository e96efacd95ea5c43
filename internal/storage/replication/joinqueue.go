package replication

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Config.MaxJoins limits the joins that transfer data. A small join has hardly any: its shard is new, or its replica
// has missed only a few records. It takes several round trips, which are slow on a busy node, so many run at once.
// One that turns out to need a snapshot goes to the other queue, before it has changed anything.

const (
	smallJoinFactor   = 16             // times Config.MaxJoins
	maxSmallJoinBytes = maxAppendBytes // bytes of records
)

// joins schedules the joins of all shards that this node owns.
type joins struct {
	small, large joinQueue
	tries        uint64                                    // the number of the latest attempt
	silentAt     map[sharding.Incarnation]sharding.Instant // when each store last failed to answer an offer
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
	returns := s.replicas.Min > 0 && slices.Contains(s.replicas.Former, j.store) && !s.tail.dropped
	return !j.isLarge && (s.replicas.Fresh || returns) && s.bytes(s.base.At, s.end()) <= maxSmallJoinBytes
}

// release frees the slots of joins that have ended.
func (q *joinQueue) release() {
	q.running = slices.DeleteFunc(q.running, func(j *join) bool {
		return j.isOver() || j.stage == Queued || j.stage >= Asked
	})
}

// sortJoins enqueues the waiting joins again, because their priorities change with the map.
func (m *Machine) sortJoins(q *joinQueue) {
	before := q.waiting
	q.waiting, q.queued, q.sortedAt = [priorities][]*join{}, 0, m.now
	for _, joins := range slices.Backward(before[:]) {
		for _, j := range joins {
			q.add(j, m.joinPriority(j))
		}
	}
}

// nextJoin removes the join that is to start next. It returns nil if none may start.
func (m *Machine) nextJoin(q *joinQueue, limit int) *join {
	for p, joins := range slices.Backward(q.waiting[:]) {
		if len(joins) == 0 {
			continue
		}
		if m.countRunning(q, priority(p)) >= limit {
			break
		}
		q.waiting[p] = joins[1:]
		q.queued--
		return joins[0]
	}
	return nil
}

// countRunning returns the number of running joins with at least the given priority.
func (m *Machine) countRunning(q *joinQueue, least priority) (count int) {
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

// startJoins gives free slots to waiting joins.
func (m *Machine) startJoins() {
	if m.joins.small.len()+m.joins.large.len() == 0 {
		return
	}
	m.joins.small.release()
	m.joins.large.release()
	m.startFrom(&m.joins.small, smallJoinFactor*m.cfg.MaxJoins)
	m.startFrom(&m.joins.large, m.cfg.MaxJoins)
}

func (m *Machine) startFrom(q *joinQueue, limit int) {
	if m.now.Sub(q.sortedAt) >= m.cfg.Timeout {
		m.sortJoins(q)
	}
	for m.loaded {
		j := m.nextJoin(q, limit)
		if j == nil {
			return
		}
		at, wasSilent := m.joins.silentAt[j.store]
		switch s := j.shard; {
		case j.isOver():
		case wasSilent && m.now.Sub(at) < m.cfg.Timeout:
			m.failPeer(s, j.peer, reasonSilent)
		case j.isSmall && !j.seemsSmall(), // the shard was written to meanwhile
			m.countRunning(q, m.joinPriority(j)) >= limit: // its priority has fallen
			m.enqueue(j)
		default:
			q.running = append(q.running, j)
			m.startJoin(s, j)
		}
	}
}

func (m *Machine) startJoin(s *shard, j *join) {
	m.joins.tries++
	m.beginTerm(s)
	if !s.hasHead || s.end() == 0 {
		m.append(s, nil) // from now on the disk has a head
	}
	j.stage, j.acked, j.attempt = Starting, s.end(), attempt{try: m.joins.tries, until: s.end()}
	m.advanceCommit(s)
	m.watch(s)
}

// restartJoin puts a join back into a queue, unless the leader has been asked to add the joiner. An interrupted
// snapshot goes to the front, because it still has its slot at the receiver, which would answer Busy to another join.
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
