package sharding

import (
	"context"
	"errors"
	"fmt"
)

// What an Ask can end in, besides a reply, the entity's own error (*EntityError) and the context's.
var (
	// ErrUnavailable: the message was surely not delivered; it may be sent again.
	ErrUnavailable = errors.New("unavailable")
	// ErrOverloaded is ErrUnavailable from a node that has more work than it can start in time. A retry should wait.
	ErrOverloaded = fmt.Errorf("%w: overloaded", ErrUnavailable)
	// ErrGone: the node that had the message was given up before it answered, and nobody knows how far it came.
	// errors.Is finds context.Canceled in it too, as in other errors of asks that ended before their time without an
	// outcome.
	ErrGone error = goneError{}
	// ErrNoType: no node of the cluster hosts the type.
	ErrNoType = errors.New("nobody hosts this type")
)

// EntityError is an error that the entity answered with. Code is set where it is a refusal that has one.
type EntityError struct{ Text, Code string }

// Error gives the entity's text.
func (e *EntityError) Error() string { return e.Text }

// System sends messages to entities by type and id; a node is one. Payloads begin with a Format.
type System interface {
	// AskEntity sends a message and waits for its answer. Without a deadline of ctx it waits 30 s.
	AskEntity(ctx context.Context, t TypeName, id string, payload []byte) (reply []byte, err error)
	// TellEntity sends a message: at most once, in order with this node's other
	// messages to the entity. An error says that it surely was not sent.
	TellEntity(t TypeName, id string, payload []byte) error
	// StartEntity places the entity's shard and starts the entity.
	StartEntity(ctx context.Context, t TypeName, id string) error
}

// Region sends messages of one type to the entities that the messages name.
type Region[M, R any] struct {
	system  System
	name    TypeName
	codecs  *coding[M, R]
	extract func(M) string
}

// RegionOf gives a ref to all entities of a type. extractEntityID takes the id from a message;
// it may be nil where only Entity is used. The codecs must be the kind's; nil is CBOR.
func RegionOf[M, R any](s System, t TypeName, extractEntityID func(M) string, o Options[M, R]) Region[M, R] {
	return Region[M, R]{
		system:  s,
		name:    t,
		extract: extractEntityID,
		codecs:  newCoding(o),
	}
}

// Entity gives a ref to one entity, at once and without a look-up. It survives moves.
func (r Region[M, R]) Entity(id string) Ref[M, R] { return Ref[M, R]{region: r, id: id} }

// Ask sends a message to the entity that it names.
func (r Region[M, R]) Ask(ctx context.Context, m M) (R, error) {
	id, err := r.idOf(m)
	if err != nil {
		var zero R
		return zero, err
	}
	return r.Entity(id).Ask(ctx, m)
}

// Tell sends a message to the entity that it names, and forgets it.
func (r Region[M, R]) Tell(m M) error {
	id, err := r.idOf(m)
	if err != nil {
		return err
	}
	return r.Entity(id).Tell(m)
}

func (r Region[M, R]) idOf(m M) (string, error) {
	if r.extract == nil {
		return "", fmt.Errorf("the region ref of %s has no extractEntityID: send through Entity(id)", r.name)
	}
	id := r.extract(m)
	return id, CheckEntityID(id)
}

// Ref is bound to one entity.
type Ref[M, R any] struct {
	region Region[M, R]
	id     string
}

// ID gives the entity's id.
func (e Ref[M, R]) ID() string { return e.id }

type goneError struct{}

func (goneError) Error() string        { return "the node was given up" }
func (goneError) Is(target error) bool { return target == context.Canceled }

// Ask sends a message and waits for the reply. Errors: *EntityError (the entity's own), ErrUnavailable (surely
// not delivered), ErrNoType, ErrBadMessage, ErrEntityID, or ErrGone and the context's (the outcome is unknown).
func (e Ref[M, R]) Ask(ctx context.Context, m M) (R, error) {
	var zero R
	payload, err := e.region.codecs.messageTo(e.id, &m)
	if err != nil {
		return zero, err
	}
	reply, err := e.region.system.AskEntity(ctx, e.region.name, e.id, payload)
	if err != nil {
		return zero, err
	}
	r, err := e.region.codecs.readReply(reply)
	if err != nil {
		// The error is told as text alone: an ErrBadMessage would say that the message was not begun.
		return zero, fmt.Errorf("the entity has handled the message, but its reply is no %T: %s", zero,
			plain(err).Error())
	}
	return r, nil
}

// Tell sends a message and forgets it: at most once, in order with this node's other messages to the entity.
func (e Ref[M, R]) Tell(m M) error {
	payload, err := e.region.codecs.messageTo(e.id, &m)
	if err != nil {
		return err
	}
	return e.region.system.TellEntity(e.region.name, e.id, payload)
}

// Start places the entity's shard and starts the entity.
func (e Ref[M, R]) Start(ctx context.Context) error {
	if err := CheckEntityID(e.id); err != nil {
		return err
	}
	return e.region.system.StartEntity(ctx, e.region.name, e.id)
}
