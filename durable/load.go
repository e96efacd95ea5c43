package durable

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// damage lists rows other than the state that cannot be decoded. The entity does nothing until they are deleted.
type damage struct {
	keys [][]byte
	err  error // of the first
}

// has reports whether the row with a key of one byte is damaged. d may be nil.
func (d *damage) has(key byte) bool {
	return d != nil && slices.ContainsFunc(d.keys, func(k []byte) bool { return bytes.Equal(k, []byte{key}) })
}

// firstRows is the size of the first read. It covers most entities, and few of the rows can be large replies.
const firstRows = 8

// Load implements keeper.Keeper. It seeks past the idempotency records, which sort between the alarms and the rest.
func (e *entity) Load(ctx sharding.Context, host keeper.Host) error {
	*e = *newEntity(e.kind, host, e.kind.newState())
	if err := e.client().attach(ctx); err != nil {
		return err
	}
	var state stateRows
	for from, limit := []byte(nil), firstRows; ; {
		rows, err := host.Rows(from, limit)
		if err != nil {
			return err
		}
		for _, r := range rows {
			isState := state.take(r)
			if !isState {
				e.loadRow(r)
			}
		}
		if limit == 0 || len(rows) < limit {
			break
		}
		last := rows[len(rows)-1].Key
		from = append(slices.Clip(last), 0)
		switch {
		case last[0] == rowRecord:
			e.records.skipLoad()
			from, limit = []byte{rowRecord + 1}, 0
		case last[0] > rowRecord:
			limit = 0
		}
	}
	if row := state.folded(); row != nil {
		e.loadRow(sharding.Row{Key: []byte{rowState}, Value: row})
	}
	if state.chain.rows > 0 {
		e.ownExtras().deltas = state.chain
	}
	if e.records.exist() && e.meta.Keyed == 0 {
		e.meta.Keyed = e.meta.Now
	}
	if e.remote != nil && !e.batches && e.meta != (meta{}) && e.damage == nil {
		e.ownExtras().damage = &damage{err: errOtherKind}
	}
	e.history.boundWritten(e.present())
	e.name(ctx)
	return e.loadEvents()
}

// name derives the entity's identity as a sender. It includes the time of the first record, which distinguishes the
// entity from one with the same id in another cluster, or from before its state was lost.
func (e *entity) name(ctx sharding.Context) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%d", ctx.Type(), ctx.ID(), e.meta.Born))
	e.self = sharding.Incarnation(sum[:16])
}

func (e *entity) loadRow(r sharding.Row) {
	if bytes.Equal(r.Key, []byte{rowState}) {
		e.setStateErr(e.protect(func() error {
			state, kept, err := e.kind.states.decode(r.Value)
			if err == nil {
				e.state, e.kept = state, kept
			}
			return err
		}))
		e.noteRow(r.Value)
		return
	}
	err := e.decodeRow(r)
	if err == nil {
		return
	}
	if e.damage == nil {
		e.ownExtras().damage = &damage{err: fmt.Errorf("the row %q cannot be read: %w", r.Key, err)}
	}
	e.damage.keys = append(e.damage.keys, r.Key)
}

var errNewerRow = errors.New("a newer program has written it: run that one")

var errOtherKind = errors.New("the type has changed between a compiled-in kind and a service, which cannot read " +
	"each other's state: restore its entity in node.toml, and use a new type for the other")

func (e *entity) decodeRow(r sharding.Row) error {
	if len(r.Key) == 0 {
		return errors.New("it has no key")
	}
	switch r.Key[0] {
	case rowMeta:
		return e.decodeMeta(r.Value)
	case rowCatalog:
		catalog, err := collection.DecodeCatalog(r.Value)
		e.ownExtras().collections.catalog = catalog
		return err
	case rowPast:
		return e.history.load(r.Value)
	case rowRecord:
		e.records.load(r.Key)
		return nil
	case rowLinks:
		if len(r.Key) == 1 {
			return nil
		}
	case rowLog:
		return e.log.load(r.Value)
	case rowFormat:
		e.batches = bytes.Equal(r.Value, []byte{e.kind.format()})
		if e.batches {
			return nil
		}
		if len(r.Value) == 1 && (r.Value[0] == batchFormat || r.Value[0] == serviceFormat) {
			return errOtherKind
		}
	case rowAlarm:
		a := &alarm{}
		if err := rowDecoding.Unmarshal(r.Value, a); err != nil {
			return err
		}
		a.When, a.next = unwrapped(a.When), a.Retry.resume(e.host.Generation())
		e.putAlarm(string(r.Key[1:]), a)
		return nil
	case rowOpen:
		return e.ownExtras().outbox.load(r, e.host.Generation())
	}
	return errNewerRow
}

// loadEvents applies the events that are newer than the stored state.
func (e *entity) loadEvents() error {
	want := e.meta.Event - e.meta.Stated
	if want == 0 || e.Unreadable() != nil {
		return nil
	}
	rows, err := eventRows(e.host, e.meta.Stated+1, int(want))
	if err != nil {
		return err
	}
	if uint64(len(rows)) != want {
		e.setStateErr(fmt.Errorf("it has %d events since its state was written, but %d were found", want, len(rows)))
		return nil
	}
	for _, r := range rows {
		number, h, err := eventIn(r)
		if err == nil {
			err = e.protect(func() error { return e.kind.replay(e.state, h) })
		}
		if err != nil {
			e.setStateErr(fmt.Errorf("event %d: %w", number, err))
			return nil
		}
		e.ownRecent().add(h, len(r.Value), e.kind.schema)
	}
	return nil
}

// Unreadable implements keeper.Keeper.
func (e *entity) Unreadable() error {
	if e.damage != nil {
		return e.damage.err
	}
	return e.stateErr
}

// unreadable is the error for a command. It does not wrap the cause, which is neither a refusal nor a bad message.
func unreadable(ctx sharding.Context, cause error) error {
	return fmt.Errorf("the state of %s/%s exists but cannot be read: %s", ctx.Type(), ctx.ID(), errorText(cause))
}

// Restore implements sharding.Keeper, for runtimes outside of Drover and for programs that wrap a Keeper.
func (e *entity) Restore(ctx sharding.Context, rows []sharding.Row, aside sharding.ReadAside) error {
	h := &restored{aside: aside, generation: rand.Uint64()}
	for _, r := range rows {
		h.table.Write(r)
	}
	err := e.Load(ctx, h)
	e.ownExtras().restored = h
	return cmp.Or(err, e.Unreadable())
}

// restored is the host of an entity that Restore has made. It keeps a copy of the rows that are not aside.
type restored struct {
	keeper.Defaults
	table      keeper.Table
	aside      sharding.ReadAside
	generation uint64
}

func (h *restored) written(rows []sharding.Row) {
	for _, r := range rows {
		if !keeper.IsAside(r.Key) {
			h.table.Write(r)
		}
	}
}

func (h *restored) Rows(from []byte, limit int) ([]sharding.Row, error) {
	if keeper.IsAside(from) {
		return h.aside(from, limit)
	}
	return h.table.Rows(from, limit)
}

func (h *restored) Row(key []byte) ([]byte, error) { return keeper.Lookup(h.Rows, key) }

func (*restored) Select(keeper.Query) ([]sharding.Row, error) {
	return nil, errors.New("a Keeper that is wrapped, or runs outside of a node, cannot read collections")
}

func (h *restored) Supports(f keeper.Feature) bool { return f == keeper.EffectOptions }
func (h *restored) Generation() uint64             { return h.generation }

// Panicked leaves the panic to the runtime.
func (h *restored) Panicked(value any, _ []byte) { panic(value) }
