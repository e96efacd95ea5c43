package export

import (
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// Each entry of a collection has a line of its own. These follow the line with the entity's state. Its alarms then get
// a last line, so that an import sets none before the entity is complete.

// noteCatalog takes the row of an entity's catalog, which precedes its entries.
func (e *entity) noteCatalog(value []byte) {
	var err error
	e.catalog, err = collection.DecodeCatalog(value)
	if err != nil {
		e.parts.damage = "the catalog of its collections cannot be read: " + err.Error()
	} else if e.catalog.Reverting() {
		e.parts.damage = "its entries were being reverted: export it later, or from a cluster into which this " +
			"backup was restored"
	}
}

// entry queues the line of an entry.
func (x *exporter) entry(e *entity, entry contract.Write) error {
	if x.WrittenBy != "" || e.catalog.Busy() != nil {
		return nil
	}
	if e.State != nil {
		if err := x.add(e.id, e.Stored, nil, parts{trimmed: e.trimmed, damage: e.parts.damage}); err != nil {
			return err
		}
		e.Stored, e.parts.damage = keeper.Stored{}, ""
	}
	b := appendID(make([]byte, 0, 128+len(e.id)+len(entry.Key)+len(entry.Value)), e.id)
	b = contract.AppendString(append(b, `,"collection":`...), entry.Collection)
	b = contract.AppendString(append(b, `,"key":`...), entry.Key)
	b = append(append(b, `,"value":`...), entry.Value...)
	b = append(append(append(b, `,"etag":"`...), keeper.ETag(entry.Value)...), "\"}\n"...)
	x.lines, x.bytes = append(x.lines, queuedLine{text: b}), x.bytes+len(b)
	if x.bytes < batchBytes {
		return nil
	}
	return x.flush()
}

// parseEntry reads the members of an entry's line. Like an ID, a key may be an integer.
func parseEntry(name, key, value []byte, etag string) (entry *keeper.Entry, err error) {
	entry = &keeper.Entry{Key: string(key), Value: value, ETag: fmt.Sprintf("%.40s", etag)}
	entry.Collection, err = parseString("collection", name)
	if err == nil && !isInteger(key) {
		entry.Key, err = parseString("key", key)
	}
	switch {
	case err != nil:
		return nil, err
	case name == nil || key == nil || value == nil:
		return nil, errors.New(`the line of an entry needs "collection", "key" and "value"; an entity's own data ` +
			`goes under "state"`)
	case !contract.IsCollectionName(entry.Collection):
		return nil, fmt.Errorf(`"collection" is %.80q: want %s`, entry.Collection, contract.CollectionNameRule)
	case !contract.IsKey(entry.Key):
		return nil, fmt.Errorf(`"key" has %d bytes: want %s`, len(entry.Key), contract.KeyRule)
	case len(value) > contract.MaxValue:
		return nil, fmt.Errorf(`"value" has %d bytes, and the limit is %d`, len(value), contract.MaxValue)
	}
	return entry, nil
}
