package durable

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"time"

	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Turn is one command at work. It is a context, which ends when the shard leaves the node, and a system to send
// through. It is valid until the command's function returns.
type Turn struct {
	context.Context
	work *program.Work
}

var _ sharding.System = (*Turn)(nil)

// ID is the entity's.
func (t *Turn) ID() string { return t.work.Entity.ID() }

// New says that the entity has kept nothing yet, or has deleted itself.
func (t *Turn) New() bool { return t.work.IsNew }

// Now is the time of the command, in UTC. For one entity it never goes back, whatever the clocks of its nodes say.
func (t *Turn) Now() time.Time { return t.work.Now }

// Key names this command. It is the same when the command is repeated, also by WithKey and Idempotency-Key, so it can
// be given to services that do a thing once for a key. A command without a key of its own has none: it is empty then.
func (t *Turn) Key() string { return t.work.Key }

// TurnID returns an ID that no other turn of the entity has. Use it instead of a random key for an entry of a
// Collection: a service runs a handler again to fetch entries, and the ID is the same in each of those runs.
func (t *Turn) TurnID() string {
	w := t.work
	if w.Key == "" && w.Nonce == "" {
		if w.InService {
			w.Fail(errNoTurnID)
		}
		w.Nonce = rand.Text() // a compiled-in handler runs once
	}
	return fmt.Sprintf("%d-%s", w.Now.UnixMilli(), cmp.Or(w.Key, w.Nonce))
}

var errNoTurnID = errors.New("the node has sent no ID for this turn: upgrade the nodes, or send the command with an " +
	"idempotency key")

// Epoch fences what the entity does outside of the cluster: a later owner of its shard has a higher one.
func (t *Turn) Epoch() sharding.Epoch { return t.work.Entity.Epoch() }

// Logger adds type, shard and id.
func (t *Turn) Logger() *slog.Logger { return t.work.Entity.Logger() }

// Delete removes the entity's state, collections, events, log and alarms with this turn, except alarms that are set
// after the call. The next command finds a new entity. Sends and effects of earlier turns still complete, but their
// answers are discarded. Retries are still recognised.
func (t *Turn) Delete() { t.work.Deleted, t.work.Alarms = true, nil }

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
	return t.work.System.AskEntity(ctx, to, id, payload)
}

// TellEntity implements sharding.System: the message leaves once the turn has succeeded and is durable.
func (t *Turn) TellEntity(to sharding.TypeName, id string, payload []byte) error {
	if err := sharding.CheckEntityID(id); err != nil {
		return err
	}
	t.work.Tells = append(t.work.Tells, sharding.Tell{Type: to, ID: id, Payload: payload})
	return nil
}

// StartEntity implements sharding.System.
func (t *Turn) StartEntity(ctx context.Context, to sharding.TypeName, id string) error {
	return t.work.System.StartEntity(ctx, to, id)
}

// Append adds a value, as JSON of at most 1 MiB, to the entity's log, and returns its position. It is kept with the
// turn's other changes. It needs cluster version 8. A kind with events cannot append: its events are its log.
func (t *Turn) Append(value any) uint64 {
	text, err := wire.CheckedJSON(&value)
	if err != nil {
		t.work.Fail(fmt.Errorf("an entry of the log cannot be encoded: %w", err))
	}
	position := t.NextPosition()
	t.work.Appends = append(t.work.Appends, text)
	return position
}

// NextPosition returns the position that the next entry gets. Positions are contiguous from 1, and none is used twice,
// even after Delete.
func (t *Turn) NextPosition() uint64 {
	if t.work.NextPosition == 0 {
		t.work.Fail(program.ErrNoLogs)
	}
	return t.work.NextPosition + uint64(len(t.work.Appends)+len(t.work.Events))
}

// Trim removes the log's entries up to and including a position, at the end of the turn.
func (t *Turn) Trim(position uint64) {
	t.NextPosition() // fails the turn if the node is too old
	t.work.Trim = max(t.work.Trim, min(position, contract.MaxPosition))
}

// Entry is an entry of an entity's log.
type Entry struct {
	Position uint64          `json:"position"`
	Value    json.RawMessage `json:"value"`
}

// ReadLog yields the entries of an entity's log after a position, through a node or the test kit; package client has
// its own methods. If the first position is above after+1, the entries between were trimmed. An error is the last
// element.
func ReadLog[S any](ctx context.Context, s sharding.System, of Ref[S], after uint64) iter.Seq2[Entry, error] {
	entries := program.ReadLog(ctx, s, of.Type, of.ID, keeper.LogQuery{After: after})
	return func(yield func(Entry, error) bool) {
		entries(func(e contract.Entry, err error) bool { return yield(Entry(e), err) })
	}
}

// EffectLog returns the entries that an effect has asked for with EffectOptions.LogAfter. ctx is the effect's. If it
// fails, return the error from the effect.
func EffectLog(ctx context.Context) ([]Entry, error) {
	entries, err := contract.LogOf(ctx)
	own := make([]Entry, len(entries))
	for i, e := range entries {
		own[i] = Entry(e)
	}
	if r := wire.FindRefusal(err); r != nil {
		err = (*Error)(r)
	}
	return own, err
}
