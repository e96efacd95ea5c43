package machine

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/sharding"
)

// operator has the methods that serve an operator's requests. Only dispatch makes one, so no turn depends on them.
type operator struct{ *entity }

// administer carries out an operator's request, and replies with a report.
func (o operator) administer(in *sharding.Incoming, out *rows.Output) {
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
		out.Reply = wire.JSONPayload(strconv.AppendBool(nil, o.handleRelay(in, r.Work, r.Progress, out)))
		return
	case r.Op == keeper.ResetClock:
		report := keeper.Report{Kind: o.kind.Name, Work: []keeper.Work{}, Clock: o.resetClock(r, out)}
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
func (o operator) deleteAll(release string, out *rows.Output) error {
	if o.damage.has(rows.KeyMeta) {
		if err := o.log.recoverPositions(o.host, o.now, &o.meta); err != nil {
			return err
		}
	}
	if release != "" && o.damage == nil {
		o.history.BeforeDelete(o.present(), release, o.host.DiskFull, out)
	}
	if o.damage.has(rows.KeyCatalog) || o.reverting() != nil { // the undo log no longer leads to the saved states
		o.history.Abandon(out)
		o.eraseEntries()
	}
	if o.damage != nil && slices.ContainsFunc(o.damage.keys, keeper.ListsHistory) { // the rest of the list has gaps
		o.history.Abandon(out)
	}
	if !o.isNew() {
		o.noteEdit()
	}
	o.delete(out)
	if o.damage != nil {
		for _, key := range o.damage.keys {
			out.Write(rows.Delete(key))
		}
		o.damage = nil
	}
	for _, s := range o.outbox.All() {
		o.meta.LastWork = max(o.meta.LastWork, s.Number) // the meta row may have been damaged
		o.meta.DeletedWork = o.meta.LastWork
	}
	return nil
}

// retry ends the backoff of the work with a number, or of all work if that is 0.
func (o operator) retry(number uint64) error {
	found := number == 0
	for _, a := range o.alarms { // unordered: each is changed alone
		if number == 0 || a.Number == number {
			a.NextAttempt, found = 0, true
		}
	}
	for _, s := range o.outbox.All() {
		if number == 0 || s.Number == number {
			if s.Detached == nil { // otherwise it is running
				o.outbox.ClearBackoff(s)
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
func (o operator) skip(in *sharding.Incoming, r keeper.Request, out *rows.Output) error {
	for name, a := range o.alarms { // unordered: numbers are unique
		if a.Number == r.Work {
			o.setAlarm(name, nil, out)
			return nil
		}
	}
	switch s := o.outbox.Get(r.Work); {
	case s == nil:
		return noWork(r.Work)
	case s.Answer != nil && (r.Force || r.Unanswered): // the operator means the Send or effect
		return fmt.Errorf("work %d has been answered meanwhile, so nothing was skipped: inspect the entity; a plain "+
			"skip discards the answer", r.Work)
	case s.Answer != nil:
		o.outbox.Discard(s, out)
	case s.Epoch != 0 && !r.Force:
		s.Skip = true
		o.outbox.ClearBackoff(s)
		out.Write(s.Row())
	default:
		o.handleAnswer(in, s, delivery.Answer{Refused: delivery.Skipped()}, out)
	}
	return nil
}

func noWork(number uint64) error {
	return &sharding.EntityError{Code: keeper.CodeNoWork,
		Text: fmt.Sprintf("the entity has no work with the number %d: it may have finished", number)}
}

// resetClock sets the entity's time back to the host's. It returns nil if that is not ahead.
//
// Idempotency records and events keep their times, so none of them expires early.
func (o operator) resetClock(r keeper.Request, out *rows.Output) *keeper.ClockReset {
	ahead := o.meta.Now - o.now
	if ahead <= int64(history.MaxClockSkew) {
		return nil
	}
	utc := func(ns int64) time.Time { return time.Unix(0, ns).UTC() }
	reset := &keeper.ClockReset{From: utc(o.meta.Now), To: utc(o.now)}
	names := slices.SortedFunc(maps.Keys(o.alarms), func(a, b string) int {
		return cmp.Or(cmp.Compare(o.alarms[a].When, o.alarms[b].When), cmp.Compare(a, b))
	})
	for _, name := range names {
		a := o.alarms[name]
		when := a.When
		switch {
		case a.Retry != nil: // it has fired and failed, so it stays due
			when = min(when, o.now)
		case r.Alarms == keeper.ShiftAlarms && when >= o.meta.Now && when != math.MaxInt64:
			when -= ahead
		}
		if len(reset.Alarms) < keeper.MaxWork {
			reset.Alarms = append(reset.Alarms, keeper.ResetAlarm{Name: name, From: utc(a.When), To: utc(when)})
		}
		if when != a.When && !r.DryRun {
			a.When = when
			out.Write(rows.Put(alarmKey(name), a))
		}
	}
	if r.DryRun {
		return reset
	}
	// Receivers order Sends by epoch and then by time, so they would take later ones for duplicates.
	if o.meta.Epoch != 0 {
		o.meta.Epoch++
	}
	o.meta.Now, o.meta.LastKeyed, o.meta.NextExpiry = o.now, min(o.meta.LastKeyed, o.now), min(o.meta.NextExpiry, o.now)
	if o.foldAt > o.now {
		o.foldAt = o.now
	}
	o.history.ResetClock(o.present(), out)
	out.Write(o.meta.Row()) // it may be the only change
	return reset
}

// Limits of a report, which has to fit into a reply.
const (
	reportState = 2 << 20
	reportText  = 64 << 10
	reportWork  = 1 << 20 // bytes of all work
)

// item is work that a report may list. Describing it is expensive, so that is left until the list is cut.
type item struct {
	number   uint64
	retry    *delivery.Retry
	describe func() keeper.Work
}

func (o operator) report(op keeper.Op) keeper.Report {
	exists := !o.isNew() || o.meta.Trimmed < o.meta.LastEvent
	r := keeper.Report{Kind: o.kind.Name, Exists: exists, Stuck: o.Stuck(), Work: []keeper.Work{}}
	if err := o.Unreadable(); err != nil {
		r.Exists, r.Unreadable = true, wire.ErrorText(err)
	}
	if r.Exists && op != keeper.Stuck {
		o.reportState(&r)
	}
	if c := &o.collections; c.catalog != nil && op != keeper.Stuck {
		r.Collections = c.catalog.Sizes
		if busy := cmp.Or(c.failure, c.catalog.Busy()); busy != nil && !c.stepNow {
			r.Busy = wire.ErrorText(busy)
		}
	}
	if op == keeper.Inspect {
		r.Senders = o.countSenders()
	}
	items := o.items()
	r.Open = len(items)
	var last int64
	for _, it := range items {
		if it.retry != nil && it.retry.Last >= last {
			last, r.LastError = it.retry.Last, it.retry.Error
		}
	}
	if op == keeper.Stuck && o.damage == nil {
		items = slices.DeleteFunc(items, func(it item) bool { return !it.retry.Stuck() })
	}
	size := 0
	for _, it := range items[:min(len(items), keeper.MaxWork)] {
		w := it.describe()
		w.Number = it.number
		if it.retry != nil {
			w.Tries, w.Since, w.Error = it.retry.Tries, rows.TimeOf(it.retry.Since), it.retry.Error
		}
		size += len(w.To) + len(w.Message) + len(w.Error)
		if size > reportWork {
			break
		}
		r.Work = append(r.Work, w)
	}
	return r
}

// A report counts the rows of senders up to these limits.
const (
	reportSenders     = 10_000
	reportSenderBytes = 4 << 20
)

// countSenders returns nil if the entity has no rows of senders, or if they cannot be read.
func (o operator) countSenders() *keeper.Senders {
	if !o.batches {
		return nil
	}
	from := []byte(keeper.SenderPrefix)
	q := keeper.Query{From: from, To: []byte{from[0], from[1] + 1}, Limit: reportSenders, Bytes: reportSenderBytes}
	found, err := o.host.Select(q)
	if err != nil || len(found) == 0 {
		return nil
	}
	s, values := &keeper.Senders{Count: len(found)}, 0
	for _, r := range found {
		s.Bytes, values = s.Bytes+len(r.Key)+len(r.Value), values+len(r.Value)
	}
	s.More = len(found) == q.Limit || values >= q.Bytes
	return s
}

// items lists all work: parked work first, then by number.
func (o operator) items() []item {
	items := make([]item, 0, len(o.alarms)+o.outbox.Len())
	for name, a := range o.alarms { // unordered: sorted below
		items = append(items, item{a.Number, a.Retry, func() keeper.Work { return a.Describe(name) }})
	}
	for _, s := range o.outbox.All() {
		items = append(items, item{s.Number, s.Retry, s.Describe})
	}
	rank := func(it item) int {
		if it.retry != nil {
			return 0
		}
		return 1
	}
	slices.SortFunc(items, func(a, b item) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.number, b.number)) })
	return items
}

func (o operator) reportState(r *keeper.Report) {
	if row, err := o.stateRow(); err == nil && len(o.kind.Events) == 0 {
		r.ETag = withEntries(etagOf(row), o.collections.catalog.Mark().Sum)
	}
	if l := o.history.Lineage(); o.hasStateRow() {
		r.Release, r.Written = l.Release, l.Written
	}
	if !o.isNew() && o.remote != nil {
		r.Version = o.serviceState().Version
	} else if !o.isNew() {
		r.Version = o.kind.States.Version
	}
	var stored []byte
	if o.Unreadable() == nil && o.remote != nil {
		stored = o.serviceState().JSON
		r.State = stored
	} else if o.Unreadable() == nil {
		_ = o.protect(func() (err error) { // without JSON, the report has the text
			stored, err = o.kind.Encode(o.state)
			if err != nil {
				return err
			}
			b, err := codec.JSON(nil, o.state)
			if err == nil && len(b) < reportState {
				r.State = b
			}
			return err
		})
	} else if row, err := o.readStateRow(); err == nil {
		_, stored, _ = rows.ParseVersioned(row)
	}
	r.StateBytes = len(stored)
	if r.State == nil && len(stored) > 0 {
		r.StateText = wire.Diagnose(stored, reportText)
	}
}
