// Package export turns the rows in a backup into JSON Lines, one per entity or entry, and parses them for an import.
// An export of a running cluster reads a backup that is taken for it. The package knows nothing of HTTP or of nodes.
//
// Memory is bounded by one page of the backup and one state per shard that is being read.
package export

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Options select what is exported.
type Options struct {
	Type   sharding.TypeName
	Prefix string // of the IDs
	Log    bool
	Alarms bool
	// Summary adds a last line that counts what is left behind; see CutSummary.
	Summary bool
	// WrittenBy selects the entities that a release has written, and adds their state before its first write.
	WrittenBy string
	// Convert converts the rows of a compiled-in kind, on a node that has it. Without it, events are refused.
	Convert Converter
}

// Converter returns one result for each of its arguments.
type Converter func([]keeper.Stored) ([]keeper.Exported, error)

// ConverterOf returns the Converter of a kind, or nil if the kind is not of package durable.
func ConverterOf(kind sharding.Kind) Converter {
	if !kind.Keeps() {
		return nil
	}
	e, ok := kind.NewKeeper().(keeper.Exporter)
	if !ok {
		return nil
	}
	return func(all []keeper.Stored) ([]keeper.Exported, error) {
		converted := make([]keeper.Exported, len(all))
		for i, s := range all {
			converted[i] = e.Export(s)
		}
		return converted, nil
	}
}

const (
	// lineLogBytes is the size from which a log continues on another line.
	lineLogBytes = 1 << 20
	// A conversion takes at most this much, unless one entity has more.
	batchBytes    = 1 << 20
	batchEntities = 1024
)

// Write exports a type from a backup. Each call of to.Write has whole lines. After an error the output is incomplete.
func Write(to io.Writer, from io.Reader, o Options) error {
	if (o.Log || o.Alarms) && o.WrittenBy != "" {
		return &problem.Error{
			Kind: problem.BadRequest, Detail: "an export of what a release has written cannot have logs or alarms",
			Hint: "export those separately",
		}
	}
	r, err := backup.NewReader(from)
	if err != nil {
		return err
	}
	x := &exporter{Options: o, to: endMarker{to: to}, reading: map[sharding.ShardID]*entity{}}
	x.WrittenBy = contract.ShortDigest(o.WrittenBy)
	x.histories = builtin.Service(contract.KindHTTP, 0).NewKeeper().(keeper.Exporter)
	if slices.Contains(r.Omitted, o.Type) {
		return &problem.Error{
			Kind:   problem.UnknownType,
			Detail: fmt.Sprintf("the backup omits the type %q, which no running node had at the time", o.Type),
			Hint:   "export it from an earlier backup; drover cluster backups LOCATION lists them",
		}
	}
	if err := x.chooseConverter(r.Types); err != nil {
		return err
	}
	if err := r.Each(x.page); err != nil {
		return err
	}
	if x.WrittenBy != "" && !x.matched {
		return &problem.Error{
			Kind: problem.BadRequest,
			Detail: fmt.Sprintf("no present or saved state of %s is known to be written by release %s, "+
				"except for reverted ones", x.Type, problem.Quote(x.WrittenBy)),
			Hint: "check the name with drover entity history, and the prefix",
		}
	}
	if err := x.flush(); err != nil {
		return err
	}
	if err := x.to.end(); err != nil || !o.Summary {
		return err
	}
	_, err = to.Write(x.left.line())
	return err
}

type exporter struct {
	Options
	to      endMarker
	service bool // the states are JSON, so a line needs no stored bytes
	offline bool // no node converts, so events cannot be replayed
	foreign bool // and this program lacks the kind

	reading map[sharding.ShardID]*entity // the pages of shards alternate, and an entity may span pages

	histories keeper.Exporter // reads the history and the alarms of any kind
	matched   bool            // WrittenBy has selected an entity
	left      LeftBehind

	lines []queuedLine
	batch []keeper.Stored // the rows of each line, followed by its earlier state if it has one
	bytes int             // of batch
	text  []byte
}

type queuedLine struct {
	text      []byte // of an entry, which needs no conversion; the other fields are then unused
	id        string
	hasBefore bool
	parts     parts
}

// entity collects the consecutive rows of one ID.
type entity struct {
	id string
	keeper.Stored
	bounded         bool // stated and trimmed are set
	stated, trimmed uint64
	logBytes        int
	parts           parts
	left            LeftBehind
	catalog         *collection.Catalog // may be nil

	// With WrittenBy, only one saved state is kept. The saved states follow the rows that say which.
	history           []sharding.Row // the list of saved states
	examined, written bool           // written and beforeKey are set; the release has written the entity
	beforeKey, before []byte
}

func (x *exporter) chooseConverter(types []backup.Type) error {
	i := slices.IndexFunc(types, func(t backup.Type) bool { return t.Name == x.Type })
	if i < 0 {
		p := &problem.Error{Kind: problem.UnknownType, Detail: fmt.Sprintf("the backup has no type %q", x.Type)}
		for _, t := range types {
			p.Known = append(p.Known, string(t.Name))
		}
		p.Hint = "name one of its types: " + strings.Join(p.Known, ", ")
		return p
	}
	x.service, x.offline = types[i].Kind == journal.ServiceKind, x.Convert == nil
	if !x.service && !x.offline {
		return nil
	}
	kind := builtin.Service(contract.KindHTTP, 0)
	x.foreign = !x.service
	for _, k := range builtin.Kinds() {
		if k.Name() == types[i].Kind {
			kind, x.foreign = k, false
		}
	}
	x.Convert = ConverterOf(kind)
	return nil
}

func (x *exporter) page(p backup.Page) error {
	if p.Type != x.Type {
		return nil
	}
	e := x.reading[p.Shard]
	if e == nil {
		e = &entity{}
		x.reading[p.Shard] = e
	}
	for _, r := range p.Rows {
		id := string(r.Entity)
		if id == "" || !strings.HasPrefix(id, x.Prefix) { // without an ID, the row is the shard's own
			continue
		}
		if id != e.id {
			if err := x.finish(e); err != nil {
				return err
			}
			*e = entity{id: id}
		}
		if err := x.row(e, sharding.Row{Key: r.Key, Value: r.Value}); err != nil {
			return err
		}
	}
	if !p.Last {
		return nil
	}
	delete(x.reading, p.Shard)
	return x.finish(e)
}

// finish queues the last line of an entity, if it is selected.
func (x *exporter) finish(e *entity) error {
	if x.WrittenBy != "" {
		if x.examine(e); !e.written {
			return nil
		}
		x.matched = true
	}
	x.left.Alarms += e.left.Alarms
	x.left.LogEntries += e.left.LogEntries
	x.left.Pending += e.left.Pending
	e.parts.trimmed = e.trimmed
	return x.add(e.id, e.Stored, e.before, e.parts)
}

// examine looks for WrittenBy in an entity's history, once.
func (x *exporter) examine(e *entity) {
	if !e.examined {
		e.examined = true
		e.beforeKey, e.written = x.histories.WrittenBy(e.Meta, e.history, e.State, e.catalog.Mark().Sum, x.WrittenBy)
	}
}

// row adds a row to its entity. Backups of PostgreSQL by older releases have rows in any order. An entity's log is then
// spread over more lines, and nothing else depends on the order unless events are replayed.
func (x *exporter) row(e *entity, r sharding.Row) error {
	switch string(r.Key) {
	case keeper.MetaKey:
		e.Meta = r.Value
	case keeper.StateKey:
		if !e.catalog.Reverting() { // an import would create the entity without its entries
			e.State = r.Value
		}
	case keeper.CatalogKey:
		e.noteCatalog(r.Value)
	}
	if keeper.ListsHistory(r.Key) {
		e.history = append(e.history, r)
	}
	if keeper.IsDelta(r.Key) { // the backup has applied all that fit
		e.State, e.parts.damage = nil, "the deltas of its state are damaged"
	}
	if entry, ok := collection.EntryIn(r); ok {
		return x.entry(e, entry)
	}
	if x.WrittenBy != "" && bytes.HasPrefix(r.Key, []byte(keeper.PastPrefix)) {
		if x.examine(e); bytes.Equal(r.Key, e.beforeKey) {
			e.before = r.Value
		}
	}
	position, ok := keeper.PositionIn(r.Key)
	if !ok {
		x.work(e, r)
		return nil
	}
	if !e.bounded {
		if x.offline && keeper.IsEvent(r.Value) {
			return &problem.Error{
				Kind:   problem.Conflict,
				Detail: fmt.Sprintf("the kind of type %s has events, which only its own code can replay", x.Type),
				Hint:   "export it from a running cluster, into which you can restore the backup",
			}
		}
		e.bounded = true
		e.stated, e.trimmed = keeper.LogBounds(e.Meta)
	}
	if position > e.stated && !x.offline && !x.service {
		e.Events = append(e.Events, r)
	}
	if position <= e.trimmed {
		return nil
	}
	if !x.Log {
		if x.Summary && !keeper.IsEvent(r.Value) { // the state includes the events
			e.left.LogEntries++
		}
		return nil
	}
	if e.logBytes >= lineLogBytes {
		p := parts{trimmed: e.trimmed, continued: true}
		if err := x.add(e.id, keeper.Stored{Meta: e.Meta, Log: e.Log}, e.State, p); err != nil {
			return err
		}
		e.Log, e.logBytes = nil, 0
	}
	e.Log, e.logBytes = append(e.Log, r), e.logBytes+len(r.Key)+len(r.Value)
	return nil
}

// work takes the row of an alarm, and counts the pending work that is not exported.
func (x *exporter) work(e *entity, r sharding.Row) {
	switch {
	case bytes.HasPrefix(r.Key, []byte(keeper.OpenPrefix)):
		e.left.Pending++
	case !bytes.HasPrefix(r.Key, []byte(keeper.AlarmPrefix)):
	case !x.Alarms:
		e.left.Alarms++
	default:
		a, err := x.histories.ExportAlarm(r)
		if err != nil {
			e.parts.damage = err.Error()
			return
		}
		e.parts.alarms = append(e.parts.alarms, a)
	}
}

// add queues the rows of one line. before is the row of an earlier state, or nil. For a continued line, it is that of
// the present state, of which the line shows only a hash.
func (x *exporter) add(id string, s keeper.Stored, before []byte, p parts) error {
	if s.State == nil && before == nil && len(s.Events)+len(s.Log)+len(p.alarms) == 0 && p.damage == "" {
		return nil
	}
	size := len(s.State) + len(before)
	for _, r := range slices.Concat(s.Events, s.Log) {
		size += len(r.Key) + len(r.Value)
	}
	for _, a := range p.alarms {
		size += len(a.Name) + len(a.Message) + len(a.Stored)
	}
	if x.bytes+size > batchBytes || len(x.batch) >= batchEntities {
		if err := x.flush(); err != nil {
			return err
		}
	}
	s.Foreign = x.foreign
	x.lines = append(x.lines, queuedLine{id: id, hasBefore: before != nil, parts: p})
	x.batch, x.bytes = append(x.batch, s), x.bytes+size
	if before != nil {
		x.batch = append(x.batch, keeper.Stored{State: before, Foreign: x.foreign})
	}
	return nil
}

// flush converts and writes the queued lines.
func (x *exporter) flush() (err error) {
	if len(x.lines) == 0 {
		return nil
	}
	var converted []keeper.Exported
	if len(x.batch) > 0 {
		converted, err = x.Convert(x.batch)
	}
	if err != nil {
		return err
	}
	if len(converted) != len(x.batch) {
		return errors.New("a node has converted the wrong number of states")
	}
	x.text = x.text[:0]
	i := 0
	for _, l := range x.lines {
		if l.text != nil {
			x.text = append(x.text, l.text...)
			continue
		}
		row, present, before := x.batch[i].State, converted[i], keeper.Exported{}
		if i++; l.hasBefore {
			before = converted[i]
			i++
		}
		if l.parts.continued {
			if before.State != nil && !before.HasEvents {
				l.parts.stateHash = keeper.HashOfState(before.Version, before.State)
			}
			before = keeper.Exported{}
		}
		x.text = appendLine(x.text, l.id, row, present, before, l.parts, x.service)
	}
	x.lines, x.batch, x.bytes = x.lines[:0], x.batch[:0], 0
	return x.to.write(x.text)
}
