package durable

import (
	"fmt"
	"strconv"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/jsonvalue"
)

// administer carries out an operator's request, and replies with a report.
func (e *entity) administer(in *sharding.Incoming, out *output) {
	r, err := jsonvalue.Decode[keeper.Request](in.Payload[1:])
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
	case r.Op == keeper.Inspect, r.Op == keeper.Stuck:
	case r.Op == keeper.Delete && e.reverting() != nil && e.HasTask():
		err, out.Unbegun = e.reverting(), true
	case r.Op == keeper.Delete:
		err = e.deleteAll(keeper.ByDelete, out)
	case e.damage != nil:
		err = e.damage.err
	case r.Op == keeper.Relay:
		out.Reply = jsonPayload(strconv.AppendBool(nil, e.relayed(in, r.Work, r.Progress, out)))
		return
	case r.Op == keeper.ResetClock:
		report := keeper.Report{Kind: e.kind.name, Work: []keeper.Work{}, Clock: e.resetClock(r, out)}
		out.Reply, out.Err = sharding.Codecs[None, keeper.Report]{}.EncodeReply(sharding.FormatJSON, report)
		return
	case r.Op == keeper.Retry:
		err = e.retry(r.Work)
	case r.Op == keeper.Skip:
		if err = e.skip(in, r, out); err == nil {
			in.Context.Logger().Info("an operator has skipped work", "work", r.Work, "force", r.Force)
		}
	default:
		err = fmt.Errorf("%w: this release does not know the operation %q", sharding.ErrBadMessage, r.Op)
	}
	if out.Err = err; err == nil {
		out.Reply, out.Err = sharding.Codecs[None, keeper.Report]{}.EncodeReply(sharding.FormatJSON, e.report(r.Op))
	}
}

// deleteAll deletes the entity, and the rows that cannot be read. The state of an undamaged entity is saved,
// unless release is empty.
func (e *entity) deleteAll(release string, out *output) error {
	if e.damage.has(rowMeta) {
		if err := e.log.recoverPositions(e.host, e.now, &e.meta); err != nil {
			return err
		}
	}
	if release != "" && e.damage == nil {
		e.history.noteDeletion(e.present(), release, e.host.DiskFull, out)
	}
	if e.damage.has(rowCatalog) || e.reverting() != nil { // the undo log no longer leads to the saved states
		e.history.abandon(out)
		e.eraseEntries()
	}
	if !e.isNew() {
		e.noteEdit()
	}
	e.delete(out)
	if e.damage != nil {
		for _, key := range e.damage.keys {
			out.write(gone(key))
		}
		e.damage = nil
	}
	for _, s := range e.outbox.all() {
		e.meta.Next = max(e.meta.Next, s.number) // the meta row may have been damaged
		e.meta.Deleted = e.meta.Next
	}
	return nil
}

// retry ends the backoff of the work with a number, or of all work if that is 0.
func (e *entity) retry(number uint64) error {
	found := number == 0
	for _, a := range e.alarms { // unordered: each is changed alone
		if number == 0 || a.Number == number {
			a.next, found = 0, true
		}
	}
	for _, s := range e.outbox.all() {
		if number == 0 || s.number == number {
			if s.Detached == nil { // otherwise it is running
				e.outbox.wake(s)
			}
			found = true
		}
	}
	if !found {
		return noWork(number)
	}
	return nil
}

// skip gives up one piece of work. An alarm or an answer is discarded. A Send or an effect is answered with a refusal.
//
// Only the receiver knows whether it has applied a Send, so the skip travels there in place of the Send, unless the
// operator forces it or the Send uses no batch.
func (e *entity) skip(in *sharding.Incoming, r keeper.Request, out *output) error {
	for name, a := range e.alarms { // unordered: numbers are unique
		if a.Number == r.Work {
			e.setAlarm(name, nil, out)
			return nil
		}
	}
	switch s := e.outbox.get(r.Work); {
	case s == nil:
		return noWork(r.Work)
	case s.Answer != nil && (r.Force || r.Unanswered): // the operator means the Send or effect
		return fmt.Errorf("work %d has been answered meanwhile, so nothing was skipped: inspect the entity; a plain "+
			"skip discards the answer", r.Work)
	case s.Answer != nil:
		e.outbox.discard(s, out)
	case s.Epoch != 0 && !r.Force:
		s.Skip = true
		e.outbox.wake(s)
		out.write(s.row())
	default:
		e.answered(in, s, answer{Refused: skipped()}, out)
	}
	return nil
}

func noWork(number uint64) error {
	return &sharding.EntityError{Code: keeper.CodeNoWork,
		Text: fmt.Sprintf("the entity has no work with the number %d: it may have finished", number)}
}
