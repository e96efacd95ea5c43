// Package conformance is the conformance service in Go. sdk/conformance/README.md specifies it.
package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/sharding"
)

// Release is the release that the service must report.
const Release = "1"

type state struct {
	Count int64 `json:"count"`
	Notes notes `json:"notes"`
}

type stateV1 struct {
	N int64 `json:"n"`
}

type notes []string

// MarshalJSON writes [] instead of null, as the other languages do.
func (n notes) MarshalJSON() ([]byte, error) { return json.Marshal(append([]string{}, n...)) }

type info struct {
	ID    string         `json:"id"`
	Now   int64          `json:"now"`
	Key   string         `json:"key"`
	Epoch sharding.Epoch `json:"epoch"`
	New   bool           `json:"new"`
}

type (
	anything = json.RawMessage
	null     = *struct{}
	turn     = durable.Turn
)

const other = durable.Type[state]("other")

var (
	add    = durable.Command[state, int64, int64]{Name: "add"}
	ring   = durable.Command[state, int64, null]{Name: "ring"}
	sent   = durable.Command[state, durable.Result[int64], null]{Name: "sent"}
	charge = durable.Effect[int64, int64]{Name: "charge"}
	recall = durable.Effect[int64, int64]{Name: "recall"}

	errNo = &durable.Error{Code: "no", Text: "refused"}
)

// Kind returns the service.
func Kind() sharding.Kind {
	var waiting atomic.Int64
	return durable.New("conformance", durable.Options[state]{Version: 2},
		durable.From[state](1, func(old stateV1) state { return state{Count: old.N} }),
		durable.On(add, func(s *state, _ *turn, n int64) (int64, error) { s.Count += n; return s.Count, nil }),
		durable.Read(durable.Command[state, anything, int64]{Name: "get"},
			func(s *state, _ *turn, _ anything) (int64, error) { return s.Count, nil }),
		durable.On(durable.Command[state, string, int]{Name: "note"}, note),
		durable.On(durable.Command[state, anything, info]{Name: "info"}, describeTurn),
		durable.On(durable.Command[state, anything, string]{Name: "stamp"},
			func(_ *state, t *turn, _ anything) (string, error) { return t.TurnID(), nil }),
		durable.Outside[state](durable.Effect[int64, null]{Name: "later"},
			func(_ context.Context, _ string, ms int64) (null, error) {
				return nil, durable.RetryAfter(time.Duration(ms)*time.Millisecond, "busy")
			}),
		durable.Migrate(moveNotes),
		durable.FromEntry[state](cards, upgradeCard),
		durable.On(durable.Command[state, []operation, []any]{Name: "entries"}, operate),
		durable.Read(durable.Command[state, []operation, []any]{Name: "peek"}, operate),
		on("refuse", func(s *state, _ *turn, _ anything) error { s.Count++; return errNo }),
		on("keep", func(s *state, _ *turn, _ anything) error { s.Count++; return durable.Keep(errNo) }),
		on("fail", fail),
		on("plan", plan),
		on("arm", func(_ *state, t *turn, ms int64) error { ring.At(t, time.UnixMilli(ms), 7); return nil }),
		on("disarm", func(_ *state, t *turn, _ anything) error { ring.Cancel(t); return nil }),
		on("send", func(_ *state, t *turn, id string) error { add.Send(t, other.Ref(id), 1, sent); return nil }),
		on("tell", func(_ *state, t *turn, id string) error { return add.Tell(t, other.Ref(id), 1) }),
		on("charge", func(_ *state, t *turn, n int64) error { charge.Start(t, n, sent); return nil }),
		on("delete", func(_ *state, t *turn, _ anything) error { t.Delete(); return nil }),
		durable.On(durable.Command[state, string, uint64]{Name: "post"},
			func(_ *state, t *turn, text string) (uint64, error) { return t.Append(text), nil }),
		on("unpost", func(_ *state, t *turn, _ anything) error { t.Append("lost"); return errNo }),
		durable.On(durable.Command[state, uint64, uint64]{Name: "trim"},
			func(_ *state, t *turn, last uint64) (uint64, error) { t.Trim(last); return t.NextPosition(), nil }),
		on("recall", func(_ *state, t *turn, after uint64) error {
			recall.StartWith(t, 0, sent, durable.EffectOptions{LogAfter: &after})
			return nil
		}),
		durable.Outside[state](durable.Effect[anything, []durable.Entry]{Name: "recall"},
			func(ctx context.Context, _ string, _ anything) ([]durable.Entry, error) {
				return durable.EffectLog(ctx)
			}),
		durable.Internal(ring, func(s *state, _ *turn, n int64) (null, error) { s.Count += n; return nil, nil }),
		durable.On(sent, takeAnswer),
		durable.Outside[state](charge, double),
		durable.Outside[state](durable.Effect[anything, int]{Name: "attempt"},
			func(ctx context.Context, _ string, _ anything) (int, error) { return durable.Attempt(ctx), nil }),
		durable.Outside[state](durable.Effect[anything, null]{Name: "wait"},
			func(ctx context.Context, _ string, _ anything) (null, error) {
				waiting.Add(1)
				defer waiting.Add(-1)
				<-ctx.Done()
				return nil, ctx.Err()
			}),
		durable.Outside[state](durable.Effect[anything, int64]{Name: "waiting"},
			func(context.Context, string, anything) (int64, error) { return waiting.Load(), nil }),
		durable.Outside[state](durable.Effect[anything, float64]{Name: "nan"},
			func(context.Context, string, anything) (float64, error) { return math.NaN(), nil }),
	)
}

// on adds a command that replies with null.
func on[M any](name string, do func(*state, *turn, M) error) durable.Part[state] {
	return durable.On(durable.Command[state, M, null]{Name: name},
		func(s *state, t *turn, m M) (null, error) { return nil, do(s, t, m) })
}

func note(s *state, _ *turn, text string) (int, error) {
	s.Notes = append(s.Notes, text)
	return len(s.Notes), nil
}

func describeTurn(_ *state, t *turn, _ anything) (info, error) {
	return info{ID: t.ID(), Now: t.Now().UnixMilli(), Key: t.Key(), Epoch: t.Epoch(), New: t.New()}, nil
}

func fail(s *state, t *turn, _ anything) error {
	s.Count++
	s.Notes = append(s.Notes, "lost")
	return errors.Join(add.Tell(t, other.Ref("lost"), 1), errors.New("boom"))
}

func plan(_ *state, t *turn, _ anything) error {
	ring.AtFor(t, "7", time.UnixMilli(5), 7)
	ring.CancelFor(t, "8")
	add.SendWith(t, other.Ref("b"), 1, sent, "s")
	t.CancelEffect("old")
	charge.StartWith(t, 1, sent, durable.EffectOptions{ID: "new", Timeout: 2 * time.Second, Attempts: 3, Context: "e"})
	charge.StartWith(t, 2, sent, durable.EffectOptions{RetryDelay: 1500 * time.Millisecond})
	return nil
}

func takeAnswer(s *state, t *turn, r durable.Result[int64]) (null, error) {
	var note string
	if err := t.AnswerContext(&note); err != nil {
		return nil, err
	} else if note != "" {
		s.Notes = append(s.Notes, note)
	}
	if s.Count += r.Value; r.Refused != nil {
		s.Notes = append(s.Notes, r.Refused.Code)
	}
	return nil, nil
}

func double(_ context.Context, _ string, n int64) (int64, error) {
	switch {
	case n == 0:
		return 0, &durable.Error{Code: "zero", Text: "nothing to charge"}
	case n < 0:
		return 0, errors.New("the amount is negative")
	}
	return 2 * n, nil
}
