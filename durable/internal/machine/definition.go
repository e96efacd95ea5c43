package machine

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/serve"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// definition has the methods of an entity that depend only on its kind. The runtimes call them without Load.
type definition struct{ kind *program.Kind }

// Servable implements contract.ServableKind.
func (d definition) Servable() (contract.Served, error) { return serve.New(d.kind) }

// Warnings describes the fields of the state and of the events that are not stored, and those for which commands will
// be refused. It depends on the kind alone, so the entity need not be restored.
func (d definition) Warnings() []string {
	var all []string
	add := func(c *evolve.Chain) {
		for _, w := range codec.Of(c.Type).Warnings() {
			all = append(all, "in "+c.Subject+", "+w)
		}
	}
	add(&d.kind.States)
	for _, name := range slices.Sorted(maps.Keys(d.kind.Events)) {
		add(&d.kind.Events[name].Chain)
	}
	return all
}

// RetryFor tells the node for how long clients can rely on a key.
func (d definition) RetryFor() time.Duration { return d.kind.RetryFor }

// Capabilities implements keeper.Source, as do the following methods.
func (d definition) Capabilities() (effects []string, hasEvents bool) {
	return slices.Sorted(maps.Keys(d.kind.Effects)), len(d.kind.Events) > 0
}

func (d definition) IndexedJSON(state []byte) []byte {
	if state == nil || len(d.kind.Events) > 0 {
		return nil
	}
	if !d.kind.Service {
		text, _ := codec.ToIndexedJSON(state)
		return text
	}
	var s keeper.ServiceState
	if rows.Decoder.Unmarshal(state, &s) != nil {
		return nil
	}
	return s.JSON
}

func (d definition) StateVersion() int { return d.kind.States.Version }

func (d definition) Schema() string { return d.kind.SchemaID }

func (d definition) Upgrade(row []byte, collection string, entries []contract.Item) (u keeper.Upgrading) {
	defer func() {
		if recover() != nil { // in a marshaler or a conversion
			u = keeper.Upgrading{Failed: true}
		}
	}()
	state, image, err := d.kind.States.Decode(row)
	// A migration needs a turn, so its result is unknown.
	if err != nil || d.kind.Migrate != nil && !d.kind.IsCurrentVersion(row) {
		return keeper.Upgrading{Failed: true}
	}
	now, err := wire.EncodeValue(state, codec.Stored)
	if err == nil {
		now, err = evolve.Merge(d.kind.States.Type, image, now, false)
	}
	if err != nil {
		return keeper.Upgrading{Failed: true}
	}
	u.State, u.Collections = d.IndexedJSON(now), slices.Sorted(maps.Keys(d.kind.EntryUpgrades))
	upgrade, declared := d.kind.EntryUpgrades[collection]
	for i := 0; declared && i < len(entries); i++ {
		value, err := upgrade.Apply(entries[i].Value)
		if err == nil {
			u.Writes = append(u.Writes, contract.Write{Collection: collection, Key: entries[i].Key, Value: value})
		}
	}
	return u
}

func (d definition) RunEffect(ctx context.Context, log *slog.Logger, name string, message []byte, key string) error {
	request := &contract.Request{Name: name, Message: message, Key: key, Attempt: 1}
	answer, err := serve.RunEffect(ctx, d.kind, log, request)
	if answer.Refused != nil {
		return (*wire.Refusal)(answer.Refused)
	}
	return err
}

// Export implements keeper.Exporter.
func (d definition) Export(s keeper.Stored) (x keeper.Exported) {
	defer func() {
		if p := recover(); p != nil { // in a marshaler, a conversion or an event's function
			x.Unreadable = fmt.Sprint("the kind's code panicked: ", p)
		}
	}()
	x.HasEvents = len(d.kind.Events) > 0
	var err error
	switch {
	case s.State == nil && len(s.Events) == 0:
	case s.Foreign:
		x.Version, x.State, err = foreignJSON(s.State)
	default:
		x.Version, x.State, err = d.kind.StoredJSON(s)
	}
	if err != nil {
		x.State, x.Unreadable = nil, wire.ErrorText(err)
	}
	if err := d.exportLog(s, &x); err != nil && x.Unreadable == "" {
		x.Unreadable = wire.ErrorText(err)
	}
	return x
}

// WrittenBy implements keeper.Exporter.
func (definition) WrittenBy(meta []byte, list []sharding.Row, state []byte, entries uint64, release string) (
	before []byte, written bool,
) {
	e := newEntity(nil, nil, nil)
	if e.decodeMeta(meta) != nil {
		return nil, false
	}
	var damage error
	for _, r := range list {
		damage = cmp.Or(damage, e.history.Load(r))
	}
	if damage != nil { // only the present state is known
		e.history.Abandon(&rows.Output{})
	}
	return e.history.StateBefore(release, state, entries)
}

// exportLog converts the entries that can be read, and returns the error of the first that cannot.
func (d definition) exportLog(s keeper.Stored, x *keeper.Exported) (first error) {
	var hidden uint64 // a kind with events stores more of them than its log shows
	if x.HasEvents && len(s.Log) > 0 {
		var m rows.Meta
		if err := rows.Decoder.Unmarshal(s.Meta, &m); err != nil {
			return err
		}
		hidden = new(entityLog).hidden(d.kind, &m)
	}
	for _, r := range s.Log {
		if entry, err := d.kind.LogEntry(r); err == nil && entry.Position > hidden {
			x.Log = append(x.Log, entry)
		} else if first == nil {
			first = err
		}
	}
	return first
}

// foreignJSON converts the row of a state without its Go type.
func foreignJSON(row []byte) (version int, text []byte, err error) {
	version, b, err := rows.ParseVersioned(row)
	if err == nil {
		text, err = codec.ToJSON(b)
	}
	return version, text, err
}

// ExportAlarm implements keeper.Exporter.
func (definition) ExportAlarm(r sharding.Row) (keeper.Alarm, error) {
	var a program.Alarm
	if err := rows.Decoder.Unmarshal(r.Value, &a); err != nil {
		return keeper.Alarm{}, fmt.Errorf("the alarm %.200q cannot be read: %w", r.Key[1:], err)
	}
	x := keeper.Alarm{Name: string(r.Key[1:]), At: fixOverflow(a.When)}
	_, message, err := wire.ParseCommand(a.Payload)
	if err == nil && bytes.Equal(a.Payload, wire.JSONCommand(x.Name, message[1:])) {
		x.Message = contract.OneLine(message[1:])
	} else {
		x.Stored = a.Payload
	}
	return x, nil
}
