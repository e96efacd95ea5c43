package durable

import (
	"fmt"
	"strconv"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/jsonvalue"
)

// operator has the methods that serve an operator's requests. Only dispatch makes one, so no turn depends on them.
type operator struct{ *entity }

// administer carries out an operator's request, and replies with a report.
func (o operator) administer(in *sharding.Incoming, out *output) {
	r, err := jsonvalue.Decode[keeper.Request](in.Payload[1:])
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
	case r.Op == keeper.Inspect, r.Op == keeper.Stuck:
	case r.Op == keeper.Delete && o.reverting() != nil && o.HasTask():
		err, out.Unbegun = o.reverting(), true
	case r.Op == keeper.Delete:
		err = o.deleteAll(keeper.ByDelete, out)
	case o.damage != nil:
		err = o.damage.err
	case r.Op == keeper.Relay:
		out.Reply = jsonPayload(strconv.AppendBool(nil, o.relayed(in, r.Work, r.Progress, out)))
		return
	case r.Op == keeper.ResetClock:
		report := keeper.Report{Kind: o.kind.name, Work: []keeper.Work{}, Clock: o.resetClock(r, out)}
		out.Reply, out.Err = sharding.Codecs[struct{}, keeper.Report]{}.EncodeReply(sharding.FormatJSON, report)
		return
	case r.Op == keeper.Retry:
		err = o.retry(r.Work)
	case r.Op == keeper.Skip:
		err = o.skip(in, r, out)
		if err == nil {
			in.Context.Logger().Info("an operator has skipped work", "work", r.Work, "force", r.Force)
		}
	default:
		err = fmt.Errorf("%w: this release does not know the operation %q", sharding.ErrBadMessage, r.Op)
	}
	out.Err = err
	if err == nil {
		out.Reply, out.Err = sharding.Codecs[struct{}, keeper.Report]{}.EncodeReply(sharding.FormatJSON, o.report(r.Op))
	}
}

// deleteAll deletes the entity, and the rows that cannot be read. The state of an undamaged entity is saved,
// unless release is empty.
func (o operator) deleteAll(release string, out *output) error {
	if o.damage.has(rowMeta) {
		if err := o.log.recoverPositions(o.host, o.now, &o.meta); err != nil {
			return err
		}
	}
	if release != "" && o.damage == nil {
		o.history.noteDeletion(o.present(), release, o.host.DiskFull, out)
	}
	if o.damage.has(rowCatalog) || o.reverting() != nil { // the undo log no longer leads to the saved states
		o.history.abandon(out)
		o.eraseEntries()
	}
	if !o.isNew() {
		o.noteEdit()
	}
	o.delete(out)
	if o.damage != nil {
		for _, key := range o.damage.keys {
			out.write(gone(key))
		}
		o.damage = nil
	}
	for _, s := range o.outbox.all() {
		o.meta.Next = max(o.meta.Next, s.number) // the meta row may have been damaged
		o.meta.Deleted = o.meta.Next
	}
	return nil
}

// retry ends the backoff of the work with a number, or of all work if that is 0.
func (o operator) retry(number uint64) error {
	found := number == 0
	for _, a := range o.alarms { // unordered: each is changed alone
		if number == 0 || a.Number == number {
			a.next, found = 0, true
		}
	}
	for _, s := range o.outbox.all() {
		if number == 0 || s.number == number {
			if s.Detached == nil { // otherwise it is running
				o.outbox.wake(s)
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
func (o operator) skip(in *sharding.Incoming, r keeper.Request, out *output) error {
	for name, a := range o.alarms { // unordered: numbers are unique
		if a.Number == r.Work {
			o.setAlarm(name, nil, out)
			return nil
		}
	}
	switch s := o.outbox.get(r.Work); {
	case s == nil:
		return noWork(r.Work)
	case s.Answer != nil && (r.Force || r.Unanswered): // the operator means the Send or effect
		return fmt.Errorf("work %d has been answered meanwhile, so nothing was skipped: inspect the entity; a plain "+
			"skip discards the answer", r.Work)
	case s.Answer != nil:
		o.outbox.discard(s, out)
	case s.Epoch != 0 && !r.Force:
		s.Skip = true
		o.outbox.wake(s)
		out.write(s.row())
	default:
		o.answered(in, s, answer{Refused: skipped()}, out)
	}
	return nil
}

func noWork(number uint64) error {
	return &sharding.EntityError{Code: keeper.CodeNoWork,
		Text: fmt.Sprintf("the entity has no work with the number %d: it may have finished", number)}
}
