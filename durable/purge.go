package durable

import (
	"bytes"
	"slices"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// A purge removes all that an entity stores of its users' data. It takes as many steps as it needs, each one record.
// The first deletes the entity with its history. All of them scan the rows that are read on demand, and sweep the log.
// The entries of collections are erased by a task, for whose end the purge waits.
//
// The counters, the positions of senders and the keys of idempotency records stay, so no duplicate is applied.

// The limits of one step.
const (
	purgeRows     = 1024
	purgeReadRows = 16 // at once, since each may be a large reply
	purgeBytes    = 2 << 20
)

// scanned is the cursor of a purge that has only the log left to sweep.
const scanned = "\xff\xff"

var purgedReply = Error{Code: keeper.CodePurged, Text: "the request has run, and its reply was purged"}

// purge takes one step.
func (e *entity) purge(r keeper.DataRequest, out *output) (keeper.DataReply, error) {
	first := r.From == nil
	if open := e.outbox.unanswered(); first && open > 0 && !r.Force {
		return leftAlone(keeper.Conflict, "the entity has unfinished Sends or effects: %d", open), nil
	}
	if failure := e.collections.failure; failure != nil && !first {
		return keeper.DataReply{}, &unavailable{failure}
	}
	changes, next, err := e.scrub(r.From)
	if err != nil {
		return keeper.DataReply{}, err
	}
	reply := keeper.DataReply{Outcome: keeper.Unchanged}
	if len(changes) > 0 || first && e.hasData() || e.meta.Swept < e.meta.Over {
		if reply.Outcome = keeper.Purged; r.DryRun {
			return reply, nil
		}
	}
	if first && e.hasData() {
		if err := e.deleteWithHistory(out); err != nil {
			return keeper.DataReply{}, err
		}
	}
	e.records.closeChains()
	for _, row := range changes {
		out.write(row)
	}
	e.log.sweep(&e.meta, out)
	erasing := e.collections.catalog.Clearing() && !r.DryRun
	if erasing {
		e.collections.stepNow = true
	}
	if first && e.outbox.len() > 0 {
		reply.More = true // the first step again
	} else {
		reply.More, reply.From = string(next) != scanned || e.meta.Swept < e.meta.Over || erasing, next
	}
	return reply, nil
}

// hasData reports whether the rows that are loaded with the entity hold any data.
func (e *entity) hasData() bool {
	return e.hasStateRow() || e.meta.Over < e.meta.Event || e.damage != nil || e.collections.catalog.HasRows() ||
		len(e.alarms)+e.outbox.len()+len(e.history.states()) > 0
}

// deleteWithHistory also abandons open work, as far as the record has room. If it fails, it has changed nothing.
func (e *entity) deleteWithHistory(out *output) error {
	if err := e.deleteAll("", out); err != nil {
		return err
	}
	for _, s := range e.outbox.all()[:min(e.outbox.len(), purgeRows)] {
		e.cancelAttempt(s)
		e.outbox.discard(s, out)
	}
	if e.collections.catalog.HasRows() {
		e.eraseEntries()
	}
	e.history.purge(e.ownRevision(), out)
	e.noteEdit()
	return nil
}

// scrub reads rows from a cursor on, and returns their replacements and the next cursor. It changes nothing.
func (e *entity) scrub(from []byte) (changes []sharding.Row, next []byte, err error) {
	next = from
	if from == nil && e.records.exist() {
		next = []byte{rowRecord}
	} else if from == nil {
		next = []byte(keeper.PastPrefix)
	}
	for count, size := 0, 0; string(next) != scanned && count < purgeRows && size < purgeBytes; {
		rows, err := e.host.Rows(next, purgeReadRows)
		if err != nil {
			return nil, nil, err
		}
		aside := keeper.IsAside(next)
		rows = slices.DeleteFunc(rows, func(r sharding.Row) bool { return !aside && r.Key[0] != rowRecord })
		for _, r := range rows {
			if clean, changed := e.scrubbed(r); changed {
				changes = append(changes, clean)
			}
			count, size = count+1, size+len(r.Value)
		}
		switch {
		case len(rows) == purgeReadRows:
			next = append(slices.Clip(rows[len(rows)-1].Key), 0)
		case aside:
			next = []byte(scanned)
		default:
			next = []byte(keeper.PastPrefix)
		}
	}
	return changes, next, nil
}

// scrubbed returns a row without its data. One that cannot be decoded is deleted.
func (e *entity) scrubbed(r sharding.Row) (clean sharding.Row, changed bool) {
	switch {
	case r.Key[0] == rowRecord:
		var rec record
		if rowDecoding.Unmarshal(r.Value, &rec) == nil {
			rec.Reply, rec.Link, rec.Refused, rec.Text = nil, nil, &purgedReply, ""
			clean = rec.row(r.Key)
			return clean, !bytes.Equal(clean.Value, r.Value)
		}
	case bytes.HasPrefix(r.Key, []byte(keeper.SenderPrefix)):
		var from sender
		if rowDecoding.Unmarshal(r.Value, &from) == nil {
			return rowOf(r.Key, sender{Applied: from.Applied}), len(from.Answers) > 0
		}
	case slices.ContainsFunc(e.history.states(), func(s saved) bool { return bytes.Equal(r.Key, pastKey(s.Number)) }):
		return r, false // the first step deletes it, unless it was saved after that
	}
	return gone(r.Key), true
}
