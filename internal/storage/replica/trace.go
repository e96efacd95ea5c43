package replica

import (
	"errors"
	"slices"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

// Traces travel beside the records, and neither the machine nor a disk sees them. The owner adds them to each Append
// until their record is committed. A standby's span lasts from the Append to its Ack. The store's lock guards all this.

// maxTraces bounds the traces that wait for a commit in one shard, and the open spans of a standby.
const maxTraces = 4096

// AppendTraced is Append for a record that is part of traces.
func (l *shardLog) AppendTraced(rows []journal.Row, traces []string) (journal.Position, error) {
	return l.append(rows, traces)
}

func (l *shardLog) noteTraces(at replication.Position, traces []string) {
	for _, trace := range traces[:min(len(traces), maxTraces-len(l.traces))] {
		l.traces = append(l.traces, replication.RecordTrace{At: at, Trace: trace})
	}
}

func (l *shardLog) forgetTraces(committed replication.Position) {
	for len(l.traces) > 0 && l.traces[0].At <= committed {
		l.traces = l.traces[1:]
	}
	if len(l.traces) == 0 {
		l.traces = nil
	}
}

// replicating is the span of a record that a standby has not acknowledged yet.
type replicating struct {
	term replication.Term
	of   replication.RecordTrace
	span tracing.Span
}

var errRefused = errors.New("the standby has refused the record")

// traceReceived begins the spans of an Append.
func (s *Store) traceReceived(m *replication.Message) {
	if s.cfg.Tracer == nil || len(m.Traces) == 0 {
		return
	}
	if s.replicating == nil || s.openSpans+len(m.Traces) > maxTraces { // owners that have failed leave some behind
		s.replicating, s.openSpans = map[journal.Place][]replicating{}, 0
	}
	before := s.replicating[m.Place]
	open := before
	for _, t := range m.Traces[:min(len(m.Traces), maxTraces)] {
		if slices.ContainsFunc(before, func(r replicating) bool { return r.of == t && r.term == m.Term }) {
			continue // the owner has repeated the Append
		}
		span := s.cfg.Tracer.Start(tracing.Received(t.Trace), tracing.Replicate, tracing.Subject{Type: m.Place.Type})
		span.SetInt("drover.shard", int(m.Place.Shard))
		open = append(open, replicating{term: m.Term, of: t, span: span})
	}
	s.replicating[m.Place] = open
	s.openSpans += len(open) - len(before)
}

// traceSent ends the spans that a message answers, or returns an Append with the traces of its records.
func (s *Store) traceSent(m *replication.Message) *replication.Message {
	switch {
	case s.cfg.Tracer == nil:
	case m.Kind == replication.Append && len(m.Records) > 0:
		return s.logs[m.Place].withTraces(m)
	case m.Kind == replication.Ack, m.Kind == replication.Refused:
		s.endSpans(m)
	}
	return m
}

func (l *shardLog) withTraces(m *replication.Message) *replication.Message {
	if l == nil || len(l.traces) == 0 {
		return m
	}
	traced := *m
	first, last := m.Records[0].Mark.At, m.Records[len(m.Records)-1].Mark.At
	for _, t := range l.traces {
		if first <= t.At && t.At <= last {
			traced.Traces = append(traced.Traces, t)
		}
	}
	return &traced
}

func (s *Store) endSpans(m *replication.Message) {
	before := s.replicating[m.Place]
	if len(before) == 0 {
		return
	}
	open := slices.DeleteFunc(before, func(r replicating) bool {
		switch {
		case r.term != m.Term:
			return r.term.Less(m.Term)
		case m.Kind == replication.Refused:
			r.span.End(errRefused)
		case r.of.At <= m.Mark.At:
			r.span.End(nil)
		default:
			return false
		}
		return true
	})
	s.openSpans -= len(before) - len(open)
	if s.replicating[m.Place] = open; len(open) == 0 {
		delete(s.replicating, m.Place)
	}
}
