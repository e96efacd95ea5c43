package durable

import (
	"bytes"
	"context"
	"fmt"

	"github.com/droverhq/drover/sharding"
)

// This file converts between a program's Go values and the bytes that are stored or sent.

func encodeMessage[M any](name string, m M) ([]byte, error) {
	body, err := sharding.CBOR[M]{}.Encode(m)
	if err != nil {
		return nil, fmt.Errorf("the message of %s cannot be encoded: %w", name, err)
	}
	return command(name, body), nil
}

func decodeReply[R any](reply []byte) (R, error) {
	r, err := sharding.Codecs[None, R]{}.DecodeReply(reply)
	if err != nil {
		// The error is told as text alone: an ErrBadMessage would say that the command was not begun.
		err = fmt.Errorf("the entity has handled the command, but its answer is no %T: %s", r, err.Error())
	}
	return r, err
}

func typed[S, M, R any](do func(*S, *Turn, M) (R, error)) func(*S, *Turn, []byte) ([]byte, error) {
	codecs := sharding.Codecs[M, R]{}
	return func(s *S, t *Turn, payload []byte) ([]byte, error) {
		m, format, err := codecs.DecodeMessage(payload)
		if err != nil {
			return nil, err
		}
		r, err := do(s, t, m)
		if err != nil {
			return nil, err
		}
		return codecs.EncodeReply(format, r)
	}
}

func typedEffect[A, R any](do func(context.Context, string, A) (R, error)) effectFunc {
	codecs := sharding.Codecs[A, R]{}
	return func(ctx context.Context, key string, payload []byte) ([]byte, error) {
		_, message, err := openCommand(payload)
		if err != nil {
			return nil, err
		}
		a, format, err := codecs.DecodeMessage(message)
		if err != nil {
			return nil, err
		}
		r, err := do(ctx, key, a)
		if err != nil {
			return nil, err
		}
		return codecs.EncodeReply(format, r)
	}
}

type effectFunc = func(ctx context.Context, key string, payload []byte) ([]byte, error)

// image is a state as it is kept, in the present version.
type image struct {
	all   []byte // nil: nothing is kept
	known []byte // what this program writes for it; all may have more
}

// decode reads a state of any version that there was.
func (k *kind[S]) decode(kept []byte) (*S, image, error) {
	version, b, err := openVersioned(kept)
	if err != nil {
		return nil, image{}, err
	}
	if b, err = k.states.present(version, b); err != nil {
		return nil, image{}, err
	}
	s, whole, err := read[S](b)
	if err != nil {
		return nil, image{}, fmt.Errorf("%w: if its type has changed, raise Options.Version and add durable.From, or "+
			"run the program that wrote it", err)
	}
	known := b
	if !whole {
		known, err = k.encode(&s)
	}
	return &s, image{all: b, known: known}, err
}

func (k *kind[S]) encode(s *S) ([]byte, error) { return sharding.CBOR[S]{}.Encode(*s) }

// look compares the state with what is kept, and has it kept if it has changed.
func (e *entity[S]) look(w *work) (changed bool, err error) {
	now, err := e.kind.encode(e.state)
	switch {
	case err != nil:
	case bytes.Equal(now, e.kept.known), e.isNew() && len(w.events) == 0 && bytes.Equal(now, e.kind.empty):
		return false, nil
	default:
		var all []byte
		if all, err = merge("state", e.kept.all, e.kept.known, now); err != nil {
			break
		}
		if len(all) > maxState {
			return false, tooLarge(w, "the state", len(all), maxState)
		}
		e.kept = image{all: all, known: now}
		return true, nil
	}
	return false, fmt.Errorf("the state of %s/%s cannot be kept: %w", w.entity.Type(), w.entity.ID(), err)
}
