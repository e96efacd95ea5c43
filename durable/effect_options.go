package durable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// EffectOptions are the settings of one effect. They need cluster version 8.
type EffectOptions struct {
	// ID names the effect for Turn.CancelEffect, in at most 200 bytes. Several effects may share one.
	ID string
	// Timeout replaces the kind's timeout for each attempt. It is at most an hour.
	Timeout time.Duration
	// Attempts is the number of failures after which the answer is the refusal "gave-up". 0 means no limit.
	Attempts int
	// Context comes back through Turn.AnswerContext. Its JSON has at most 16 KiB.
	Context any
	// LogAfter, if set, makes EffectLog return the log's entries after this position, up to the last one of this turn.
	// If they have more than 4 MiB, the answer is the refusal "too-large".
	LogAfter *uint64
}

// StartWith is Start with options.
func (e Effect[A, R]) StartWith(t *Turn, a A, then Answer[R], o EffectOptions) {
	e.Start(t, a, then)
	setOptions(t.on, o)
}

// SendWith is Send with a value that comes back through Turn.AnswerContext; see EffectOptions.Context.
func (c Command[S, M, R]) SendWith(t *Turn, to Ref[S], m M, then Answer[R], context any) {
	c.Send(t, to, m, then)
	setOptions(t.on, EffectOptions{Context: context})
}

// AnswerContext decodes the context of the Send or effect that this turn answers, as json.Unmarshal does. If there is
// none, it leaves into unchanged.
func (t *Turn) AnswerContext(into any) error {
	if t.on.context == nil {
		return nil
	}
	return json.Unmarshal(t.on.context, into)
}

// CancelEffect ends the unfinished effects that earlier turns have started with an ID. Their answer is the refusal
// "cancelled". A running attempt's context ends, but it may have done its work.
func (t *Turn) CancelEffect(id string) {
	if !isName(id) {
		t.on.fail(errEffectID)
	}
	t.on.cancels = append(t.on.cancels, id)
}

// Attempt returns the number, from 1, of the attempt that an effect's context belongs to.
func Attempt(ctx context.Context) int { return contract.AttemptOf(ctx).Number }

var (
	errEffectID  = errors.New("the ID of an effect must be 1 to 200 bytes of UTF-8")
	errNoOptions = errors.New("contexts and the options of effects need cluster version 8: run drover cluster upgrade")
)

func isName(s string) bool { return s != "" && len(s) <= contract.MaxName && utf8.ValidString(s) }

// options are the stored EffectOptions of a Send or an effect.
type options struct {
	ID       string `cbor:"0,keyasint,omitempty"`
	Timeout  int64  `cbor:"1,keyasint,omitempty"` // ms
	Attempts int    `cbor:"2,keyasint,omitempty"`
	Context  string `cbor:"3,keyasint,omitempty"` // JSON
	// The positions of the log that an effect gets, both inclusive.
	LogFrom uint64 `cbor:"4,keyasint,omitempty"`
	LogTo   uint64 `cbor:"5,keyasint,omitempty"`
}

// orNil returns nil for options that are not set, so that their row stays as older releases write it.
func (o options) orNil() *options {
	if o == (options{}) {
		return nil
	}
	return &o
}

func (o options) size() int { return len(o.ID) + len(o.Context) }

func (o options) context() json.RawMessage {
	if o.Context == "" {
		return nil
	}
	return json.RawMessage(o.Context)
}

func (s *sending) options() options {
	if s.Options == nil {
		return options{}
	}
	return *s.Options
}

func optionsOf(f contract.Effect) *options {
	o := options{ID: f.ID, Timeout: f.Timeout, Attempts: f.Attempts, Context: string(f.Context)}
	if f.Log != nil {
		o.LogFrom = f.Log.After + 1
	}
	return o.orNil()
}

func (o options) logRange() *contract.LogRange {
	if o.LogFrom == 0 {
		return nil
	}
	return &contract.LogRange{After: o.LogFrom - 1}
}

// setOptions applies options to the latest Send or effect.
func setOptions(w *work, o EffectOptions) {
	f := contract.Effect{ID: o.ID, Timeout: (o.Timeout + time.Millisecond - 1).Milliseconds(), Attempts: o.Attempts}
	if o.LogAfter != nil {
		f.Log = (&contract.LogRange{After: min(*o.LogAfter, contract.MaxPosition)})
		if w.next == 0 {
			w.fail(errNoLogs)
		}
	}
	var err error
	if o.Context != nil {
		f.Context, err = checkedJSON(&o.Context)
	}
	switch {
	case err != nil:
		w.fail(fmt.Errorf("the context cannot be encoded: %w", err))
	case len(f.Context) > contract.MaxContext:
		w.fail(errors.New("a context has at most 16 KiB: keep the rest in the state"))
	case o.ID != "" && !isName(o.ID):
		w.fail(errEffectID)
	case o.Timeout < 0 || o.Timeout > contract.MaxTimeout*time.Millisecond:
		w.fail(errors.New("the timeout of an effect must be from 0 to an hour"))
	case o.Attempts < 0 || o.Attempts > contract.MaxAttempts:
		w.fail(fmt.Errorf("the attempts of an effect must be from 0 to %d", contract.MaxAttempts))
	}
	w.sends[len(w.sends)-1].Options = optionsOf(f)
}

// cancelEffects answers the open effects that have one of the IDs. The answers run in later turns.
func (e *entity) cancelEffects(ids []string, out *output) {
	for _, s := range e.outbox.all() {
		if s.Answer != nil || !slices.Contains(ids, s.options().ID) {
			continue
		}
		e.cancelAttempt(s)
		if s.callback(&e.meta) == "" {
			e.outbox.discard(s, out)
			continue
		}
		e.outbox.answer(s, answer{Refused: (*refusalError)(contract.Cancelled())}, e.batches)
		out.write(s.row())
	}
}

// cancelAttempt ends an effect's attempt on this node, whether it runs or waits for a slot.
func (e *entity) cancelAttempt(s *sending) {
	if s.Effect != "" {
		e.host.CancelAttempt(s.number)
	}
}

// attempt returns the number of an effect's present or next attempt.
func (s *sending) attempt() int {
	if s.Retry == nil {
		return 1
	}
	return s.Retry.Tries - s.NotRun + 1
}

// attemptFailed parks an effect, or gives it up after its last attempt.
func (e *entity) attemptFailed(in *sharding.Incoming, s *sending, err error, out *output) {
	_, notRun := errors.AsType[contract.NotRunError](err)
	if limit := s.options().Attempts; !notRun && limit > 0 && s.attempt() >= limit {
		e.answered(in, s, answer{Refused: (*refusalError)(contract.GaveUp(limit, errorText(err)))}, out)
		return
	}
	if notRun && e.host.Supports(keeper.EffectOptions) {
		s.NotRun++
	}
	e.outbox.park(s, e.failed(s.Retry, s.failure(err), out), out)
}
