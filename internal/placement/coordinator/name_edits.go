package coordinator

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// The leader resolves an edit of names against its state: it fills in the fields that a put keeps, compares the
// revision, and leaves out what would not change. Its state lacks the entries that are still on their way through the
// log. So an edit waits for those that have one of its names, and an edit with a revision waits for all. No entry of
// another leader can come between, because an entry counts only in the term in which it was proposed.
//
// An edit that changes nothing gets no entry.

// maxEditBytesInFlight is the size of the unapplied edits at which the next one waits. It bounds Raft's batches.
const maxEditBytesInFlight = 4 << 20

// EditNames changes the list of a named type. Its items must be normalized. The caller must first confirm that this
// server still leads, because only an entry would show that.
type EditNames struct {
	Body    protocol.EditNames
	Options protocol.EditOptions
}

func (EditNames) request() {}

// EditOutcome is what an EditNames has done.
type EditOutcome struct {
	metadata.EditCounts
	Revision string // just after the edit, if the request had one
}

// editQueue orders the edits of one term. An edit waits only while an entry is in flight.
type editQueue struct {
	waiting []waitingEdit // oldest first

	// These describe the entries in flight.
	entries int
	bytes   int
	names   map[string]bool // of all types, since a needless wait does no harm
}

type waitingEdit struct {
	EditNames
	id uint64
}

func (q *editQueue) mustWait(e waitingEdit) bool {
	if q.entries == 0 {
		return false
	}
	if e.Options.Revision != "" || q.bytes >= maxEditBytesInFlight {
		return true
	}
	for _, name := range e.Body.Names() {
		if q.names[name] {
			return true
		}
	}
	return false
}

func (q *editQueue) add(e *protocol.EditNames) {
	q.entries++
	q.bytes += e.Size()
	for _, name := range e.Names() {
		q.names[name] = true
	}
}

func (q *editQueue) remove(e *protocol.EditNames) {
	q.entries--
	q.bytes -= e.Size()
	for _, name := range e.Names() {
		delete(q.names, name)
	}
}

func (m *Machine) editRequested(id uint64, e EditNames) {
	if m.edits == nil {
		m.edits = &editQueue{names: map[string]bool{}}
	}
	m.edits.waiting = append(m.edits.waiting, waitingEdit{e, id})
	m.startEdits(m.edits)
}

func (m *Machine) startEdits(q *editQueue) {
	for len(q.waiting) > 0 && !q.mustWait(q.waiting[0]) {
		next := q.waiting[0]
		q.waiting[0] = waitingEdit{}
		q.waiting = q.waiting[1:]
		m.startEdit(q, next)
	}
}

func (m *Machine) startEdit(q *editQueue, e waitingEdit) {
	entry, counts, r := m.state.ResolveEdit(e.Body, e.Options)
	if entry == nil {
		m.answerEdit(e, counts, r)
		return
	}
	q.add(entry)
	m.propose(&protocol.Entry{Kind: protocol.KindEditNames, EditNames: entry}, func(r Result) {
		q.remove(entry)
		m.answerEdit(e, counts, r)
		if q == m.edits && !undecided(r) {
			m.startEdits(q)
			return
		}
		for _, other := range q.waiting {
			m.do(Answer{ID: other.id, Code: CodeNotLeader, Err: "this server is no longer the leader"})
		}
		q.waiting = nil
	})
}

func (m *Machine) answerEdit(e waitingEdit, counts metadata.EditCounts, r Result) {
	answer := Answer{ID: e.id, Err: r.Detail, Code: r.Code}
	if r.Code == "" {
		answer.Edit = &EditOutcome{EditCounts: counts}
		if e.Options.Revision != "" {
			answer.Edit.Revision = m.state.Type(e.Body.Type).NamesRevision(e.Options.Prefix)
		}
	}
	m.do(answer)
}
