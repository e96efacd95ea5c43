package projection

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// The rows belong to the shard itself. Besides split.DefinitionsKey and
// split.ProgressKey, each key is:
//
//	0xff i, the definition's number (8), a section, the values, ID, 0, name, 0, the lengths of ID and name (2 each)
const (
	sectionVerdict  = 'c'               // without an ID, from cluster version 14; a verdict
	sectionEntries  = 'e'               // of an index. The name is the entry's key, and the value has the shown fields.
	sectionTasks    = 't'               // an entity that is clearing or reverting the collection; a keeper.TaskState
	sectionOversize = 'u'               // an item that exceeds the limits of the index, with the reason
	sectionMarks    = split.FeedMark    // The name is the collection, 0 and the key; the value is a time in ms.
	sectionFailed   = split.FeedFailure // named like a mark; a FailedChange
	sectionCursors  = split.FeedCursor  // how much of an entity's log is delivered: Definition.Since and a logProgress

	sectionBytes = len(split.ProjectionPrefix) + 8 + 1
)

// item is the state of an entity if it has no collection, and otherwise an entry.
type item struct{ id, collection, key string }

// These take the place of a collection in items that are neither a state nor an entry.
const (
	ofTask  = "\x01" // the entity's task
	ofPurge = "\x02" // a purge, whose erasure must be repeated once no mark has a key of the entity
)

func (it item) String() string {
	if it.collection <= ofPurge {
		return fmt.Sprintf("entity %.80q", it.id)
	}
	return fmt.Sprintf("entry %.80q in %s of entity %.80q", it.key, it.collection, it.id)
}

func sectionOf(number uint64, section byte) []byte {
	return slices.Clip(append(binary.BigEndian.AppendUint64([]byte(split.ProjectionPrefix), number), section))
}

func rowKey(number uint64, section byte, values []byte, id, name string) []byte {
	b := append(make([]byte, 0, sectionBytes+len(values)+len(id)+len(name)+6), split.ProjectionPrefix...)
	b = append(append(binary.BigEndian.AppendUint64(b, number), section), values...)
	b = append(append(append(append(b, id...), 0), name...), 0)
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, uint16(len(id))), uint16(len(name)))
}

func markKey(number uint64, it item) []byte {
	return rowKey(number, sectionMarks, nil, it.id, it.collection+"\x00"+it.key)
}

func markRow(number uint64, it item, at time.Time) journal.Row {
	return journal.Row{Key: markKey(number, it), Value: binary.AppendVarint(nil, at.UnixMilli())}
}

func markIn(r journal.Row) (item, time.Time) {
	ms, _ := binary.Varint(r.Value)
	return markedItem(r.Key), time.UnixMilli(ms)
}

func markedItem(key []byte) (it item) {
	it.id, it.key = split.ItemIn(key)
	it.collection, it.key, _ = strings.Cut(it.key, "\x00")
	return it
}

// withIDPrefix selects the rows of a section whose keys have no values, by the beginning of their IDs.
func withIDPrefix(number uint64, section byte, prefix string, limit int) journal.Query {
	from := append(sectionOf(number, section), prefix...)
	return between(from, index.End(from), limit)
}

func (d *Definition) taskRow(id string, task keeper.TaskState) journal.Row {
	r := journal.Row{Key: rowKey(d.Number, sectionTasks, nil, id, "")}
	if task != keeper.NoTask {
		r.Value = []byte{byte(task)}
	}
	return r
}

// isException reports whether a row of a projection makes queries of its index hide an entity, or fail.
func isException(r journal.Row) bool {
	return len(r.Key) > sectionBytes && r.Key[sectionBytes-1] >= sectionTasks
}

// appendChange appends the changes of an index for a change of an item. Unless built is set, the old value's rows may
// be missing. If only the new value exceeds a limit, it also returns that as an error.
func (t *Type) appendChange(
	rows []journal.Row, d *Definition, it item, old, value []byte, built bool,
) ([]journal.Row, error) {
	if built && d.Index.Same(old, value) {
		return rows, nil
	}
	write := func(section byte, values, value []byte) {
		rows = append(rows, journal.Row{Key: rowKey(d.Number, section, values, it.id, it.key), Value: value})
	}
	was, errOld := d.Index.Entries(old)
	is, err := d.Index.Entries(value)
	// A value with long shown fields has a row in sectionOversize instead, if it was written before cluster version 11.
	wasOversize := errOld != nil || was.Truncated
	for _, key := range was.Keys {
		if !hasKey(is, key) {
			write(sectionEntries, key, nil)
		}
	}
	for _, key := range is.Keys {
		if !built || wasOversize || !hasKey(was, key) || !bytes.Equal(was.Shown, is.Shown) {
			write(sectionEntries, key, is.Shown)
		}
	}
	if err != nil {
		write(sectionOversize, nil, []byte(err.Error()))
	} else if wasOversize {
		write(sectionOversize, nil, nil)
	}
	if err == nil || errOld != nil {
		return rows, nil
	}
	return rows, fmt.Errorf("%s does not fit the index %s: %w: store less there, or change the index", it, d.Name, err)
}

func hasKey(e index.Entries, key []byte) bool {
	_, found := slices.BinarySearchFunc(e.Keys, key, bytes.Compare)
	return found
}

func sizeOf(rows []journal.Row) (size int) {
	for _, r := range rows {
		size += len(r.Key) + len(r.Value)
	}
	return size
}

// progress is the row under split.ProgressKey.
type progress struct {
	Built    []uint64 `cbor:"0,keyasint,omitempty"` // the Since of each complete definition
	Building []uint64 `cbor:"1,keyasint,omitempty"` // likewise, of those that the cursor belongs to
	// The cursor: all entities up to Entity are done. With Entry, that one continues at this key of a row.
	Entity []byte `cbor:"2,keyasint,omitempty"`
	Entry  []byte `cbor:"3,keyasint,omitempty"`
	// Swept is the revision as of which the rows of removed definitions are deleted.
	Swept uint64 `cbor:"4,keyasint,omitempty"`
}

func encodedRow(key string, v any) journal.Row {
	b, err := cbor.Marshal(v)
	if err != nil {
		panic("projection: " + err.Error()) // it has only bytes and numbers
	}
	return journal.Row{Key: []byte(key), Value: b}
}

// The size of a step of background work.
const (
	stepRows  = 1000
	stepBytes = 1 << 20
)

func between(from, to []byte, limit int) journal.Query {
	return journal.Query{From: from, To: to, Limit: limit, Bytes: math.MaxInt32}
}

// lookUp reads rows as of one moment. The keys are ascending.
func lookUp(ctx context.Context, log journal.Reader, id string, keys ...string) (map[string][]byte, error) {
	q := journal.Query{Limit: len(keys), Bytes: math.MaxInt32}
	for _, key := range keys {
		q.Keys = append(q.Keys, []byte(key))
	}
	rows, err := log.Select(ctx, id, q)
	values := make(map[string][]byte, len(rows))
	for _, r := range rows {
		values[string(r.Key)] = r.Value
	}
	return values, err
}

// storedEntity has the main rows of an entity.
type storedEntity struct {
	meta, state []byte              // the latter with its deltas applied
	catalog     *collection.Catalog // may be nil
	damage      error               // why the state is missing
}

// readEntity reads the state. Each further row costs a seek, so the caller names those of catalog and meta, if any.
func readEntity(ctx context.Context, log journal.Reader, id string, also ...string) (e storedEntity, _ error) {
	const firstDelta, afterDeltas = "t\x00", "u"
	values, err := lookUp(ctx, log, id, append(slices.Clip(also), keeper.StateKey, firstDelta)...)
	e = storedEntity{meta: values[keeper.MetaKey], state: values[keeper.StateKey], catalog: catalogIn(values)}
	if err != nil || values[firstDelta] == nil {
		return e, err
	}
	rows, err := log.Select(ctx, id, between([]byte(keeper.StateKey), []byte(afterDeltas), math.MaxInt32))
	e.state = nil
	if len(rows) == 0 {
		return e, err
	}
	var deltas [][]byte
	for _, r := range rows[1:] {
		deltas = append(deltas, r.Value)
	}
	e.state, e.damage = delta.Fold(rows[0].Value, deltas)
	return e, nil
}

// catalogIn returns nil if the catalog is missing or damaged.
func catalogIn(values map[string][]byte) *collection.Catalog {
	if values[keeper.CatalogKey] == nil {
		return nil
	}
	c, _ := collection.DecodeCatalog(values[keeper.CatalogKey])
	return c
}
