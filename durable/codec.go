package durable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/jsonvalue"
)

// This file converts between a program's Go values and the bytes that are stored or sent.
// A value that would not read back equal is refused.

// encodeValue returns an error that wraps nothing. A marshaler may return an *Error, but a value that cannot be
// encoded is a failure that a later release may correct, so an alarm or a Send that causes it must be retried.
func encodeValue(pointer any, m codec.Mode) ([]byte, error) {
	b, err := codec.Of(reflect.TypeOf(pointer).Elem()).Encode(nil, pointer, m)
	return b, textOnly(err)
}

// decodeJSON returns a pointer to the value, even with an error.
func decodeJSON[T any](text []byte) (any, error) {
	v, err := jsonvalue.Decode[T](text)
	return &v, err
}

func textOnly(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(err.Error())
}

func codecsOf[M, R any]() sharding.Codecs[M, R] {
	return sharding.Codecs[M, R]{Messages: codec.Durable[M]{}, Replies: codec.Durable[R]{}}
}

func encodeMessage[M any](name string, m M) ([]byte, error) {
	body, err := encodeValue(&m, codec.Message)
	if err != nil {
		return nil, fmt.Errorf("the message of %s cannot be encoded: %w", name, err)
	}
	return command(name, body), nil
}

func decodeReply[R any](reply []byte) (r R, err error) {
	if keeper.HasFormat(reply, sharding.FormatJSON) { // from a service
		r, err = jsonvalue.Decode[R](reply[1:])
	} else {
		r, err = codecsOf[None, R]().DecodeReply(reply)
	}
	if err != nil {
		// The error is told as text alone: an ErrBadMessage would say that the command was not begun.
		err = fmt.Errorf("the entity has handled the command, but its answer is no %T: %s", r, err.Error())
	}
	return r, err
}

func typed[S, M, R any](do func(*S, *Turn, M) (R, error)) handlerFunc {
	codecs := codecsOf[M, R]()
	return func(ctx context.Context, w *work, state any, payload []byte) ([]byte, error) {
		m, format, err := codecs.DecodeMessage(payload)
		if err == nil && w.queued {
			err = checkNotRenamed[M](payload)
		}
		if err != nil {
			return nil, adapt(err)
		}
		r, err := do(state.(*S), &Turn{Context: ctx, on: w}, m)
		if checked(err) != nil {
			return nil, adapt(err)
		}
		reply, err := codecs.EncodeReply(format, r)
		if err != nil && (w.noReply || !w.entity.IsAsk()) { // nobody receives it
			return nil, nil
		}
		return reply, textOnly(err)
	}
}

func typedEffect[A, R any](do func(context.Context, string, A) (R, error)) effectFunc {
	codecs := codecsOf[A, R]()
	return func(ctx context.Context, key string, payload []byte) ([]byte, error) {
		_, message, err := openCommand(payload)
		if err != nil {
			return nil, err
		}
		a, format, err := codecs.DecodeMessage(message)
		if err == nil {
			err = checkNotRenamed[A](message)
		}
		if err != nil {
			return nil, adapt(err)
		}
		r, err := do(ctx, key, a)
		if checked(err) != nil {
			return nil, adapt(err)
		}
		result, err := codecs.EncodeReply(format, r)
		if err == nil && format == sharding.FormatJSON { // in a service
			err = codec.VerifyJSON(&r, result[1:])
		}
		if err != nil {
			return nil, badResult(textOnly(err))
		}
		return result, nil
	}
}

func badResult(cause error) *refusalError {
	r := contract.BadResult(cause)
	return newRefusal(r.Code, r.Text)
}

type effectFunc = func(ctx context.Context, key string, payload []byte) ([]byte, error)

// image is a state as it is kept, in the present version.
type image struct {
	all   []byte // nil: nothing is kept
	known []byte // what this program writes for it; all may have more
}

// encode returns the encoding of a state, to compare it with another one. It fails for a state that cannot be stored,
// since that may differ from another with the same bytes. Two such states occur without ever being stored, and are
// encoded all the same: the zero state, and one that was built by replaying events.
func (k *kind) encode(s any) ([]byte, error) {
	b, err := encodeValue(s, codec.Stored)
	if err != nil && (len(k.events) > 0 || isZero(s)) {
		return encodeValue(s, codec.Unchecked)
	}
	return b, err
}

func isZero(state any) bool { return reflect.ValueOf(state).Elem().IsZero() }

// stateLimit returns the most bytes that the next state may have. One that an upgrade has taken above maxState may
// still shrink.
func (e *entity) stateLimit() int { return max(maxState, len(e.kept.all)) }

// look compares the state with what is kept, and has it kept if it has changed. The checks are part of encoding and
// run even if the bytes turn out to be the same, since a change to a field that would be lost leaves them as they
// were.
func (e *entity) look(w *work) (changed bool, err error) {
	now, err := encodeValue(e.state, codec.Stored)
	unwritten := e.isNew() && len(w.events) == 0
	switch {
	case err != nil && unwritten && isZero(e.state):
		return false, nil
	case err != nil:
	case bytes.Equal(now, e.kept.known), unwritten && bytes.Equal(now, e.kind.empty):
		return false, nil
	default:
		var all []byte
		all, err = withUnknownFields(e.kind.states.is, e.kept, now, e.meta.Whole != 0)
		if err != nil {
			break
		}
		if most := e.stateLimit(); len(all) > most {
			return false, refuseLargeState(w, len(all), most)
		}
		e.kept = image{all: all, known: now}
		return true, nil
	}
	return false, fmt.Errorf("the state of %s/%s cannot be kept: %w", w.entity.Type(), w.entity.ID(), err)
}
