package durable

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// This file connects an entity to its log.

func (e *entity) logReader() logReader { return e.log.reader(e.host, e.kind, &e.meta) }

// nextPosition returns the position of the next entry, or 0 until cluster version 8 is active.
func (e *entity) nextPosition() uint64 {
	if !e.host.Supports(keeper.EffectOptions) {
		return 0
	}
	return e.meta.Event + 1
}

// checkLog refuses changes of the log that cannot be stored, and effects that could never read it.
func (e *entity) checkLog(w *work) error {
	switch {
	case !e.kind.hasLog() && slices.ContainsFunc(w.sends, func(s *sending) bool { return s.options().LogFrom > 0 }):
		return errNoHistory
	case len(w.appends) == 0 && w.trim == 0:
		return nil
	case len(e.kind.events) > 0:
		return errLogOfEvents
	case !e.host.Supports(keeper.EffectOptions):
		return errNoLogs
	}
	return checkAppends(w, w.appends)
}

// noteEdit records for the log's readers that an operator has changed the state or a collection.
func (e *entity) noteEdit() {
	if e.meta.Event > 0 && e.host.Supports(keeper.Collections) {
		e.history.noteEdit(e.meta.Now)
	}
}

// serveLog answers a keeper.LogQuery.
func (e *entity) serveLog(in *sharding.Incoming, out *output) {
	q, err := keeper.DecodeLog[keeper.LogQuery](in.Payload)
	if err != nil {
		out.Err = fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
		return
	}
	if !e.kind.hasLog() {
		out.Err = &sharding.EntityError{Code: keeper.CodeNoLog,
			Text: fmt.Sprintf("the kind %s has events, and keeps no history of them", e.kind.name)}
		return
	}
	if q.ByCommand() {
		rec, err := e.findRecord(q.Client, q.Seq)
		out.Err, out.Unbegun = err, err != nil
		if err != nil {
			return
		}
		if rec == nil {
			out.Err = &sharding.EntityError{Code: keeper.CodeNoCommand,
				Text: "the entity has not run a command with this key, or has forgotten it"}
			return
		}
		q.After = rec.LogAfter
	}
	var page keeper.LogPage
	out.Err = e.protect(func() error { return e.logReader().readPage(&page, q) })
	if out.Err == nil {
		page.Edited = e.history.current().edited
		out.Reply = keeper.EncodeLog(page)
	}
}

// ReadLog implements keeper.LogReader. It loads only the two rows that describe the log.
func (e *entity) ReadLog(host keeper.Host, now time.Time, payload []byte) ([]byte, error) {
	*e = *newEntity(e.kind, host, nil)
	e.records.skipLoad()
	for _, key := range [][]byte{{rowMeta}, {rowLog}} { // in this order, in case the first append comes between
		rows, err := host.Rows(key, 1)
		if err == nil && len(rows) > 0 && bytes.Equal(rows[0].Key, key) {
			err = e.decodeRow(rows[0])
		}
		if err != nil {
			return nil, err
		}
	}
	e.meta.Now = max(e.meta.Now, now.UnixNano())
	var out output
	e.serveLog(&sharding.Incoming{Payload: payload}, &out)
	return out.Reply, out.Err
}

// pastEvents implements program.Source.
func (e *entity) pastEvents(after uint64) ([]happenedAt, bool, error) {
	return e.logReader().events(after)
}
