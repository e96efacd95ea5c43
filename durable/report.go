package durable

import (
	"cmp"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// Limits of a report, which has to fit into a reply.
const (
	reportState   = 2 << 20
	reportText    = 64 << 10
	reportMessage = 200
	reportWork    = 1 << 20 // bytes of all work
)

// item is work that a report may list. Describing it is expensive, so that is left until the list is cut.
type item struct {
	number   uint64
	retry    *retry
	describe func() keeper.Work
}

func (o operator) report(op keeper.Op) keeper.Report {
	exists := !o.isNew() || o.meta.Over < o.meta.Event
	r := keeper.Report{Kind: o.kind.name, Exists: exists, Stuck: o.Stuck(), Work: []keeper.Work{}}
	if err := o.Unreadable(); err != nil {
		r.Exists, r.Unreadable = true, errorText(err)
	}
	if r.Exists && op != keeper.Stuck {
		o.reportState(&r)
	}
	if c := &o.collections; c.catalog != nil && op != keeper.Stuck {
		r.Collections = c.catalog.Sizes
		if busy := cmp.Or(c.failure, c.catalog.Busy()); busy != nil && !c.stepNow {
			r.Busy = errorText(busy)
		}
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
		items = slices.DeleteFunc(items, func(it item) bool { return !it.retry.stuck() })
	}
	size := 0
	for _, it := range items[:min(len(items), keeper.MaxWork)] {
		w := it.describe()
		w.Number = it.number
		if it.retry != nil {
			w.Tries, w.Since, w.Error = it.retry.Tries, timeOf(it.retry.Since), it.retry.Error
		}
		size += len(w.To) + len(w.Message) + len(w.Error)
		if size > reportWork {
			break
		}
		r.Work = append(r.Work, w)
	}
	return r
}

// items lists all work: parked work first, then by number.
func (o operator) items() []item {
	items := make([]item, 0, len(o.alarms)+o.outbox.len())
	for name, a := range o.alarms { // unordered: sorted below
		items = append(items, item{a.Number, a.Retry, func() keeper.Work { return a.describe(name) }})
	}
	for _, s := range o.outbox.all() {
		items = append(items, item{s.number, s.Retry, s.describe})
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
	if row, err := o.stateRow(); err == nil && len(o.kind.events) == 0 {
		r.ETag = withEntries(etagOf(row), o.collections.catalog.Mark().Sum)
	}
	if l := o.history.current(); o.hasStateRow() {
		r.Release, r.Written = l.release, l.written
	}
	if !o.isNew() && o.remote != nil {
		r.Version = o.serviceState().Version
	} else if !o.isNew() {
		r.Version = o.kind.states.version
	}
	var stored []byte
	if o.Unreadable() == nil && o.remote != nil {
		stored = o.serviceState().JSON
		r.State = stored
	} else if o.Unreadable() == nil {
		_ = o.protect(func() (err error) { // without JSON, the report has the text
			stored, err = o.kind.encode(o.state)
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
		_, stored, _ = openVersioned(row)
	}
	r.StateBytes = len(stored)
	if r.State == nil && len(stored) > 0 {
		r.StateText = diagnose(stored, reportText)
	}
}

func (a *alarm) describe(name string) keeper.Work {
	_, message, _ := openCommand(a.Payload)
	w := keeper.Work{Kind: "alarm", Name: name, Message: preview(message), Status: "waiting", Due: timeOf(a.When)}
	if a.Retry != nil {
		w.Status, w.Due = "parked", timeOf(a.next)
	}
	return w
}

func (s *sending) describe() keeper.Work {
	name, message, _ := openCommand(s.Payload)
	w := keeper.Work{Kind: "effect", Name: name, Message: preview(message), Status: "waiting", Due: timeOf(s.next)}
	if s.Effect == "" {
		w.Kind, w.To = "send", string(s.Type)+"/"+s.ID
		if !utf8.ValidString(w.To) { // JSON would lose bytes. The slash is encoded too, which marks this form.
			w.To = url.PathEscape(w.To)
		}
	}
	if s.Answer != nil {
		_, result, _ := openCommand(s.Answer.command(s.Then))
		w.Kind, w.Name, w.Message = "answer", s.Then, preview(result)
	}
	switch {
	case s.Skip && s.Answer == nil:
		w.Status = "skipping"
	case s.running, s.Detached != nil:
		w.Status, w.Due = "running", time.Time{}
	case s.Retry != nil:
		w.Status = "parked"
	}
	return w
}

func preview(payload []byte) string {
	if len(payload) == 0 {
		return ""
	}
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		return shorten(string(payload[1:]), reportMessage)
	}
	return diagnose(payload[1:], reportMessage)
}

// diagnose shows the beginning of a CBOR value.
func diagnose(b []byte, limit int) string {
	text, err := cbor.Diagnose(b)
	if err != nil {
		text += " (" + err.Error() + ")"
	}
	return shorten(text, limit)
}

// timeOf returns the zero time for 0.
func timeOf(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}
