package durable

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// Options shapes a kind. Zero values are the defaults.
type Options[S any] struct {
	// Version is that of the type S. It grows by one when what was kept no longer fits, and From says how an older
	// state becomes a newer one. Default 1.
	Version int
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
	defaultRetryFor      = time.Hour
	defaultEffectTimeout = time.Minute
	defaultIdleAfter     = 10 * time.Minute
)

// kind is what New makes of its parts. It and the entities hold a state as an any, which is always a *S: as generic
// code, the whole state machine would be compiled again for each type of state.
type kind struct {
	name     string
	states   chain
	retryFor time.Duration
	tryFor   time.Duration // an effect
	history  uint64
	commands map[string]handler
	events   map[string]*event
	effects  map[string]effectFunc
	empty    []byte // the state of a new entity
	schema   schema // of S
	fromJSON func([]byte) (state any, err error)
	service  bool                                                         // S is keeper.ServiceState: a service runs its commands
	migrate  func(ctx context.Context, w *work, state any) (changed bool) // may be nil
	hints    collection.Hints                                             // of a service
}

// handler does a command: it takes a payload and gives one, in the same format.
type handler struct {
	reads  bool
	least  cause          // that it needs
	direct *directChanges // nil if it only reads
	do     handlerFunc
}

// handlerFunc runs a command on a state. It takes the message as a payload, and returns the reply in the same format.
type handlerFunc = func(ctx context.Context, w *work, state any, message []byte) ([]byte, error)

// kindOf lets the compiler check that the parts of a kind agree on its state.
type kindOf[S any] struct{ kind kind }

// Part is a part of a kind: what On, Read, Internal, Apply, Outside, From, FromEvent and Migrate give.
type Part[S any] func(*kindOf[S]) error

// New makes a kind of entities whose state is an S. It panics if the parts do not fit together, or if S cannot be kept
// whole: a program that starts has no such mistake.
func New[S any](name string, o Options[S], parts ...Part[S]) sharding.Kind {
	k, err := newKind(name, o, parts)
	if err != nil {
		panic(fmt.Sprintf("durable.New(%q): %v", name, err))
	}
	create := func() sharding.Keeper { return newKeeper(k) }
	return sharding.NewKeeperKind(name, create, sharding.KeeperOptions{
		IdleAfter: max(cmp.Or(o.IdleAfter, defaultIdleAfter), 0),
		MaxLive:   o.MaxLive,
	})
}

func newKind[S any](name string, o Options[S], parts []Part[S]) (*kind, error) {
	k := &kindOf[S]{kind{
		name:     name,
		states:   chain{what: "the state", part: "From", version: max(o.Version, 1), is: reflect.TypeFor[S]()},
		retryFor: cmp.Or(max(o.RetryFor, 0), defaultRetryFor),
		tryFor:   cmp.Or(max(o.EffectTimeout, 0), defaultEffectTimeout),
		history:  uint64(max(o.History, 0)),
		commands: map[string]handler{},
		events:   map[string]*event{},
		effects:  map[string]effectFunc{},
		fromJSON: decodeJSON[S],
	}}
	if err := codec.For[S]().Storable(); err != nil {
		return nil, err
	}
	for _, add := range parts {
		if err := add(k); err != nil {
			return nil, err
		}
	}
	return &k.kind, k.kind.finish()
}

// newState returns the zero state.
func (k *kind) newState() any { return reflect.New(k.states.is).Interface() }

// named adds a part under its name, once.
func named[V any](what string, all map[string]V, name string, v V) error {
	if name == "" || len(name) > maxName {
		return fmt.Errorf("%s has a name of %d characters: want 1 to %d", what, len(name), maxName)
	}
	if _, twice := all[name]; twice {
		return fmt.Errorf("%s %q is there twice", what, name)
	}
	all[name] = v
	return nil
}

// On says what a command does. The function may change the state, and send things through the Turn. All of that counts
// only if it returns no error.
//
// A command that takes a Result comes only as the answer to something that the entity has sent or started. Nobody else
// can send it. Internal does the same for other commands.
func On[S, M, R any](c Command[S, M, R], do func(s *S, t *Turn, m M) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		h := handler{least: least[M](bySender), direct: &directChanges{}, do: typed(do)}
		return named("the command", k.kind.commands, c.Name, h)
	}
}

// Read says what a command answers that changes nothing. The state need not be compared then, which takes long where
// it is large. What the function changes all the same is undefined; the test kit finds it.
func Read[S, M, R any](c Command[S, M, R], do func(s *S, t *Turn, m M) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		h := handler{reads: true, least: least[M](bySender), do: typed(do)}
		return named("the command", k.kind.commands, c.Name, h)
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
		return named("the effect", k.kind.effects, e.Name, typedEffect(do))
	}
}

// finish checks a kind to which all handlers have been added, and derives its remaining fields.
func (k *kind) finish() error {
	_, k.service = k.newState().(*keeper.ServiceState)
	if k.open() == "" && !k.service {
		return fmt.Errorf("it has no command that others may send: add durable.On")
	}
	if k.migrate != nil && len(k.events) > 0 {
		return errCollectionsOfEvents
	}
	if err := cmp.Or(k.states.check(), k.checkEvents(), k.addHistory()); err != nil {
		return err
	}
	k.schema = schemaOf(k.states.version, codec.Of(k.states.is))
	var err error
	k.empty, err = k.encode(k.newState())
	return err
}
