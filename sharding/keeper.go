package sharding

import (
	"context"
	"time"
)

// Row is one thing that an entity keeps, under a key of its own. A nil value takes it away.
type Row struct{ Key, Value []byte }

// Aside is the first byte of the keys of rows that are not loaded with an entity, as there may be many. It reads them
// when it needs them.
const Aside = 0xff

// Keeper is an entity that keeps state, without its types, as Behavior is one that keeps none. Only package durable
// makes them, and the runtime alone calls them. It calls one method at a time.
//
// A Keeper touches no disk and no network: it gets rows and what has come, and gives an Outcome. The runtime writes the
// rows, and lets nothing of the outcome leave before they are durable.
type Keeper interface {
	// Handle handles what has come.
	Handle(in Incoming) Outcome
	// Due says when the entity next wants to do something; zero: nothing is to be done. open says that something that
	// it has started has not ended: after a restart it is due at once.
	Due() (at time.Time, open bool)
}

// Incoming is what has come for an entity: a message, or the end of something that it had started. Without either it
// is time for something that the entity wanted to do.
type Incoming struct {
	Context Context
	Now     time.Time
	System  System // an ask through it waits until all that the entity has seen is durable
	Payload []byte // of a message
	Ended   *Ended // of something that it had started
}

// Ended is how something ended that an entity had started.
type Ended struct {
	Number uint64
	Reply  []byte
	Err    error
}

// Outcome is what an entity has made of what came. Rows are written together, as one record.
type Outcome struct {
	Reply []byte
	Err   error // instead of a reply
	// Unbegun says that nothing of the message was done, and that it may be sent again. Err says why.
	Unbegun bool
	Rows    []Row
	Tells   []Tell  // leave once the rows are durable, in order
	Start   []Start // likewise
	// Failed is what the entity does by itself and has failed with, for the log.
	Failed *Failure
	// Undelivered are the commands that it has sent, that were refused, and whose answers it does not take.
	Undelivered []Failure
	// Reload has the entity made anew from what it has kept: what it has in memory is worth nothing any more.
	Reload bool
}

// Tell is a message that nobody waits for.
type Tell struct {
	Type    TypeName
	ID      string
	Payload []byte
	Trace   string // an opaque trace context, or empty
}

// Start is something that happens outside of the entity. How it ends comes back as Ended, with its number.
type Start struct {
	Number uint64
	Do     func(ctx context.Context, s System) ([]byte, error)
	// Effect names what is done outside of Drover. That is never done twice at the same time on a node. Empty: it is a
	// message to another entity.
	Effect string
	Within time.Duration // after which the context of an effect ends
}

// Failure is what has become of something that an entity does by itself.
type Failure struct {
	What  string // an effect, a command that it has sent, an alarm, an answer
	Name  string // of the effect or the command
	To    string // the entity to which it was sent, TYPE/ID
	Tries int
	Err   error
	Again time.Duration // until it is tried again; 0: it was refused, and is over
}

// WithCommand names the request that is sent with the context, so that an entity that has done it already answers a
// retry with its first answer. A client numbers its requests.
func WithCommand(ctx context.Context, client Incarnation, seq uint64) context.Context {
	return context.WithValue(ctx, commandKey{}, command{client, seq})
}

// CommandOf gives what WithCommand has set.
func CommandOf(ctx context.Context) (client Incarnation, seq uint64) {
	c, _ := ctx.Value(commandKey{}).(command)
	return c.client, c.seq
}

type commandKey struct{}

type command struct {
	client Incarnation
	seq    uint64
}
