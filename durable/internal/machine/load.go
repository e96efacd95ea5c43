package machine

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"unique"

	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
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
	*e = *newEntity(e.kind, host, e.kind.NewState())
	if err := e.client().attach(ctx); err != nil {
		return err
	}
	var state stateRows
	for from, limit := []byte(nil), firstRows; ; {
		found, err := host.Rows(from, limit)
		if err != nil {
			return err
		}
		for _, r := range found {
			isState := state.take(r)
			if !isState {
				e.loadRow(r)
			}
		}
		if limit == 0 || len(found) < limit {
			break
		}
		last := found[len(found)-1].Key
		from = append(slices.Clip(last), 0)
		switch {
		case last[0] == rows.KeyIdempotency:
			e.records.SkipLoad()
			from, limit = []byte{rows.KeyIdempotency + 1}, 0
		case last[0] > rows.KeyIdempotency:
			limit = 0
		}
	}
	if row := state.folded(); row != nil {
		e.loadRow(sharding.Row{Key: []byte{rows.KeyState}, Value: row})
	}
	if from, to := e.image.Renamed(e.kind.States.Type); to != "" {
		e.kind.Warn(ctx, 0, "a stored state has an unknown field and lacks another: a renamed field is read as zero",
			"stored", from, "missing", to, "hint", "keep the stored name in a cbor tag, or raise Options.Version")
	}
	if state.chain.Rows > 0 {
		e.ensureExtras().deltas = state.chain
	}
	if e.remote != nil && !e.batches && e.meta != (rows.Meta{}) && e.damage == nil {
		e.ensureExtras().damage = &damage{err: errOtherKind}
	}
	e.history.EstimateWriteTime(e.present())
	e.deriveIdentity(ctx)
	return e.loadEvents()
}

// deriveIdentity derives the entity's identity as a sender. It includes the time of the first record, which
// distinguishes the entity from one with the same id in another cluster, or from before its state was lost.
func (e *entity) deriveIdentity(ctx sharding.Context) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%d", ctx.Type(), ctx.ID(), e.meta.Created))
	e.self = sharding.Incarnation(sum[:16])
}

func (e *entity) loadRow(r sharding.Row) {
	if bytes.Equal(r.Key, []byte{rows.KeyState}) {
		e.setStateErr(e.protect(func() error {
			state, kept, err := e.kind.States.Decode(r.Value)
			if err == nil {
				e.state, e.image = state, kept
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
		e.ensureExtras().damage = &damage{err: fmt.Errorf("the row %q cannot be read: %w", r.Key, err)}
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
	case rows.KeyMeta:
		return e.decodeMeta(r.Value)
	case rows.KeyCatalog:
		catalog, err := collection.DecodeCatalog(r.Value)
		e.ensureExtras().collections.catalog = catalog
		return err
	case rows.KeyHistory, rows.KeyHistoryChange:
		return e.history.Load(r)
	case rows.KeyIdempotency:
		e.records.Load(r.Key)
		return nil
	case rows.KeyReplyChains:
		if len(r.Key) == 1 {
			return nil
		}
	case rows.KeyLog:
		return e.log.load(r.Value)
	case rows.KeyFormat:
		e.batches = bytes.Equal(r.Value, []byte{e.kind.Format()})
		if e.batches {
			return nil
		}
		if len(r.Value) == 1 && (r.Value[0] == rows.BatchFormat || r.Value[0] == rows.ServiceFormat) {
			return errOtherKind
		}
	case rows.KeyAlarm:
		a := &program.Alarm{}
		if err := rows.Decoder.Unmarshal(r.Value, a); err != nil {
			return err
		}
		a.When, a.NextAttempt = fixOverflow(a.When), a.Retry.NextAttempt(e.host.Generation())
		e.putAlarm(string(r.Key[1:]), a)
		return nil
	case rows.KeyOutbox:
		return e.ensureExtras().outbox.Load(r, e.host.Generation())
	case rows.KeyAck:
		return e.ensureExtras().acks.Load(r)
	}
	return errNewerRow
}

// loadEvents applies the events that are newer than the stored state.
func (e *entity) loadEvents() error {
	want := e.meta.LastEvent - e.meta.Snapshot
	if want == 0 || e.Unreadable() != nil {
		return nil
	}
	rows, err := eventRows(e.host, e.meta.Snapshot+1, int(want))
	if err != nil {
		return err
	}
	if uint64(len(rows)) != want {
		e.setStateErr(fmt.Errorf("it has %d events since its state was written, but %d were found", want, len(rows)))
		return nil
	}
	for _, r := range rows {
		number, h, err := program.DecodeEvent(r)
		if err == nil {
			err = e.protect(func() error { return e.kind.Replay(e.state, h) })
		}
		if err != nil {
			e.setStateErr(fmt.Errorf("event %d: %w", number, err))
			return nil
		}
		e.ensureRecent().add(h, len(r.Value), e.kind.Schema)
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
	return fmt.Errorf("the state of %s/%s exists but cannot be read: %s", ctx.Type(), ctx.ID(), wire.ErrorText(cause))
}

// storedMeta is the meta row. Older releases drop the fields of the lineage, which is then unknown.
type storedMeta struct {
	rows.Meta
	Written     int64              `cbor:"12,keyasint,omitempty"`
	Release     string             `cbor:"13,keyasint,omitempty"`
	Unsaved     history.ReleaseSet `cbor:"14,keyasint,omitempty"`
	Revision    keeper.Revision    `cbor:"15,keyasint,omitempty"`
	Origin      uint64             `cbor:"16,keyasint,omitempty"`
	FoldAt      int64              `cbor:"17,keyasint,omitempty"`
	Edited      int64              `cbor:"18,keyasint,omitempty"`
	AbsentUntil int64              `cbor:"19,keyasint,omitempty"`
	Imported    uint64             `cbor:"20,keyasint,omitempty"`
	Purged      int64              `cbor:"21,keyasint,omitempty"`
	SweptMark   sweptMark          `cbor:"22,keyasint,omitempty"` // the last key that rows.AppendField can write
}

// metaRow writes what rows.Put would for a storedMeta.
func (e *entity) metaRow() sharding.Row {
	r := e.meta.Row()
	l := e.history.Lineage()
	if l == (history.Lineage{}) && e.foldAt == 0 && e.sweptMark == 0 {
		return r
	}
	r.Value = rows.AppendField(r.Value, 12, uint64(max(l.Written, 0)))
	if l.Release != "" {
		r.Value[0]++ // the head counts the entries
		r.Value = wire.AppendText(append(r.Value, 13), l.Release)
	}
	r.Value = rows.AppendField(r.Value, 14, uint64(l.Unsaved))
	r.Value = rows.AppendField(r.Value, 15, uint64(l.Revision))
	r.Value = rows.AppendField(r.Value, 16, l.Origin)
	r.Value = rows.AppendField(r.Value, 17, uint64(max(e.foldAt, 0)))
	r.Value = rows.AppendField(r.Value, 18, uint64(l.Edited))
	r.Value = rows.AppendField(r.Value, 19, uint64(max(l.AbsentUntil, 0)))
	r.Value = rows.AppendField(r.Value, 20, l.Imported)
	r.Value = rows.AppendField(r.Value, 21, uint64(l.Purged))
	r.Value = rows.AppendField(r.Value, 22, uint64(e.sweptMark))
	return r
}

func (e *entity) decodeMeta(value []byte) error {
	var m storedMeta
	err := rows.Decoder.Unmarshal(value, &m)
	e.meta = m.Meta
	if m.FoldAt != 0 {
		e.ensureExtras().foldAt = m.FoldAt
	}
	if m.SweptMark != 0 {
		e.ensureExtras().sweptMark = m.SweptMark
	}
	if m != (storedMeta{Meta: m.Meta, FoldAt: m.FoldAt, SweptMark: m.SweptMark}) {
		e.history.LoadLineage(history.Lineage{
			Written: m.Written, Release: unique.Make(m.Release).Value(), Imported: m.Imported, Purged: m.Purged,
			Unsaved: m.Unsaved, Revision: m.Revision, Origin: m.Origin, Edited: m.Edited, AbsentUntil: m.AbsentUntil,
		})
	}
	return err
}
