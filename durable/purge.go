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

// purge takes one step.
func (o operator) purge(r keeper.DataRequest, out *output) (keeper.DataReply, error) {
	first := r.From == nil
	if open := o.outbox.unanswered(); first && open > 0 && !r.Force {
		return leftAlone(keeper.Conflict, "the entity has unfinished Sends or effects: %d", open), nil
	}
	if failure := o.collections.failure; failure != nil && !first {
		return keeper.DataReply{}, &unavailable{failure}
	}
	changes, next, err := o.scrub(r.From)
	if err != nil {
		return keeper.DataReply{}, err
	}
	reply := keeper.DataReply{Outcome: keeper.Unchanged}
	if len(changes) > 0 || first && o.hasData() || o.meta.Swept < o.meta.Over {
		reply.Outcome = keeper.Purged
		if r.DryRun {
			return reply, nil
		}
	}
	if first && o.hasData() {
		if err := o.deleteWithHistory(out); err != nil {
			return keeper.DataReply{}, err
		}
	}
	o.records.closeChains()
	for _, row := range changes {
		out.write(row)
	}
	o.log.sweep(&o.meta, out)
	erasing := o.collections.catalog.Clearing() && !r.DryRun
	if erasing {
		o.collections.stepNow = true
	}
	if first && o.outbox.len() > 0 {
		reply.More = true // the first step again
	} else {
		reply.More, reply.From = string(next) != scanned || o.meta.Swept < o.meta.Over || erasing, next
	}
	return reply, nil
}

// hasData reports whether the rows that are loaded with the entity hold any data.
func (o operator) hasData() bool {
	return o.hasStateRow() || o.meta.Over < o.meta.Event || o.damage != nil || o.collections.catalog.HasRows() ||
		len(o.alarms)+o.outbox.len()+len(o.history.states()) > 0
}

// deleteWithHistory also abandons open work, as far as the record has room. If it fails, it has changed nothing.
func (o operator) deleteWithHistory(out *output) error {
	if err := o.deleteAll("", out); err != nil {
		return err
	}
	for _, s := range o.outbox.all()[:min(o.outbox.len(), purgeRows)] {
		o.cancelAttempt(s)
		o.outbox.discard(s, out)
	}
	if o.collections.catalog.HasRows() {
		o.eraseEntries()
	}
	o.history.purge(o.ownRevision(), out)
	o.noteEdit()
	return nil
}

// scrub reads rows from a cursor on, and returns their replacements and the next cursor. It changes nothing.
func (o operator) scrub(from []byte) (changes []sharding.Row, next []byte, err error) {
	next = from
	if from == nil && o.records.exist() {
		next = []byte{rowRecord}
	} else if from == nil {
		next = []byte(keeper.PastPrefix)
	}
	for count, size := 0, 0; string(next) != scanned && count < purgeRows && size < purgeBytes; {
		rows, err := o.host.Rows(next, purgeReadRows)
		if err != nil {
			return nil, nil, err
		}
		aside := keeper.IsAside(next)
		rows = slices.DeleteFunc(rows, func(r sharding.Row) bool { return !aside && r.Key[0] != rowRecord })
		for _, r := range rows {
			if clean, changed := o.scrubbed(r); changed {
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
func (o operator) scrubbed(r sharding.Row) (clean sharding.Row, changed bool) {
	switch {
	case r.Key[0] == rowRecord:
		return scrubRecord(r)
	case bytes.HasPrefix(r.Key, []byte(keeper.SenderPrefix)):
		return scrubSender(r)
	case o.history.lists(r.Key):
		return r, false // the first step deletes it, unless it was saved after that
	}
	return gone(r.Key), true
}
