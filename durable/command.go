package durable

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// None is the message of a command that needs none, and the answer of one that has none to give.
type None struct{}

// Type names a [[type]] of node.toml whose entities keep an S.
type Type[S any] sharding.TypeName

// Ref names an entity of the type.
func (t Type[S]) Ref(id string) Ref[S] { return Ref[S]{Type: sharding.TypeName(t), ID: id} }

// Ref names an entity that keeps an S. It is plain data: it can be part of a state, and a key of a map.
type Ref[S any] struct {
	Type sharding.TypeName `json:"type"`
	ID   string            `json:"id"`
}

// Command is something that an entity with state S can be asked to do, by its name: with an M, and it answers with an
// R. A Kind says with On or Read what it does then. Over HTTP the same command is {"NAME": M}.
type Command[S, M, R any] struct{ Name string }

// Ask sends the command and waits for its answer. The system is a node, a Turn, or a durabletest.System.
//
// Within a Turn the question leaves at once, and what it does elsewhere stands even if the turn fails. Use Send for
// what must happen exactly when the turn succeeds.
func (c Command[S, M, R]) Ask(ctx context.Context, s sharding.System, to Ref[S], m M) (R, error) {
	var none R
	payload, err := wire.EncodeCommand(c.Name, m)
	if err != nil {
		return none, err
	}
	reply, err := s.AskEntity(ctx, to.Type, to.ID, payload)
	if err != nil {
		return none, refusalIn(err)
	}
	return decodeReply[R](reply)
}

// Tell sends the command and forgets it. It arrives at most once. In a Turn it leaves when the turn has succeeded and
// is durable.
func (c Command[S, M, R]) Tell(s sharding.System, to Ref[S], m M) error {
	payload, err := encodeFrom(s, c.Name, m)
	if err != nil {
		return err
	}
	return s.TellEntity(to.Type, to.ID, payload)
}

// Send commits the command with the changes of the turn, and retries it until the receiver applies or refuses it. The
// receiver does so exactly once, and in the order of this entity's Sends to it. The answer comes back as the command
// then, which may be nil. An invalid receiver fails the turn.
func (c Command[S, M, R]) Send(t *Turn, to Ref[S], m M, then Answer[R]) {
	payload, err := encodeFrom(t, c.Name, m)
	t.work.Send(&delivery.Item{Type: to.Type, ID: to.ID, Payload: payload, Then: nameOf(then)}, err)
}

// At has the command come to this entity itself at a time, or as soon as possible after it, with the entity's other
// changes. There is one such alarm for each command: setting it again replaces it. A time after the year 2262 means
// never.
func (c Command[S, M, R]) At(t *Turn, when time.Time, m M) {
	payload, err := encodeFrom(t, c.Name, m)
	t.work.SetAlarm(c.Name, "", &program.Alarm{When: rows.Nanos(when), Payload: payload}, err)
}

// Cancel takes the command's alarm away.
func (c Command[S, M, R]) Cancel(t *Turn) { t.work.SetAlarm(c.Name, "", nil, nil) }

// AtFor is At with one alarm for each item, named as in "remind:7". An entity has at most 1000 alarms.
func (c Command[S, M, R]) AtFor(t *Turn, item string, when time.Time, m M) {
	payload, err := encodeFrom(t, c.Name, m)
	t.work.PerItem = true
	if !isName(c.Name + ":" + item) {
		err = fmt.Errorf("the alarm %s and its item must be at most 200 bytes of UTF-8", c.Name)
	}
	t.work.SetAlarm(c.Name, ":"+item, &program.Alarm{When: rows.Nanos(when), Payload: payload}, err)
}

// CancelFor cancels the alarm that AtFor has set for an item.
func (c Command[S, M, R]) CancelFor(t *Turn, item string) {
	t.work.SetAlarm(c.Name, ":"+item, nil, nil)
}

// takes has only those commands be an Answer[R] whose message is a Result[R].
func (c Command[S, M, R]) takes(M) string { return c.Name }

// Answer is a command that takes the answer to something that was sent: its message is a Result[R].
type Answer[R any] interface{ takes(Result[R]) string }

func nameOf[R any](then Answer[R]) string {
	if then == nil {
		return ""
	}
	return then.takes(Result[R]{})
}

// Result is the answer to something that was sent: a value, or the reason for which it was refused.
type Result[R any] struct {
	Value   R      `json:"value"`
	Refused *Error `json:"refused,omitempty"`
}

// Err gives the refusal as an error, nil where there is none.
func (r Result[R]) Err() error {
	if r.Refused == nil {
		return nil
	}
	return r.Refused
}

// Effect is something outside of Drover that an entity can have done: a payment, a mail. A Kind says with Outside how.
type Effect[A, R any] struct{ Name string }

// Start keeps the effect with the changes of the turn and does it then, again and again until it ends without an error
// or with an *Error. How it ended comes back as the command then, which may be nil.
func (e Effect[A, R]) Start(t *Turn, a A, then Answer[R]) {
	payload, err := encodeFrom(t, e.Name, a)
	t.work.Send(&delivery.Item{Effect: e.Name, Payload: payload, Then: nameOf(then)}, err)
}

// WithKey names the request that is sent with the context. An entity that has done it already answers with its first
// answer, so a request whose outcome is unknown can safely be sent again, under the same key.
func WithKey(ctx context.Context, key string) context.Context {
	sum := sha256.Sum256([]byte(key))
	return sharding.WithCommand(ctx, sharding.Incarnation(sum[:16]), 1)
}

// MarshalCBOR writes none as a null. An empty map could be the message of a command that takes one.
func (None) MarshalCBOR() ([]byte, error) { return []byte{0xf6}, nil }

// UnmarshalCBOR takes what people write where there is nothing to say: null, true, or an empty map.
func (*None) UnmarshalCBOR(b []byte) error { return nothing(b, "\xf6", "\xf5", "\xa0") }

// UnmarshalJSON does the same for JSON.
func (*None) UnmarshalJSON(b []byte) error { return nothing(bytes.TrimSpace(b), "null", "true", "{}") }

func nothing(b []byte, allowed ...string) error {
	if slices.Contains(allowed, string(b)) {
		return nil
	}
	return fmt.Errorf("the command takes no message: send {}")
}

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
	// RetryDelay is the wait after the first failure, from 1 ms to an hour; 0 means 100 ms. It doubles up to a minute.
	RetryDelay time.Duration
}

// StartWith is Start with options.
func (e Effect[A, R]) StartWith(t *Turn, a A, then Answer[R], o EffectOptions) {
	e.Start(t, a, then)
	setOptions(t.work, o)
}

// SendWith is Send with a value that comes back through Turn.AnswerContext; see EffectOptions.Context.
func (c Command[S, M, R]) SendWith(t *Turn, to Ref[S], m M, then Answer[R], context any) {
	c.Send(t, to, m, then)
	setOptions(t.work, EffectOptions{Context: context})
}

// AnswerContext decodes the context of the Send or effect that this turn answers, as json.Unmarshal does. If there is
// none, it leaves into unchanged.
func (t *Turn) AnswerContext(into any) error {
	if t.work.AnswerContext == nil {
		return nil
	}
	return json.Unmarshal(t.work.AnswerContext, into)
}

// CancelEffect ends the unfinished effects that earlier turns have started with an ID. Their answer is the refusal
// "cancelled". A running attempt's context ends, but it may have done its work.
func (t *Turn) CancelEffect(id string) {
	if !isName(id) {
		t.work.Fail(errEffectID)
	}
	t.work.Cancels = append(t.work.Cancels, id)
}

// Attempt returns the number, from 1, of the attempt that an effect's context belongs to.
func Attempt(ctx context.Context) int { return contract.AttemptOf(ctx).Number }

// RetryAfter returns an error with which an effect fails its attempt, and delays the next by at least wait, up to an
// hour. Use it to pass on a Retry-After header.
func RetryAfter(wait time.Duration, text string) error {
	return &contract.RetryError{After: min(max(wait.Milliseconds(), 0), contract.MaxRetryDelay), Text: text}
}

var errEffectID = errors.New("the ID of an effect must be 1 to 200 bytes of UTF-8")

func isName(s string) bool { return s != "" && len(s) <= contract.MaxName && utf8.ValidString(s) }

// setOptions applies options to the latest Send or effect.
func setOptions(w *program.Work, o EffectOptions) {
	f := contract.Effect{ID: o.ID, Timeout: (o.Timeout + time.Millisecond - 1).Milliseconds(), Attempts: o.Attempts}
	f.RetryDelay = (o.RetryDelay + time.Millisecond - 1).Milliseconds()
	if o.LogAfter != nil {
		f.Log = (&contract.LogRange{After: min(*o.LogAfter, contract.MaxPosition)})
		if w.NextPosition == 0 {
			w.Fail(program.ErrNoLogs)
		}
	}
	var err error
	if o.Context != nil {
		f.Context, err = wire.CheckedJSON(&o.Context)
	}
	switch {
	case err != nil:
		w.Fail(fmt.Errorf("the context cannot be encoded: %w", err))
	case len(f.Context) > contract.MaxContext:
		w.Fail(errors.New("a context has at most 16 KiB: keep the rest in the state"))
	case o.ID != "" && !isName(o.ID):
		w.Fail(errEffectID)
	case o.Timeout < 0 || o.Timeout > contract.MaxTimeout*time.Millisecond:
		w.Fail(errors.New("the timeout of an effect must be from 0 to an hour"))
	case o.RetryDelay < 0 || o.RetryDelay > contract.MaxRetryDelay*time.Millisecond:
		w.Fail(errors.New("the retry delay of an effect must be from 0 to an hour"))
	case o.Attempts < 0 || o.Attempts > contract.MaxAttempts:
		w.Fail(fmt.Errorf("the attempts of an effect must be from 0 to %d", contract.MaxAttempts))
	}
	w.Sends[len(w.Sends)-1].Options = delivery.OptionsOf(f)
}
