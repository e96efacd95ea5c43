package durable

import (
	"cmp"
	"context"
	"fmt"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
	"github.com/droverhq/drover/sharding"
)

func codecsOf[M, R any]() sharding.Codecs[M, R] {
	return sharding.Codecs[M, R]{Messages: codec.Durable[M]{}, Replies: codec.Durable[R]{}}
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

func typed[S, M, R any](do func(*S, *Turn, M) (R, error)) program.HandlerFunc {
	codecs := codecsOf[M, R]()
	return func(ctx context.Context, w *program.Work, state any, payload []byte) ([]byte, error) {
		m, format, err := codecs.DecodeMessage(payload)
		if err == nil && w.Queued {
			err = evolve.CheckRenamed[M](payload)
		}
		if err != nil {
			return nil, err
		}
		r, err := do(state.(*S), &Turn{Context: ctx, work: w}, m)
		if checked(err) != nil {
			return nil, err
		}
		reply, err := codecs.EncodeReply(format, r)
		if err != nil && (w.NoReply || !w.Entity.IsAsk()) { // nobody receives it
			return nil, nil
		}
		return reply, wire.TextOnly(err)
	}
}

func typedEffect[A, R any](do func(context.Context, string, A) (R, error)) program.EffectFunc {
	codecs := codecsOf[A, R]()
	return func(ctx context.Context, key string, payload []byte) ([]byte, error) {
		_, message, err := wire.ParseCommand(payload)
		if err != nil {
			return nil, err
		}
		a, format, err := codecs.DecodeMessage(message)
		if err == nil {
			err = evolve.CheckRenamed[A](message)
		}
		if err != nil {
			return nil, err
		}
		r, err := do(ctx, key, a)
		if checked(err) != nil {
			return nil, err
		}
		result, err := codecs.EncodeReply(format, r)
		if err == nil && format == sharding.FormatJSON { // in a service
			err = cmp.Or(codec.CheckZones(&r, result[1:]), codec.VerifyJSON(&r, result[1:]))
		}
		if err != nil {
			return nil, wire.BadResult(wire.TextOnly(err))
		}
		return result, nil
	}
}

// encodeFrom encodes a command that is sent through s: in JSON if s is the turn of a service.
func encodeFrom[M any](s sharding.System, name string, m M) ([]byte, error) {
	if t, ok := s.(*Turn); ok && t.work.InService {
		return wire.EncodeJSONCommand(name, m)
	}
	return wire.EncodeCommand(name, m)
}
