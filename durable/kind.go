package durable

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// Options shapes a kind. Zero values are the defaults.
type Options[S any] struct {
	// Version is that of the type S. It grows by one when what was kept no longer fits, and From says how an older
	// state becomes a newer one. Default 1.
	Version int
	// MinVersion is the oldest version that the kind reads, so older ones need no From. Raise it once drover entity
	// upgrade has left no older state. Default 1.
	MinVersion int
	// RetryFor is how long the reply to a request with a key is kept. A later retry runs the command again. It does
	// not limit Sends. Default 1 h.
	RetryFor time.Duration
	// EffectTimeout is how long one try of an effect may take. Its context ends then. Once the function has returned,
	// it is tried again with the same key. Default 1 minute.
	EffectTimeout time.Duration
	// IdleAfter takes an entity that had no message for this long out of memory. It loses nothing by that. Default 10
	// minutes; below 0: never.
	IdleAfter time.Duration
	// MaxLive bounds the entities that a node has in memory. Default 0: no bound.
	MaxLive int
	// History is how many events of an entity are kept for the function History, and shown as its log: the latest so
	// many. Default 0: an event goes once the state that includes it is kept.
	History int
}

// The defaults of Options.
const (
	defaultRetryFor  = time.Hour
	defaultIdleAfter = 10 * time.Minute
)

// kindOf lets the compiler check that the parts of a kind agree on its state.
type kindOf[S any] struct{ kind program.Kind }

// Part is a part of a kind: what On, Read, Internal, Apply, Outside, From, FromEvent, FromEntry and Migrate give.
type Part[S any] func(*kindOf[S]) error

// New makes a kind of entities whose state is an S. It panics if the parts do not fit together, or if S cannot be kept
// whole: a program that starts has no such mistake.
func New[S any](name string, o Options[S], parts ...Part[S]) sharding.Kind {
	k, err := newKind(name, o, parts)
	if err != nil {
		panic(fmt.Sprintf("durable.New(%q): %v", name, err))
	}
	create := func() sharding.Keeper { return machine.New(k) }
	return sharding.NewKeeperKind(name, create, sharding.KeeperOptions{
		IdleAfter: max(cmp.Or(o.IdleAfter, defaultIdleAfter), 0),
		MaxLive:   o.MaxLive,
	})
}

func newKind[S any](name string, o Options[S], parts []Part[S]) (*program.Kind, error) {
	states := evolve.Chain{
		Subject: "the state", AddedBy: "From", Version: max(o.Version, 1), Type: reflect.TypeFor[S](),
		MinVersion: o.MinVersion,
	}
	k := &kindOf[S]{program.Kind{
		Name:          name,
		States:        states,
		RetryFor:      cmp.Or(max(o.RetryFor, 0), defaultRetryFor),
		EffectTimeout: cmp.Or(max(o.EffectTimeout, 0), program.DefaultEffectTimeout),
		History:       uint64(max(o.History, 0)),
		Commands:      map[string]program.Handler{},
		Events:        map[string]*program.EventType{},
		Effects:       map[string]program.EffectFunc{},
		EntryUpgrades: map[string]program.EntryUpgrade{},
		FromJSON:      wire.DecodeJSON[S],
	}}
	if err := codec.For[S]().Storable(); err != nil {
		return nil, err
	}
	for _, add := range parts {
		if err := add(k); err != nil {
			return nil, err
		}
	}
	return &k.kind, k.kind.Finish()
}

// On says what a command does. The function may change the state, and send things through the Turn. All of that counts
// only if it returns no error.
//
// A command that takes a Result comes only as the answer to something that the entity has sent or started. Nobody else
// can send it. Internal does the same for other commands.
func On[S, M, R any](c Command[S, M, R], do func(s *S, t *Turn, m M) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		h := program.Handler{MinCause: minCause[M](program.BySender), Direct: &program.DirectChanges{}, Run: typed(do)}
		return program.Register("the command", k.kind.Commands, c.Name, h)
	}
}

// Read says what a command answers that changes nothing. The state need not be compared then, which takes long where
// it is large. What the function changes all the same is undefined; the test kit finds it.
func Read[S, M, R any](c Command[S, M, R], do func(s *S, t *Turn, m M) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		h := program.Handler{ReadOnly: true, MinCause: minCause[M](program.BySender), Run: typed(do)}
		return program.Register("the command", k.kind.Commands, c.Name, h)
	}
}

// Outside says how an effect is done. The function runs outside of the entity, which goes on meanwhile. It runs again,
// with the same key, until it returns no error or an *Error: give the key to the service that it calls, so that the
// service does it once.
//
// The context of a try ends after Options.EffectTimeout, and when the shard leaves the node. So hand it on to whatever
// waits. A function that ignores it is not tried again on its node before it has returned.
func Outside[S, A, R any](e Effect[A, R], do func(ctx context.Context, key string, a A) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		return program.Register("the effect", k.kind.Effects, e.Name, typedEffect(do))
	}
}

// Internal is On for a command that only the entity itself may cause: by an alarm (At), or as an answer. An example is
// one that gives up an order after an hour. It is refused if anybody else sends it.
func Internal[S, M, R any](c Command[S, M, R], do func(s *S, t *Turn, m M) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		h := program.Handler{MinCause: minCause[M](program.ByAlarm), Direct: &program.DirectChanges{}, Run: typed(do)}
		return program.Register("the command", k.kind.Commands, c.Name, h)
	}
}

// minCause returns the least trusted cause that may run a command with an M. One that takes a Result needs an answer.
func minCause[M any](otherwise program.Cause) program.Cause {
	var m M
	if _, is := any(m).(interface{ isResult(M) }); is {
		return program.ByAnswer
	}
	return otherwise
}

// isResult has only a Result[R] be one, and no type that has it as a part.
func (Result[R]) isResult(Result[R]) {}

// From says how a state of an older version becomes one of the next version. What Old does not have is forgotten.
func From[S, Old, Next any](version int, do func(Old) Next) Part[S] {
	return func(k *kindOf[S]) error { return evolve.AddUpgrade(&k.kind.States, version, do) }
}

// FromEvent says how an event of an older version becomes one of the next version. What Old does not have is
// forgotten.
func FromEvent[S, E, Old, Next any](e Event[S, E], version int, do func(Old) Next) Part[S] {
	return func(k *kindOf[S]) error { return evolve.AddUpgrade(&k.kind.EnsureEvent(e.Name).Chain, version, do) }
}
