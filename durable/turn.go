package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"time"

	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// Turn is one command at work. It is a context, which ends when the shard leaves the node, and a system to send
// through. It is valid until the command's function returns.
type Turn struct {
	context.Context
	on *work
}

var _ sharding.System = (*Turn)(nil)

// work holds the inputs of one turn, and the changes that its handler stages. Dropping it discards those changes.
type work struct {
	// The caller sets these before Call.
	kind      *kind
	entity    sharding.Context
	system    sharding.System // for asks within the turn
	source    viewSource
	now       time.Time
	key       string // the idempotency key; "": none
	trace     string // the parent of the spans of its Sends, tells and effects
	context   []byte // the JSON that was attached to the Send or effect that this turn answers
	next      uint64 // position of the next log entry at the start of the turn; 0 before cluster version 8
	isNew     bool   // the entity has no stored state
	inService bool   // the turn runs in a service, so its messages are JSON
	queued    bool   // the command is a Send, an alarm or an answer, which is retried if it fails
	noReply   bool   // nobody receives the reply

	// The handler stages these.
	deleted  bool              // the turn deletes the entity
	perItem  bool              // it sets an alarm for an item, so the number of alarms must be checked
	migrated bool              // the kind's migration has changed something
	sends    []*sending        // Sends and effects
	alarms   map[string]*alarm // by name; nil cancels one
	events   []happened        // already applied to the state
	tells    []sharding.Tell
	cancels  []string          // IDs of effects
	appends  []json.RawMessage // log entries
	trim     uint64            // the position up to which the log is removed
	err      error             // the first change that could not be staged; it fails the turn

	// The entity sets these while it commits the turn.
	direct    bool             // the turn has changed the state of an event-sourced kind without an event
	sameState bool             // a service has left the state as it was
	release   string           // of the service that has run the turn; "": unknown
	reserve   int              // bytes of the journal record that other rows may need
	writes    []contract.Write // to collections

	state   any          // what the handler was called with
	entries *turnEntries // nil unless Go code has used a collection
}

// keeps says that the turn wants something to be kept, beside the state.
func (w *work) keeps() bool {
	return w.deleted || w.trim > 0 || len(w.sends)+len(w.alarms)+len(w.events)+len(w.cancels)+len(w.appends) > 0
}

// ID is the entity's.
func (t *Turn) ID() string { return t.on.entity.ID() }

// New says that the entity has kept nothing yet, or has deleted itself.
func (t *Turn) New() bool { return t.on.isNew }

// Now is the time of the command, in UTC. For one entity it never goes back, whatever the clocks of its nodes say.
func (t *Turn) Now() time.Time { return t.on.now }

// Key names this command. It is the same when the command is repeated, also by WithKey and Idempotency-Key, so it can
// be given to services that do a thing once for a key. A command without a key of its own has none: it is empty then.
func (t *Turn) Key() string { return t.on.key }

// Epoch fences what the entity does outside of the cluster: a later owner of its shard has a higher one.
func (t *Turn) Epoch() sharding.Epoch { return t.on.entity.Epoch() }

// Logger adds type, shard and id.
func (t *Turn) Logger() *slog.Logger { return t.on.entity.Logger() }

// Delete removes the entity's state, collections, events, log and alarms with this turn, except alarms that are set
// after the call. The next command finds a new entity. Sends and effects of earlier turns still complete, but their
// answers are discarded. Retries are still recognised.
func (t *Turn) Delete() { t.on.deleted, t.on.alarms = true, nil }

// askFor is how long an Ask within a turn may take where nobody says so: the entity does nothing else meanwhile.
const askFor = 5 * time.Second

// AskEntity implements sharding.System: it asks at once, and for 5 s unless the context has a deadline of its own. An
// ask of an entity that waits for this one, or of this one itself, is an error at once.
func (t *Turn) AskEntity(ctx context.Context, to sharding.TypeName, id string, payload []byte) ([]byte, error) {
	mine, _ := t.Deadline()
	if until, _ := ctx.Deadline(); until.Equal(mine) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, askFor)
		defer cancel()
	}
	return t.on.system.AskEntity(ctx, to, id, payload)
}

// TellEntity implements sharding.System: the message leaves once the turn has succeeded and is durable.
func (t *Turn) TellEntity(to sharding.TypeName, id string, payload []byte) error {
	if err := sharding.CheckEntityID(id); err != nil {
		return err
	}
	t.on.tells = append(t.on.tells, sharding.Tell{Type: to, ID: id, Payload: payload})
	return nil
}

// StartEntity implements sharding.System.
func (t *Turn) StartEntity(ctx context.Context, to sharding.TypeName, id string) error {
	return t.on.system.StartEntity(ctx, to, id)
}

func (w *work) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

func (w *work) send(s *sending, err error) {
	w.fail(cmp.Or(err, w.kind.canSend(s)))
	w.sends = append(w.sends, s)
}

func (w *work) alarm(name, suffix string, a *alarm, err error) {
	w.fail(cmp.Or(err, w.kind.canRing(name)))
	if w.alarms == nil {
		w.alarms = map[string]*alarm{}
	}
	w.alarms[name+suffix] = a
}

// emit stages an event, and applies it to the state at once.
func (w *work) emit(h happened) error {
	if w.inService {
		return errors.New("a service has no events: change the state directly")
	}
	w.events = append(w.events, h)
	return w.kind.replay(w.state, h)
}
