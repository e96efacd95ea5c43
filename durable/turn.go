package durable

import (
	"cmp"
	"context"
	"encoding/json"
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

// work is what a turn wants to be done if it succeeds.
type work struct {
	entity    sharding.Context
	system    sharding.System
	now       time.Time
	isNew     bool
	key       string
	release   string // of the service that has run the turn; "": unknown
	trace     string // the parent of the spans of its Sends, tells and effects
	kind      *kind
	emit      func(happened) error
	past      func(after uint64) (events []happenedAt, more bool, err error)
	deleted   bool
	direct    bool // it changes the state of an event-sourced kind without an event
	sameState bool // a service has left the state as it was
	reserve   int  // bytes of the record that other rows may need
	sends     []*sending
	alarms    map[string]*alarm // nil: taken away
	events    []happened
	tells     []sharding.Tell
	err       error // the first thing that could not be encoded
	queued    bool  // see call
	noReply   bool  // a Send without a callback, an alarm or an answer

	context  []byte   // see call
	cancels  []string // IDs of effects
	perItem  bool     // it sets an alarm for an item
	migrated bool     // the function of Migrate has changed something

	next    uint64 // position in the log at the start of the turn; 0 before cluster version 8
	appends []json.RawMessage
	trim    uint64

	source  viewSource
	entries *turnEntries     // nil unless Go code has used a collection
	writes  []contract.Write // to collections, once the handler has returned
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

func (t *Turn) send(s *sending, err error) {
	t.on.fail(cmp.Or(err, t.on.kind.canSend(s)))
	t.on.sends = append(t.on.sends, s)
}

func (t *Turn) alarm(name, suffix string, a *alarm, err error) {
	t.on.fail(cmp.Or(err, t.on.kind.canRing(name)))
	if t.on.alarms == nil {
		t.on.alarms = map[string]*alarm{}
	}
	t.on.alarms[name+suffix] = a
}

func (w *work) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}
